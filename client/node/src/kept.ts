// Choose between the program's version of a flag and that of a node which lacks some of the program's writes.
//
// A definition is compiled from several keys, so the two cannot be merged. The program keeps its own until the node
// has a new write of one of those keys, and never lets a switch move that the node has not written.
//
// revivals.ts limits what older writes can do. But a later edit at a lagging node can bring back an older part of the
// same flag, until that node catches up:
//
// - A write of a flag's switch, audience, segment or split brings the node's version of the last three, and of the
//   audience of a parent outside the selector. Likewise for a flag's `targeting` and `variants`, and for a setting and
//   its exceptions.
// - When an override ends, a setting or an audience gets the node's older value, and a switch is off.
//
// A switch that is off stays off in all of these cases, also for the flag's children and exceptions (switches.ts).
// If one node has turned on a child, and another its parent, the child stays off until either node has both writes.
import { applyEdit, idOf, isWithin, valueAt, type Writes } from "./paths";
import type { Entry, Switch } from "./protocol";
import { isOff, isOwn, type StandingKills } from "./switches";

/** Returns what the program reads next. Undefined means that there is no such flag. */
export function choose(
  ours: Entry | undefined,
  theirs: Entry | undefined,
  writes: Writes,
  kills: StandingKills,
): Entry | undefined {
  if (!isTouched(ours, writes) && !isTouched(theirs, writes)) return ours;
  if (!theirs) return ours && staysOff(ours, writes) ? ours : undefined;
  if (theirs.is_group) return ours && staysOff(ours, writes) ? ours : mergedGroup(ours, theirs, writes);
  const next = kills.appliedTo(theirs, ours);
  if (isKilled(theirs, writes)) return next;
  const unwritten = next.switches.filter(([key]) => !writes.replace(key));
  return unwritten.some((each) => wouldMove(each, ours, next)) ? ours : next;
}

export function isTouched(entry: Entry | null | undefined, writes: Writes): boolean {
  return entry?.sources.some((key) => writes.touch(key)) ?? false;
}

function isKilled(entry: Entry, writes: Writes): boolean {
  return entry.switches.some((each) => isOff(entry, each) && writes.replace(each[0]));
}

/** Without its flag, the program would use a default, which may be true. */
function staysOff(entry: Entry, writes: Writes): boolean {
  return entry.switches.some((each) => isOff(entry, each) && isOwn(each, entry) && !writes.replace(each[0]));
}

function wouldMove([key, position]: Switch, ours: Entry | undefined, theirs: Entry): boolean {
  const same = ours?.switches.find(([ourKey]) => idOf(ourKey) === idOf(key));
  if (same) return same[1] !== position;
  return isWithin(key, theirs.key); // we have removed or reshaped the flag. Any other is a new parent or exception
}

/** A group's value is plain JSON, so it merges by key. */
function mergedGroup(ours: Entry | undefined, theirs: Entry, writes: Writes): Entry {
  const merged = structuredClone(theirs); // later events edit the node's groups in place
  if (writes.replace(theirs.key)) return merged;
  const { variants } = merged.definition;
  const theirValue = variants.value;
  variants.value = ours?.is_group ? structuredClone(ours.definition.variants.value ?? {}) : {};
  for (const key of writes.below(theirs.key)) {
    const path = key.slice(theirs.key.length);
    applyEdit(variants.value, [path, valueAt(theirValue, path)]);
  }
  return merged;
}
