// Choose between the program's version of a flag and that of a node which lacks some of the program's writes.
//
// A definition is compiled from several keys, so the two cannot be merged. The program keeps its own until the node
// has a new write of one of those keys, and never lets a switch move that the node has not written.
//
// revivals.ts limits what older writes can do. But a later edit at a lagging node can bring back an older part of the
// same flag, until that node catches up:
//
// - A write of a flag's switch, audience, segment or split brings the node's version of the last three. Likewise for a
//   flag's `targeting` and `variants`, and for a setting and its exceptions.
// - An exception whose flag is off applies again if the node turns off another exception of that setting, or gives the
//   flag a new exception. The flag itself stays off.
// - When an override ends, a setting or an audience gets the node's older value, and a switch is off. If that is the
//   switch of an exception's flag, the setting loses all its exceptions.
import { applyEdit, idOf, isWithin, valueAt, type Writes } from "./paths";
import type { Entry, Path, Switch } from "./protocol";

/** Returns what the program reads next. Undefined means that there is no such flag. */
export function choose(ours: Entry | undefined, theirs: Entry | undefined, writes: Writes): Entry | undefined {
  if (!isTouched(ours, writes) && !isTouched(theirs, writes)) return ours;
  if (!theirs) return ours && staysOff(ours, writes) ? ours : undefined;
  if (theirs.is_group) return ours && staysOff(ours, writes) ? ours : mergedGroup(ours, theirs, writes);
  if (isKilled(theirs, writes)) return theirs;
  const unwritten = theirs.switches.filter(([key]) => !writes.replace(key));
  return unwritten.some((each) => wouldMove(each, ours, theirs)) ? ours : theirs;
}

export function isTouched(entry: Entry | null | undefined, writes: Writes): boolean {
  return entry?.sources.some((key) => writes.touch(key)) ?? false;
}

export function offPosition([key, position]: Switch): false | "DISABLED" | "off" {
  if (typeof position === "boolean") return false;
  return key.at(-1) === "state" ? "DISABLED" : "off";
}

/** Returns an entry with one switch off, for an override that ends above a write which the node lacks. */
export function switchedOff(entry: Entry, key: Path): Entry {
  const index = entry.switches.findIndex(([ourKey]) => idOf(ourKey) === idOf(key));
  if (index < 0 && !(entry.is_group && isWithin(key, entry.key))) return entry;
  const result = structuredClone(entry);
  const { definition, switches } = result;
  const { variants } = definition;
  const found = switches[index];
  if (!found) {
    const path = key.slice(entry.key.length);
    const position = valueAt(variants.value, path);
    if (position !== undefined) applyEdit(variants.value, [path, offPosition([key, position])]);
    return result;
  }
  const off = offPosition(found);
  found[1] = off;
  if (off === "DISABLED") {
    definition.state = off;
  } else if (off === "off") {
    definition.defaultVariant = off;
  } else if (idOf(key) === idOf(entry.key)) {
    variants.value = false;
  } else {
    delete definition.targeting; // a setting loses all its exceptions, because they are one rule
    if (isWithin(key, entry.key)) definition.defaultVariant = "off";
  }
  return result;
}

/** Returns whether a switch of this entry is in its off position. */
export function isOff({ definition }: Entry, [, position]: Switch): boolean {
  if (typeof position === "boolean") return !position;
  if (definition.state === "DISABLED") return true;
  const hasRule = Object.keys(definition.targeting ?? {}).length > 0;
  return !hasRule && definition.variants[definition.defaultVariant] === false;
}

function isKilled(entry: Entry, writes: Writes): boolean {
  return entry.switches.some((each) => isOff(entry, each) && writes.replace(each[0]));
}

/** Without its flag, the program would use a default, which may be true. */
function staysOff(entry: Entry, writes: Writes): boolean {
  return entry.switches.some(
    (each) => isOff(entry, each) && isWithin(each[0], entry.key) && !writes.replace(each[0]),
  );
}

function wouldMove([key, position]: Switch, ours: Entry | undefined, theirs: Entry): boolean {
  const same = ours?.switches.find(([ourKey]) => idOf(ourKey) === idOf(key));
  if (same) return same[1] !== position;
  return isWithin(key, theirs.key); // we have removed or reshaped the flag. Any other switch is a new exception's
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
