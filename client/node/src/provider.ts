import { FlagdCore } from "@openfeature/flagd-core";
import {
  ErrorCode,
  type EvaluationContext,
  type FlagValue,
  type FlagValueType,
  type Hook,
  type JsonValue,
  type Logger,
  OpenFeatureEventEmitter,
  type Provider,
  ProviderEvents,
  type ResolutionDetails,
} from "@openfeature/server-sdk";
import { CompiledFlags } from "./evaluation";
import { Follower } from "./follower";
import { Mistakes } from "./mistakes";
import { type OneValueOptions, type Settings, settingsOf } from "./options";
import { Recorder } from "./recorder";
import { isForFlag, resolveIfOff } from "./remembered_kills";
import { coverageOf } from "./selector";
import { FlagStore } from "./store";

/** Evaluates OneValue's flags in memory, and follows their changes in the background. */
export class OneValueProvider implements Provider {
  readonly metadata = { name: "onevalue" };
  readonly runsOn = "server";
  readonly events = new OpenFeatureEventEmitter();
  /** Empty except during the start, because any hook slows every check. */
  hooks: Hook[] = [];
  readonly #settings: Settings;
  readonly #recorder: Recorder | undefined;
  readonly #isCovered: (name: string) => boolean;
  readonly #mistakes = new Mistakes();
  readonly #store = new FlagStore();
  readonly #flags = new CompiledFlags(this.#store);
  readonly #core = new FlagdCore(this.#flags);
  #follower: Follower | undefined;

  /** @throws TypeError if an option or its environment variable is malformed. */
  constructor(options: OneValueOptions = {}) {
    this.#settings = settingsOf(options);
    this.#isCovered = coverageOf(this.#settings.select);
    if (this.#settings.isReporting) this.#recorder = new Recorder(this.#store);
  }

  /** Waits a few seconds for flags. It never rejects, so that the program also starts during an outage. */
  async initialize(): Promise<void> {
    void this.#follower?.stop();
    this.hooks = this.#hooksForStart();
    let hasStarted = false;
    const follower = new Follower(this.#settings, this.#store, this.#recorder, {
      onChange: (flagsChanged) => {
        this.#flags.forget(flagsChanged);
        this.#recorder?.noteChangedFlags();
        if (hasStarted) this.events.emit(ProviderEvents.ConfigurationChanged, { flagsChanged });
      },
      onOutage: (message) => {
        if (hasStarted) this.#emitOutage(message);
      },
      onRecovery: () => {
        if (hasStarted) this.events.emit(ProviderEvents.Ready);
      },
    });
    this.#follower = follower;
    await follower.start();
    hasStarted = true;
    // The SDK reports READY as soon as this method returns, so an outage is reported after that.
    setImmediate(() => {
      if (this.#follower === follower) this.hooks = [];
      if (follower.outage) this.#emitOutage(follower.outage);
    });
  }

  async onClose(): Promise<void> {
    await this.#follower?.stop();
  }

  resolveBooleanEvaluation(name: string, fallback: boolean, context: EvaluationContext, logger?: Logger) {
    return this.#resolve("boolean", name, fallback, context, logger);
  }

  resolveStringEvaluation(name: string, fallback: string, context: EvaluationContext, logger?: Logger) {
    return this.#resolve("string", name, fallback, context, logger);
  }

  resolveNumberEvaluation(name: string, fallback: number, context: EvaluationContext, logger?: Logger) {
    return this.#resolve("number", name, fallback, context, logger);
  }

  resolveObjectEvaluation<T extends JsonValue>(
    name: string,
    fallback: T,
    context: EvaluationContext,
    logger?: Logger,
  ) {
    return this.#resolve("object", name, fallback, context, logger);
  }

  async #resolve<T extends FlagValue>(
    type: FlagValueType,
    name: string,
    fallback: T,
    context: EvaluationContext,
    logger?: Logger,
  ): Promise<ResolutionDetails<T>> {
    this.#recorder?.record(type, name, fallback, context);
    const killed = this.#follower?.kills?.resolve(type, name, fallback, context);
    if (killed) return killed;
    if (this.#store.facts) {
      const details = this.#core.resolve(type, name, fallback, context, logger);
      if (details.errorCode) this.#mistakes.note(details.errorCode, type, name);
      return details;
    }
    if (typeof name === "string" && !this.#isCovered(name)) {
      // A multi-provider asks its next provider only after this error, so our outage must not hide the other's flags.
      const errorMessage = `the flag is outside select ${JSON.stringify(this.#settings.select)}`;
      return { value: fallback, reason: "ERROR", errorCode: ErrorCode.FLAG_NOT_FOUND, errorMessage };
    }
    const errorMessage = "no node has sent flags yet";
    return { value: fallback, reason: "ERROR", errorCode: ErrorCode.PROVIDER_NOT_READY, errorMessage };
  }

  /** Until `initialize` returns, the SDK fails each check without calling the provider. Only a hook sees those. */
  #hooksForStart(): Hook[] {
    const hook: Hook = {
      error: ({ flagValueType, flagKey, defaultValue, context }) => {
        this.#recorder?.record(flagValueType, flagKey, defaultValue, context);
      },
      finally: async ({ flagValueType: type, flagKey: name, defaultValue: fallback, context }, details) => {
        if (details.errorCode !== ErrorCode.PROVIDER_NOT_READY || fallback === false || !isForFlag(type, name))
          return;
        await this.#follower?.loaded;
        const off =
          this.#follower?.kills?.resolve(type, name, fallback, context) ??
          resolveIfOff(this.#core, type, name, fallback, context);
        if (off) details.value = off.value; // the SDK returns this very object
      },
    };
    return [hook];
  }

  #emitOutage(message: string): void {
    this.events.emit(this.#store.facts ? ProviderEvents.Stale : ProviderEvents.Error, { message });
  }
}
