// Who has turned a flag off, and why. A row names one write, from its node's history. The audit trail has all of them,
// also those that repeat a kill, and those that the node has missed.

import { previewOf } from "./previews.js";
import { isWithin } from "./route.js";
import { Trail, changeOf } from "./trail.js";
import { ago, reasonOf, withLocalTimes } from "./words.js";

const WRITES_MAX = 50; // of one flag, among which its kills are looked for
const LOOKUPS_MAX = 10; // flags of a list, because each lookup makes the node call the other nodes
const SEARCHED_MAX = 500; // of the cluster's latest writes, in which the list's search looks for reasons
const RETRY_MS = 15_000; // after a lookup that has failed, or has missed a node

/**
 * @typedef {{author: string, time: number, message: string}} Write
 * @typedef {{author: string, time: number, reason: string}} Kill
 * @typedef {{path: string, on?: boolean, labels?: object, by?: Write, off_by?: Write}} RowData
 * @typedef {{kills: Kill[], retryAt: number}} Lookup
 */

/**
 * "Turned off by bob 5 minutes ago: vendor outage".
 * @param {Kill} kill
 * @param {number} now
 */
export function turnedOff({ author, time, reason }, now) {
  return `Turned off by ${author} ${ago(Math.max(0, now - time))}${reason && `: ${reason}`}`;
}

/**
 * What a row itself says.
 * @param {RowData} data
 * @returns {Kill[]}
 */
function killsInRow({ off_by: write }) {
  return write === undefined ? [] : [{ author: write.author, time: write.time, reason: reasonOf(write) }];
}

/**
 * A stamp's time may be a few milliseconds after that of its write.
 * @param {{author: string, time: number}} one
 * @param {{author: string, time: number}} other
 */
export const isSameWrite = (one, other) => one.author === other.author && Math.abs(one.time - other.time) < 0.01;

export class OffReasons {
  /** @param {() => void} redraw */
  constructor(redraw) {
    this.redraw = redraw;
    /** @type {WeakMap<RowData, Lookup>} a row gets new data with each write of its switch */
    this.lookups = new WeakMap();
    /** @type {{tag?: string, retryAt: number, entries: import("./trail.js").Entry[]}} */
    this.searched = { retryAt: 0, entries: [] };
    this.isLoading = false;
    this.revision = 0; // grows with each result
  }

  /**
   * The kills that stand, as far as they are known, oldest first.
   * @param {RowData} data
   */
  of(data) {
    if (data.on !== false) return [];
    const kills = this.lookups.get(data)?.kills ?? [];
    return kills.length > 0 ? kills : killsInRow(data);
  }

  /**
   * Look up one of the latest kills in these rows, if any is due.
   * @param {RowData[]} rows
   */
  async follow(rows) {
    if (this.isLoading) return;
    const killed = rows.filter(({ on, off_by: write }) => on === false && (write || rows.length === 1));
    killed.sort((one, other) => (other.by?.time ?? 0) - (one.by?.time ?? 0));
    const latest = killed.slice(0, LOOKUPS_MAX);
    const due = latest.find((data) => performance.now() > (this.lookups.get(data)?.retryAt ?? 0));
    if (due === undefined) return;
    this.isLoading = true;
    await this.lookUp(due);
    this.isLoading = false;
  }

  /** @param {RowData} data */
  async lookUp(data) {
    const { kills, isComplete } = await standingKills(data).catch(() => ({ kills: [], isComplete: false }));
    this.lookups.set(data, { kills, retryAt: isComplete ? Infinity : performance.now() + RETRY_MS });
    this.revision += 1;
    this.redraw();
  }

  /** @param {string} tag of the current state, up to which a search needs the trail */
  async followSearch(tag) {
    if (tag === this.searched.tag || performance.now() < this.searched.retryAt) return;
    this.searched.retryAt = performance.now() + RETRY_MS;
    const writes = await new Trail({}).read(SEARCHED_MAX).catch(() => undefined);
    if (writes !== undefined) this.searched = { ...this.searched, tag, entries: writes.flat() };
    this.revision += 1;
    this.redraw();
  }

  /** @param {RowData} data */
  recentWrites({ path }) {
    return this.searched.entries.filter(({ key }) => isWithin(key, path));
  }
}

/** @param {RowData} data */
async function standingKills(data) {
  const trail = new Trail({ path: data.path });
  const writes = await trail.read(WRITES_MAX);
  const text = JSON.stringify(writes.map((entries) => entries.map(changeOf)));
  /** @type {{kills: {position: number, reason: string}[]}} */
  const found = await previewOf({ path: data.path, action: "kills", text });
  const kills = found.kills.map(({ position, reason }) => {
    const { author, host, time } = writes[position][0];
    return { author: author || host, time, reason: withLocalTimes(reason) };
  });
  const isComplete = trail.gaps.size === 0;
  // The node that accepted a kill may be down.
  const others = killsInRow(data).filter((own) => !isComplete && !kills.some((kill) => isSameWrite(kill, own)));
  const all = [...kills, ...others].sort((one, other) => one.time - other.time);
  // A repetition without a reason adds nothing to the first kill.
  return { kills: all.filter(({ reason }, at) => at === 0 || reason !== ""), isComplete };
}
