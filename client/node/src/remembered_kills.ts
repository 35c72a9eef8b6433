// What a program takes from a file of the default directory: only that a flag is off.
//
// Nobody has chosen that file, so it may be months old, or come from a test at the same URL. Its other values could
// bring a killed feature back, or be another cluster's settings.
import { FlagdCore } from "@openfeature/flagd-core";
import type { EvaluationContext, ResolutionDetails } from "@openfeature/server-sdk";
import { CompiledFlags } from "./evaluation";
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
