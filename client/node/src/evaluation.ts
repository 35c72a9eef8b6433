// Give flagd's evaluator the program's flags, each compiled at its first check.
import { FeatureFlag, type Flag, MemoryStorage } from "@openfeature/flagd-core";
import { DefaultLogger, type EvaluationContext, type FlagMetadata, type Logger } from "@openfeature/server-sdk";
import type { FlagStore } from "./store";

const USER_LENGTH = 64;
const PADDING = ".".repeat(USER_LENGTH);

/** The string that a percentage hashes, exactly as onevalue/flags/audiences/buckets.py writes it. */
const BUCKET_INPUT = new RegExp(
  String.raw`\{"cat":\[\{"fractional":\[\{"cat":\["probe1"\]\},\["xH",1\],\["",1\]\]\},"([0-9a-f]{8})",` +
    String.raw`\{"substr":\[\{"cat":\["\.{64}",\{"var":("(?:[^"\\]|\\.)*")\}\]\},-64\]\}\]\}`,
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
  const inputs: BucketInput[] = [];
  const rule = JSON.stringify(definition.targeting ?? {}).replace(BUCKET_INPUT, (_, seed: string, quoted: string) => {
    inputs.push({ seed, attribute: (JSON.parse(quoted) as string).split(".") });
    return `{"var":"$buckets.${inputs.length - 1}"}`;
  });
  const flag = {
    ...definition,
    variants: structuredClone(definition.variants), // callers get these objects, and the store edits its own
    targeting: JSON.parse(rule) as Flag["targeting"],
    metadata: { ...common, ...definition.metadata },
  };
  return inputs.length ? new PercentageFlag(name, flag, inputs) : new FeatureFlag(name, flag, logger);
}

/** flagd-core hashes UTF-16 units, and nodes hash UTF-8. So the rule gets those bytes, as one character each. */
class PercentageFlag extends FeatureFlag {
  readonly #inputs: BucketInput[];

  constructor(name: string, flag: Flag, inputs: BucketInput[]) {
    super(name, flag, logger);
    this.#inputs = inputs;
  }

  override evaluate(context: EvaluationContext, log?: Logger): ReturnType<FeatureFlag["evaluate"]> {
    const $buckets = this.#inputs.map(({ seed, attribute }) => hashedBytes(seed, textAt(context, attribute)));
    return super.evaluate(Object.assign({}, context, { $buckets }), log);
  }
}

function textAt(context: EvaluationContext, attribute: string[]): string {
  let value: unknown = context;
  for (const name of attribute) value = (value as Record<string, unknown> | null | undefined)?.[name];
  return String(value);
}

/** Returns the CBOR string of a seed and the last characters of a user's id. */
function hashedBytes(seed: string, user: string): string {
  if (!/[\u0080-\uffff]/.test(user)) return `xH${seed}${user.slice(-USER_LENGTH).padStart(USER_LENGTH, ".")}`;
  const characters = Array.from(PADDING + user.slice(-2 * USER_LENGTH)).slice(-USER_LENGTH);
  const bytes = Buffer.from(seed + characters.join("").replace(/\p{Surrogate}/gu, "?"));
  const header = bytes.length > 0xff ? [0x79, bytes.length >> 8, bytes.length & 0xff] : [0x78, bytes.length];
  return String.fromCharCode(...header, ...bytes);
}
