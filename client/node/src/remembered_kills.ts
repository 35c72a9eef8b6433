// What a program takes from a file of the default directory until a node has flags: only that a flag is off.
// Its variant is then off too.
//
// Nobody has chosen that file, so it may be months old, or come from a test at the same URL. Its other values could
// bring a killed feature back, or be another cluster's settings.
import { isDeepStrictEqual } from "node:util";
import { FlagdCore } from "@openfeature/flagd-core";
import type { EvaluationContext, FlagValue, FlagValueType, ResolutionDetails } from "@openfeature/server-sdk";
import { CompiledFlags } from "./evaluation";
import type { Entry } from "./protocol";
import { isSplit } from "./revivals";
import { FlagStore, type Saved } from "./store";

export class RememberedKills {
  readonly names: string[];
  readonly #core: FlagdCore;

  constructor(saved: Saved) {
    const store = new FlagStore();
    store.restore(saved);
    this.names = saved.flags.map(([name]) => name);
    this.#core = new FlagdCore(new CompiledFlags(store));
  }

  /** Returns undefined unless the file's flag is off for this context. */
  resolve<T extends FlagValue>(type: FlagValueType, name: string, fallback: T, context: EvaluationContext) {
    return resolveIfOff(this.#core, type, name, fallback, context);
  }
}

/** Returns whether a check asks for a flag or a variant, and not for a setting. */
export function isForFlag(type: FlagValueType, name: unknown): boolean {
  return type === "boolean" || (typeof name === "string" && name.endsWith(".variant"));
}

/** Returns undefined unless a flag is false for this context, or a split gives it the variant "off". */
export function resolveIfOff<T extends FlagValue>(
  core: FlagdCore,
  type: FlagValueType,
  name: string,
  fallback: T,
  context: EvaluationContext,
): ResolutionDetails<T> | undefined {
  if (!isForFlag(type, name)) return undefined;
  const details = core.resolve(type, name, type === "boolean" ? (true as T) : fallback, context);
  const isOff = type === "boolean" ? !details.value : !details.errorCode && details.variant === "off";
  return isOff ? details : undefined;
}

/** Finds the changes that such a file needs at once. Settings and groups cannot be off, so theirs can wait. */
export class KillChanges {
  readonly #store: FlagStore;
  /** The flags and variants that can be off. A changed segment changes the entry of each flag that uses it. */
  readonly #entries: Map<string, Entry>;

  constructor(store: FlagStore) {
    this.#store = store;
    this.#entries = new Map(store.saved()?.flags.filter(([, entry]) => canBeOff(entry)));
  }

  /** Takes the names that have changed in the store. Returns whether any may now be false for other users. */
  note(names: string[]): boolean {
    let hasChanged = false;
    for (const name of names) {
      const found = this.#store.outsideRollout(name);
      const entry = found && canBeOff(found) ? found : undefined;
      hasChanged ||= !isDeepStrictEqual(entry, this.#entries.get(name));
      if (entry) this.#entries.set(name, entry);
      else this.#entries.delete(name);
    }
    return hasChanged;
  }
}

function canBeOff({ definition }: Entry): boolean {
  return Object.values(definition.variants).includes(false) || isSplit(definition);
}
