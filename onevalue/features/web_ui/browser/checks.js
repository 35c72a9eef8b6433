// What programs have reported about their checks: of all flags for the list, and of one key for its own view.
// The page works without any of it, so a request that fails only leaves it out.

import { fetchBody } from "./requests.js";
import { ago } from "./words.js";

/**
 * @typedef {{name: string, path: string | null, programs: string[], age_s: number}} UnknownName
 * @typedef {{findings: import("./check_notes.js").Finding[], attributes: string[]}} KeyChecks
 * @typedef {object} Overview
 * @property {boolean} has_reports
 * @property {Record<string, number>} last_checks ages in seconds, by path
 * @property {string[]} revived_by_default the flags that are off, and whose default in some program is true
 * @property {number} silent_after_s
 * @property {string} silence the label of silent flags; "" if the node cannot tell which those are
 * @property {string} not_reporting
 * @property {UnknownName[]} unknown
 */

const POLL_MS = 10_000;
export const RECENT_S = 15 * 60; // programs repeat their reports only every 5 minutes

/**
 * Return the node's response, or null if there is none.
 * @param {string} [key]
 * @returns {Promise<any>}
 */
function load(key) {
  const query = key === undefined ? "" : `?${new URLSearchParams({ key })}`;
  return fetchBody(`v1/page/usage${query}`).then(JSON.parse, () => null);
}

/**
 * The attributes that programs pass to a key, or else to any flag.
 * @param {string} key
 * @returns {Promise<string[]>}
 */
export async function loadAttributes(key) {
  return (await load(key))?.attributes ?? [];
}

export class Checks {
  /** @param {() => void} redraw */
  constructor(redraw) {
    this.redraw = redraw;
    /** @type {Overview | null | undefined} null if there are no reports, and undefined until that is known */
    this.overview = undefined;
    this.overviewDueAt = 0;
    /** @type {any} the row of the key that the page shows, if it shows only one */
    this.row = undefined;
    /** @type {KeyChecks | null} */
    this.ofKey = null;
    this.keyDueAt = 0;
  }

  /** @param {any} row that of the key that the page shows; undefined for a list */
  follow(row) {
    if (row === this.row) return;
    if (row?.path !== this.row?.path) this.ofKey = null;
    this.row = row;
    this.keyDueAt = 0; // a row is replaced whenever its key changes
  }

  /** Send the request that is due, if any. */
  poll() {
    const now = performance.now();
    if (this.row === undefined && now >= this.overviewDueAt) this.loadOverview();
    if (this.row !== undefined && now >= this.keyDueAt) this.loadKey();
  }

  async loadOverview() {
    this.overviewDueAt = Infinity;
    const overview = await load();
    this.overview = overview?.has_reports ? overview : null;
    this.overviewDueAt = performance.now() + POLL_MS;
    this.redraw();
  }

  async loadKey() {
    const { row } = this;
    this.keyDueAt = Infinity;
    const ofKey = await load(row.path);
    if (row !== this.row) return;
    this.ofKey = ofKey;
    this.keyDueAt = performance.now() + POLL_MS;
    this.redraw();
  }

  /** The notes about the key that the page shows. */
  get notes() {
    return this.ofKey?.findings ?? [];
  }

  /** The attributes that programs pass to that key, or else to any flag. */
  get attributes() {
    return this.ofKey?.attributes ?? [];
  }

  /**
   * Whether a row is a flag without a reported check in the period that `silence` names.
   * @param {{control: string, path: string}} row
   */
  isSilent({ control, path }) {
    const { overview } = this;
    if (control !== "switch" || !overview?.silence) return false;
    return (overview.last_checks[path] ?? Infinity) > overview.silent_after_s;
  }

  /**
   * Whether a row is a flag that is ready to remove.
   * @param {{path: string, removable_at?: number}} row
   * @param {number} now
   */
  isRemovable({ path, removable_at: removableAt = Infinity }, now) {
    return removableAt <= now && !this.overview?.revived_by_default?.includes(path);
  }

  /**
   * A flag's last check in words; "" if the node cannot tell.
   * @param {{path: string}} row
   */
  lastCheckOf({ path }) {
    const { overview } = this;
    if (!overview) return "";
    const ageS = overview.last_checks[path];
    if (ageS === undefined) return overview.silence && "no reported check";
    return ageS < RECENT_S ? "checked now" : `checked ${ago(ageS)}`;
  }
}
