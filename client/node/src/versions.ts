// Compare and unite the cursors of two states, as onevalue/client/streams/held_state.py and
// onevalue/store/crdt/cursor.py do. A test compares the two languages.
import { clusterOf, type Cursor, type Dot, generationOf } from "./protocol";

const WRITER_PREFIX = "@";

export interface Version {
  tag: string;
  cursor: Cursor;
}

const writersOf = (cursor: Cursor) => Object.keys(cursor).filter((name) => name.startsWith(WRITER_PREFIX));

const numberIn = (cursor: Cursor, name: string) => Number(cursor[name] ?? 0);

/** Returns whether the cursors of two states show that they come from one history. */
export function areComparable(one: Version, other: Version): boolean {
  if (!writersOf(one.cursor).length || !writersOf(other.cursor).length) return false;
  return ["epoch", "founded", "adopted"].every((name) => one.cursor[name] === other.cursor[name]);
}

/** Staging may have the same file at the same generation. So an equal tag counts only where cursors list no writers. */
export function shareHistory(one: Version, other: Version): boolean {
  if (writersOf(one.cursor).length || writersOf(other.cursor).length) return areComparable(one, other);
  return one.tag === other.tag;
}

/** States without comparable cursors must be known to share a cluster. */
export function hasAllWrites(state: Version, other: Version): boolean {
  if (areComparable(state, other)) return covers(state.cursor, other.cursor);
  const ours = clusterOf(state.cursor).founded;
  const theirs = clusterOf(other.cursor).founded;
  if (ours && theirs && ours !== theirs) return ours > theirs; // the cluster was restored or rebuilt
  return state.tag === other.tag || generationOf(state.tag) > generationOf(other.tag);
}

/**
 * The pruning floor alone is no evidence, because a node that was away for long writes below it. It counts once the
 * cursor lists the other's last write, whose state contained the earlier ones.
 */
function covers(cursor: Cursor, other: Cursor): boolean {
  const highestOf = (writers: string[]) => Math.max(0, ...writers.map((writer) => numberIn(other, writer)));
  const writers = writersOf(other);
  const highest = highestOf(writers.filter((writer) => numberIn(other, writer) > numberIn(cursor, writer)));
  if (highest <= numberIn(cursor, "adopted")) return true;
  return highest <= numberIn(cursor, "forgotten") && highest < highestOf(writers);
}

/** Returns whether the cursor itself proves a write, without relying on the pruning floor. */
export function lists(cursor: Cursor, [generation, writer]: Dot): boolean {
  return generation <= numberIn(cursor, WRITER_PREFIX + writer);
}

/** Returns whether a state probably contains a write. A pruned writer counts as seen. */
export function hasSeen(cursor: Cursor, dot: Dot): boolean {
  return dot[0] <= numberIn(cursor, "forgotten") || lists(cursor, dot);
}

/** Returns `theirs` with the writes of both. Its overrides and its rollout stay as they are. */
export function united(ours: Cursor, theirs: Cursor): Cursor {
  const union = { ...theirs };
  for (const name of [...writersOf(ours), "forgotten", "newest"]) {
    if (numberIn(ours, name) > numberIn(theirs, name)) union[name] = numberIn(ours, name);
  }
  return union;
}

/** Returns when the latest write of a state was made. The cursors of 0.15 do not say. */
export function newestOf({ cursor, time }: { cursor: Cursor; time: number }): number {
  return Math.max(time, numberIn(cursor, "newest"));
}

/** Returns a cursor with some fields replaced. Null removes a field. */
export function changedCursor(cursor: Cursor, changes: Cursor): Cursor {
  return Object.fromEntries(Object.entries({ ...cursor, ...changes }).filter(([, field]) => field !== null));
}
