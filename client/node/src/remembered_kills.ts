// What a program takes from a file of the default directory until a node has flags: only that a flag is off.
//
// Nobody has chosen that file, so it may be months old, or come from a test at the same URL. Its other values could
// bring a killed feature back, or be another cluster's settings.
import { isDeepStrictEqual } from "node:util";
import { FlagdCore } from "@openfeature/flagd-core";
import type { EvaluationContext, ResolutionDetails } from "@openfeature/server-sdk";
import { CompiledFlags } from "./evaluation";
import type { Entry } from "./protocol";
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

  /** Returns undefined unless the file's flag is false for this context. */
  resolve(name: string, context: EvaluationContext): ResolutionDetails<boolean> | undefined {
    const details = this.#core.resolveBooleanEvaluation(name, true, context);
    return details.value ? undefined : details;
  }
}

/** Finds the changes that such a file needs at once. Settings and groups cannot be false, so theirs can wait. */
export class KillChanges {
  readonly #store: FlagStore;
  /** The flags that can be false. A changed segment changes the entry of each flag that uses it. */
  readonly #entries: Map<string, Entry>;

  constructor(store: FlagStore) {
    this.#store = store;
    this.#entries = new Map(store.saved()?.flags.filter(([, entry]) => canBeFalse(entry)));
  }

  /** Takes the names that have changed in the store. Returns whether any may now be false for other users. */
  note(names: string[]): boolean {
    let hasChanged = false;
    for (const name of names) {
      const found = this.#store.outsideRollout(name);
      const entry = found && canBeFalse(found) ? found : undefined;
      hasChanged ||= !isDeepStrictEqual(entry, this.#entries.get(name));
      if (entry) this.#entries.set(name, entry);
      else this.#entries.delete(name);
    }
    return hasChanged;
  }
}

function canBeFalse({ definition }: Entry): boolean {
  return Object.values(definition.variants).includes(false);
}
