// Read the audit trail one whole write at a time. The node sends an entry per key, so a write may span its pages.

import { fetchBody } from "./requests.js";

const FIRST_LIMIT = 100; // entries
const LATER_LIMIT = 1000; // the most that a node sends
const REQUESTS_MAX = 12; // of one read. Each makes the node call the other nodes.

/**
 * @typedef {object} Entry
 * @property {string} id
 * @property {string} tag
 * @property {number} time
 * @property {string} host
 * @property {string} author
 * @property {string} message
 * @property {string} key
 * @property {string} event
 * @property {string} [old_text]
 * @property {string} [new_text]
 * @property {number} [ttl]
 */

/**
 * Each change of a token is a write of its own.
 * @param {Entry} entry
 */
export const writeIdOf = ({ id, tag, time, host }) => (tag === "" ? id : `${tag} ${time} ${host}`);

/**
 * An entry as the node's previews take it.
 * @param {Entry} entry
 */
export function changeOf({ key, old_text: old, new_text: next, event, ttl, message, author, tag, host }) {
  return { key, old, new: next, event, ttl, message, author, generation: parseInt(tag), host };
}

/**
 * The duration of a temporary write in seconds, or undefined.
 * @param {Entry[]} entries
 */
export const ttlOf = (entries) => entries.find(({ ttl }) => ttl !== undefined)?.ttl;

export class Trail {
  /**
   * @param {Record<string, string>} filters those that the node applies
   * @param {(entry: Entry) => boolean} [matches] a further filter
   */
  constructor(filters, matches = () => true) {
    this.filters = filters;
    this.matches = matches;
    /** @type {Map<string, Entry[]>} the writes that were received, and not yet returned */
    this.writes = new Map();
    /** @type {string | null} the cursor of the next page; null after the last */
    this.cursor = "";
    /** @type {Entry | undefined} the oldest entry so far, whether it matches or not */
    this.oldest = undefined;
    /** @type {Map<string, {reason: string, text: string}>} why entries may be missing, by text */
    this.gaps = new Map();
    this.requests = 0;
  }

  get hasMore() {
    return this.cursor !== null || this.writes.size > 0;
  }

  /** The ids of the writes of which the next page cannot have further entries. */
  get completeIds() {
    const unfinished = this.cursor !== null && this.oldest !== undefined && writeIdOf(this.oldest);
    return [...this.writes.keys()].filter((id) => id !== unfinished);
  }

  /**
   * Return the entries of the next writes, newest first. There may be fewer than `count`, although it `hasMore`.
   * Throws like `fetchBody`, and can then be repeated.
   * @param {number} count
   */
  async read(count) {
    const requestsMax = this.requests + REQUESTS_MAX;
    while (this.completeIds.length < count && this.cursor !== null && this.requests < requestsMax) {
      await this.receive(this.cursor);
    }
    const ids = this.completeIds.slice(0, count);
    const writes = ids.map((id) => this.writes.get(id) ?? []);
    for (const id of ids) this.writes.delete(id);
    return writes;
  }

  /** @param {string} cursor */
  async receive(cursor) {
    const all = { ...this.filters, cursor, limit: String(cursor === "" ? FIRST_LIMIT : LATER_LIMIT) };
    const query = new URLSearchParams(Object.entries(all).filter(([, value]) => value));
    const { entries, gaps, next } = JSON.parse(await fetchBody(`v1/audit?${query}`));
    this.requests += 1;
    this.cursor = next;
    this.oldest = entries.at(-1) ?? this.oldest;
    for (const gap of gaps) this.gaps.set(gap.text, gap);
    for (const entry of entries.filter(this.matches)) {
      const id = writeIdOf(entry);
      if (!this.writes.has(id)) this.writes.set(id, []);
      this.writes.get(id)?.push(entry);
    }
  }
}
