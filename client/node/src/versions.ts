// Order two states by their cursors, as onevalue/client/streams/held_state.py does. A test compares the two.
import { clusterOf, type Cursor, generationOf } from "./protocol";

const WRITER_PREFIX = "@";

export interface Version {
  tag: string;
  cursor: Cursor;
}

const writersOf = ({ cursor }: Version) => Object.keys(cursor).filter((name) => name.startsWith(WRITER_PREFIX));

/** Returns whether the cursors of two states show that they come from one history. */
function areComparable(one: Version, other: Version): boolean {
  if (!writersOf(one).length || !writersOf(other).length) return false;
  return ["epoch", "founded", "adopted"].every((name) => one.cursor[name] === other.cursor[name]);
}

/** Staging may have the same file at the same generation. So an equal tag counts only where cursors list no writers. */
export function shareHistory(one: Version, other: Version): boolean {
  if (writersOf(one).length || writersOf(other).length) return areComparable(one, other);
  return one.tag === other.tag;
}

/** States without comparable cursors must be known to share a cluster. */
export function hasAllWrites(state: Version, other: Version): boolean {
  if (areComparable(state, other)) {
    const last = (writer: string) => Math.max(Number(state.cursor.adopted ?? 0), Number(state.cursor[writer] ?? 0));
    return writersOf(other).every((writer) => Number(other.cursor[writer]) <= last(writer));
  }
  const ours = clusterOf(state.cursor).founded;
  const theirs = clusterOf(other.cursor).founded;
  if (ours && theirs && ours !== theirs) return ours > theirs; // the cluster was restored or rebuilt
  return state.tag === other.tag || generationOf(state.tag) > generationOf(other.tag);
}
