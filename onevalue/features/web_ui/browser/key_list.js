// The page's copy of the node's rows. The node sends only those that have changed, and a long list in batches.

import { fetchBody } from "./requests.js";

export class KeyList {
  constructor() {
    this.groups = new Map(); // by path; each has the rows of one object
    this.rows = new Map(); // by path
    this.cursor = "";
    this.hasMore = true;
    this.generation = 0;
  }

  has(path) {
    return this.rows.has(path);
  }

  /**
   * Get the next batch, and return all `groups` and `rows` in order. Call it again while the list `hasMore`.
   * The first batch includes the rows of `key`.
   */
  async load(key) {
    const query = new URLSearchParams({ since: this.cursor, key });
    const batch = JSON.parse(await fetchBody(`v1/page/keys?${query}`));
    if (batch.is_first) {
      this.groups.clear();
      this.rows.clear();
    }
    const changed = new Set([...batch.removed.map((path) => this.remove(path)), ...batch.groups.map(this.add, this)]);
    for (const group of changed) if (group !== undefined) this.order(group);
    this.cursor = batch.cursor;
    this.hasMore = batch.has_more;
    // Changed rows come last, so only a complete list shows a write.
    if (!batch.has_more) this.generation = batch.generation;
    const groups = [...this.groups.values()].sort((one, other) => compareLists(one.names, other.names));
    const rows = groups.flatMap((group) => group.rows);
    return { generation: this.generation, strict: batch.strict, has_more: batch.has_more, groups, rows };
  }

  /** Remove a row, and return its group. */
  remove(path) {
    const group = this.rows.get(path)?.group;
    group?.members.delete(path);
    this.rows.delete(path);
    return group;
  }

  /** Add or replace some rows of a group, and return the group. */
  add({ path, description, owner, rows }) {
    if (!this.groups.has(path)) this.groups.set(path, { path, names: rows[0].names.slice(0, -1), members: new Map() });
    const group = Object.assign(this.groups.get(path), { description, owner });
    for (const row of rows) {
      row.group = group;
      group.members.set(row.path, row);
      this.rows.set(row.path, row);
    }
    return group;
  }

  order(group) {
    group.rows = [...group.members.values()].sort((one, other) => compare(one.names.at(-1), other.names.at(-1)));
    if (group.rows.length === 0) this.groups.delete(group.path);
  }
}

const compare = (one, other) => Number(one > other) - Number(one < other);

/** An object sorts before those in it. */
function compareLists(one, other) {
  const at = one.findIndex((name, index) => name !== other[index]);
  return at < 0 || at === other.length ? one.length - other.length : compare(one[at], other[at]);
}
