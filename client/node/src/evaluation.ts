// Give flagd's evaluator the program's flags, each compiled at its first check.
import { FeatureFlag, type Flag, MemoryStorage } from "@openfeature/flagd-core";
import { DefaultLogger, type EvaluationContext, type FlagMetadata, type Logger } from "@openfeature/server-sdk";
import { type Fields, fieldsReadBy, plainContext } from "./contexts";
import type { FlagStore } from "./store";

const USER_LENGTH = 64;
const PADDING = ".".repeat(USER_LENGTH);
const NOT_ASCII = /[\u0080-\uffff]/;

/** The string that a percentage hashes, exactly as onevalue/flags/audiences/buckets.py writes it. */
const BUCKET_INPUT = new RegExp(
  String.raw`\{"cat":\[\{"fractional":\[\{"cat":\["probe1"\]\},\["xH",1\],\["",1\]\]\},"([0-9a-f]{8})",` +
    String.raw`(\{"substr":\[\{"cat":\["\.{64}",\{"var":("(?:[^"\\]|\\.)*")\}\]\},-64\]\})\]\}`,
  "g",
);

const logger = new DefaultLogger();

export class CompiledFlags extends MemoryStorage {
  readonly #store: FlagStore;
  readonly #compiled = new Map<string, FeatureFlag>();

  constructor(store: FlagStore) {
    super(logger);
    this.#store = store;
  }

  override getFlag(name: string): FeatureFlag | undefined {
    const known = this.#compiled.get(name);
    if (known) return known;
    const entry = this.#store.get(name);
    if (!entry) return undefined;
    const flag = compile(name, entry.definition, this.getFlagSetMetadata());
    this.#compiled.set(name, flag);
    return flag;
  }

  override getFlagSetMetadata(): FlagMetadata {
    return this.#store.facts?.metadata ?? {};
  }

  forget(names: string[]): void {
    for (const name of names) this.#compiled.delete(name);
  }
}

interface BucketInput {
  seed: string;
  attribute: string[];
}

function compile(name: string, definition: Flag, common: FlagMetadata): FeatureFlag {
  const flag = {
    ...definition,
    variants: structuredClone(definition.variants), // callers get these objects, and the store edits its own
    metadata: { ...common, ...definition.metadata },
  };
  const inputs = Array.from(
    JSON.stringify(flag.targeting ?? {}).matchAll(BUCKET_INPUT),
    ([, seed = "", , quoted = ""]) => ({
      seed,
      attribute: (JSON.parse(quoted) as string).split("."),
    }),
  );
  if (inputs.length) return new PercentageFlag(name, flag, inputs);
  return flag.targeting ? new RuleFlag(name, flag) : new FeatureFlag(name, flag, logger);
}

type Evaluation = ReturnType<FeatureFlag["evaluate"]>;

/** A flag that depends on the context. */
class RuleFlag extends FeatureFlag {
  readonly #fields: Fields;

  constructor(name: string, flag: Flag) {
    super(name, flag, logger);
    this.#fields = fieldsReadBy(flag.targeting);
  }

  override evaluate(context: EvaluationContext, log?: Logger): Evaluation {
    return this.evaluatePlain(plainContext(context, this.#fields), log);
  }

  protected evaluatePlain(context: EvaluationContext, log?: Logger): Evaluation {
    return super.evaluate(context, log);
  }
}

/** Returns a flag with another expression for the string that each percentage hashes. */
function withInputs(flag: Flag, expression: (seed: string, user: string, index: number) => string): Flag {
  let index = 0;
  const rule = JSON.stringify(flag.targeting).replace(BUCKET_INPUT, (_, seed: string, user: string) =>
    expression(seed, user, index++),
  );
  return { ...flag, targeting: JSON.parse(rule) as Flag["targeting"] };
}

/**
 * flagd-core hashes UTF-16 units, and nodes hash UTF-8. For an ASCII id these are the same, so its rule only loses the
 * probe, whose result is known. Any other id has a second rule, which gets the bytes as one character each.
 */
class PercentageFlag extends RuleFlag {
  readonly #flag: Flag;
  readonly #inputs: BucketInput[];
  #forAnyId: FeatureFlag | undefined;

  constructor(name: string, flag: Flag, inputs: BucketInput[]) {
    const forAscii = withInputs(flag, (seed, user) => `{"cat":["xH${seed}",${user}]}`);
    super(name, forAscii);
    this.#flag = flag;
    this.#inputs = inputs;
  }

  protected override evaluatePlain(context: EvaluationContext, log?: Logger): Evaluation {
    const isAscii = this.#inputs.every(({ attribute }) => !NOT_ASCII.test(textAt(context, attribute)));
    if (isAscii) return super.evaluatePlain(context, log);
    if (!this.#forAnyId) {
      const flag = withInputs(this.#flag, (_seed, _user, index) => `{"var":"$buckets.${index}"}`);
      this.#forAnyId = new FeatureFlag(this.key, flag, logger);
    }
    const $buckets = this.#inputs.map(({ seed, attribute }) => hashedBytes(seed, textAt(context, attribute)));
    return this.#forAnyId.evaluate({ ...context, $buckets }, log);
  }
}

function textAt(context: EvaluationContext, attribute: string[]): string {
  let value: unknown = context;
  for (const name of attribute) value = (value as Record<string, unknown> | null | undefined)?.[name];
  return String(value);
}

/** Returns the CBOR string of a seed and the last characters of a user's id. */
function hashedBytes(seed: string, user: string): string {
  const characters = Array.from(PADDING + user.slice(-2 * USER_LENGTH)).slice(-USER_LENGTH);
  const bytes = Buffer.from(seed + characters.join("").replace(/\p{Surrogate}/gu, "?"));
  const header = bytes.length > 0xff ? [0x79, bytes.length >> 8, bytes.length & 0xff] : [0x78, bytes.length];
  return String.fromCharCode(...header, ...bytes);
}
