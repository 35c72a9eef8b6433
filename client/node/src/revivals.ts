// Let a node's version of a flag take it from users, but give it to nobody. See onevalue/flags/revivals.py.
//
// Compiled definitions do not show which of two audiences is the wider. So the program evaluates both, and false wins.
import { isDeepStrictEqual } from "node:util";
import type { Flag } from "@openfeature/flagd-core";
import type { FlagValue } from "@openfeature/server-sdk";
import { isTouched } from "./kept";
import { applyEdit, idOf, isWithin, valueAt, type Writes } from "./paths";
import type { Entry, Path, Switch } from "./protocol";
import { isOff, isOwn, isSetting } from "./switches";

/** Returns whether a change of a flag may stand, even if it gives the flag to more users. */
type Exemption = (ours: Entry, next: Entry | undefined) => boolean;

/** A later write counts, unless an older one has turned the flag's switch on. */
export function hasLaterWrite(all: Writes, later: Writes): Exemption {
  return (ours, next) => {
    const isOlder = (key: Path) => all.replace(key) && !later.replace(key);
    if (ours.switches.some((each) => isOff(ours, each) && isOlder(each[0]))) return false;
    return isTouched(ours, later) || isTouched(next, later);
  };
}

/** Returns the `next` flags, each for no more users than in `ours`. */
export function withoutRevivals(
  ours: Map<string, Entry>,
  next: Map<string, Entry>,
  isExempt: Exemption = () => false,
): Map<string, Entry> {
  const result = new Map(next);
  const unchanged: Path[] = [];
  for (const [name, entry] of ours) {
    const wanted = next.get(name);
    if (wanted === entry || isExempt(entry, wanted)) continue;
    const limited = limitedBy(wanted, entry);
    if (limited) result.set(name, limited);
    if (limited === entry) unchanged.push(entry.key);
  }
  for (const [name, entry] of result) {
    if (entry.is_group) result.set(name, withKeysFrom(entry, unchanged, ours.get(name)));
  }
  return result;
}

/**
 * Returns the `next` flags, in which no child has more users than its parent there.
 *
 * A child's definition repeats its parent's audience as the node has it, and the program may have kept a narrower one.
 */
export function withinKeptParents(next: Map<string, Entry>, theirs: Map<string, Entry>): Map<string, Entry> {
  const keptBySwitch = new Map<string, Entry>();
  for (const [name, entry] of next) {
    const own = entry.switches.find((each) => isOwn(each, entry));
    if (!own || isSplit(entry.definition) || isForEveryone(entry)) continue;
    if (!isDeepStrictEqual(entry, theirs.get(name))) keptBySwitch.set(idOf(own[0]), entry);
  }
  const result = new Map(next);
  for (const [name, child] of next) {
    if (isSetting(child) || isForNobody(child)) continue;
    const parents = child.switches.flatMap(([key, , role]) => (role?.child && keptBySwitch.get(idOf(key))) ?? []);
    if (parents.length) result.set(name, parents.reduce(withinParent, child));
  }
  return result;
}

function withinParent(child: Entry, parent: Entry): Entry {
  const known = child.limits ?? [];
  const added = [parent.definition, ...(parent.limits ?? [])].filter(
    (limit) => !known.some((other) => isDeepStrictEqual(limit, other)),
  );
  const uses = [...new Set([...(child.uses ?? []), ...(parent.uses ?? [])])];
  return { ...child, limits: [...known, ...added], uses };
}

/** Returns a flag that only the users of both versions get. Undefined means that there is no such flag. */
export function limitedBy(next: Entry | undefined, ours: Entry | undefined): Entry | undefined {
  if (!ours?.switches.length || isForEveryone(ours)) return next;
  if (next && (isForNobody(next) || isSame(next, ours))) return next;
  if (isForNobody(ours) && !isSetting(ours)) return ours; // even after a removal, since a default may be true
  if (!next || offValue(next.definition) === undefined || offValue(ours.definition) === undefined) return next;
  if (isForEveryone(next) && offValue(ours.definition) === false) return ours;
  const earlier = [ours.definition, ...(ours.limits ?? [])];
  const limits = earlier.filter((limit) => !isDeepStrictEqual(limit, next.definition));
  if (!limits.length) return next;
  const uses = [...new Set([...(next.uses ?? []), ...(ours.uses ?? [])])];
  return { ...next, limits, uses, switches: next.switches.map((each) => withKillOf(ours, each)) };
}

/** Returns what the users outside a flag's audience get, or those of no exception; undefined for any other key. */
export function offValue(definition: Flag): FlagValue | undefined {
  const { variants } = definition;
  if (Object.values(variants).some((value) => typeof value === "boolean")) return false;
  return isSplit(definition) ? variants.off : variants.value;
}

/** A split's variant can have the same value as "off", so its name decides. */
export function isOffVariant(definition: Flag, variant: string | undefined): boolean {
  if (variant === undefined) return false;
  return isSplit(definition) ? variant === "off" : definition.variants[variant] === offValue(definition);
}

/** Each split has a label such as "default green", except at a node of 0.15, where the values are the names. */
export function isSplit({ variants }: Flag): boolean {
  return variants.off === "off" || Object.keys(variants).some((label) => label.startsWith("default "));
}

function isSame(next: Entry, ours: Entry): boolean {
  return !ours.limits && isDeepStrictEqual(next.definition, ours.definition);
}

/** Returns undefined if the value depends on the user. */
function constantVariant({ definition, limits }: Entry): string | undefined {
  const hasRule = limits ?? Object.keys(definition.targeting ?? {}).length;
  const hasDefault = Object.hasOwn(definition.variants, definition.defaultVariant);
  return hasRule || !hasDefault ? undefined : definition.defaultVariant;
}

function isForNobody(entry: Entry): boolean {
  if (!entry.switches.length) return false;
  if (entry.definition.state === "DISABLED") return true;
  return isOffVariant(entry.definition, constantVariant(entry));
}

function isForEveryone(entry: Entry): boolean {
  return constantVariant(entry) !== undefined && !isForNobody(entry);
}

/** The exception of a killed flag must stay off at the next edit of its setting too. */
function withKillOf(ours: Entry, [key, position, ...role]: Switch): Switch {
  const isKilled = ours.switches.some((each) => idOf(each[0]) === idOf(key) && each[1] === false);
  return [key, isKilled ? false : position, ...role];
}

/** A group repeats the values of its switches. */
function withKeysFrom(group: Entry, keys: Path[], ours: Entry | undefined): Entry {
  const paths = keys.filter((key) => isWithin(key, group.key)).map((key) => key.slice(group.key.length));
  if (!paths.length || !ours?.is_group) return group;
  const result = structuredClone(group);
  for (const path of paths) {
    applyEdit(result.definition.variants.value, [path, valueAt(ours.definition.variants.value, path)]);
  }
  return result;
}
