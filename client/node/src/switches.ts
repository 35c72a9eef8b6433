// Move the switches of a compiled flag. Only "off" is possible, because a flag that is off has lost its rule.
//
// One switch can be in many entries: a flag, its variants, its children, and the settings with an exception for those.
import { withoutException } from "./exceptions";
import { applyEdit, idOf, isWithin, valueAt, Writes } from "./paths";
import type { Entry, Path, Switch } from "./protocol";

/** The boolean switches that are off in the program, and that no later write has touched. */
export class StandingKills {
  readonly #keys: Writes;
  readonly #later: Writes;

  constructor(ours: Map<string, Entry>, later: Writes) {
    const positions = new Map<string, Switch>();
    for (const entry of ours.values()) {
      for (const each of entry.switches) {
        const id = idOf(each[0]);
        if (isOwn(each, entry) || !positions.has(id)) positions.set(id, each); // a kept entry may be out of date
      }
    }
    this.#keys = new Writes([...positions.values()].filter(([, position]) => position === false).map(([key]) => key));
    this.#later = later;
  }

  /** Returns a node's version of a flag with these kills. A plain switch is left to revivals.ts, as is its group. */
  appliedTo(theirs: Entry, ours: Entry | undefined): Entry {
    const entry = this.#withKilledParents(theirs, ours);
    const undone = entry.switches.filter(([key, position]) => position === true && this.#stands(key));
    const keys = undone.map(([key]) => key).filter((key) => idOf(key) !== idOf(entry.key));
    return keys.reduce(switchedOff, entry);
  }

  #stands(key: Path): boolean {
    return this.#keys.touch(key) && !this.#later.replace(key); // `.cart` may have become `.cart.enabled`
  }

  /** The node may lack the write that has added a parent, or have an older write that removes it. */
  #withKilledParents(theirs: Entry, ours: Entry | undefined): Entry {
    const lost = (ours?.switches ?? []).filter(([key, , role]) => {
      const child = role?.child;
      if (!child || !this.#stands(key) || this.#later.touch([...child, "disabled_for", "$without"])) return false;
      const isSame = ([other, , otherRole]: Switch) =>
        idOf(other) === idOf(key) && otherRole?.variant === role.variant;
      return theirs.switches.some(([other]) => isWithin(other, child)) && !theirs.switches.some(isSame);
    });
    if (!lost.length) return theirs;
    return {
      ...theirs,
      sources: [...theirs.sources, ...lost.map(([key]) => key)],
      switches: [...theirs.switches, ...lost.map(([key, , role]): Switch => [key, true, role])],
    };
  }
}

export function isOwn([key]: Switch, entry: Entry): boolean {
  return isWithin(key, entry.key);
}

/** Its switches are those of its exceptions, and its plain value is no kill. */
export function isSetting(entry: Entry): boolean {
  return !entry.switches.some((each) => isOwn(each, entry));
}

/** Returns whether a switch of this entry is in its off position. */
export function isOff({ definition }: Entry, [, position]: Switch): boolean {
  if (typeof position === "boolean") return !position;
  if (definition.state === "DISABLED") return true;
  const hasRule = Object.keys(definition.targeting ?? {}).length > 0;
  return !hasRule && definition.variants[definition.defaultVariant] === false;
}

export function offPosition([key, position]: Switch): false | "DISABLED" | "off" {
  if (typeof position === "boolean") return false;
  return key.at(-1) === "state" ? "DISABLED" : "off";
}

/** Returns an entry with one switch off. */
export function switchedOff(entry: Entry, key: Path): Entry {
  const hasKey = ([ourKey]: Switch) => idOf(ourKey) === idOf(key);
  if (!entry.switches.some(hasKey) && !(entry.is_group && isWithin(key, entry.key))) return entry;
  const result = structuredClone(entry);
  if (entry.is_group) {
    const { value } = result.definition.variants;
    const path = key.slice(entry.key.length);
    const position = valueAt(value, path);
    if (position !== undefined) applyEdit(value, [path, offPosition([key, position])]);
  }
  for (const each of result.switches.filter(hasKey)) turnOff(result, each);
  return result;
}

function turnOff(entry: Entry, found: Switch): void {
  const { definition } = entry;
  const [key, , role] = found;
  const off = offPosition(found);
  found[1] = off;
  if (off === "DISABLED") {
    definition.state = off;
  } else if (off === "off") {
    definition.defaultVariant = off;
  } else if (idOf(key) === idOf(entry.key)) {
    definition.variants.value = false;
  } else if (isSetting(entry)) {
    entry.definition = withoutException(definition, role?.variant);
  } else {
    delete definition.targeting;
    definition.defaultVariant = "off";
  }
}
