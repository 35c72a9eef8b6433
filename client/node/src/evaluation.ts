// Give flagd's evaluator the program's flags, each compiled at its first check. A segment is compiled only once.
import { FeatureFlag, type Flag, MemoryStorage } from "@openfeature/flagd-core";
import { DefaultLogger, type EvaluationContext, type FlagMetadata, type Logger } from "@openfeature/server-sdk";
import { type Fields, fieldsReadBy, plainContext } from "./contexts";
import { withLimitedExceptions } from "./exceptions";
import type { SharedRule } from "./protocol";
import { isOffVariant, offValue } from "./revivals";
import type { FlagStore } from "./store";
import { isSetting } from "./switches";

/** The evaluator nests the code for each operand of `or` in that of the last, and thousands overflow the stack. */
const ALTERNATIVES_MAX = 100;

const USER_LENGTH = 64;
const PADDING = ".".repeat(USER_LENGTH);
const NOT_ASCII = /[\u0080-\uffff]/;

/** The string that a percentage hashes, exactly as onevalue/flags/audiences/buckets.py writes it. */
const BUCKET_INPUT = new RegExp(
  String.raw`\{"cat":\[\{"fractional":\[\{"cat":\["probe1"\]\},\["xH",1\],\["",1\]\]\},"([0-9a-f]{8})",` +
    String.raw`(\{"substr":\[\{"cat":\["\.{64}",\{"var":("(?:[^"\\]|\\.)*")\}\]\},-64\]\})\]\}`,
  "g",
);

const BOOLEAN = { state: "ENABLED", variants: { on: true, off: false }, defaultVariant: "off" };

const logger = new DefaultLogger();

export class CompiledFlags extends MemoryStorage {
  readonly #store: FlagStore;
  readonly #compiled = new Map<string, FeatureFlag>();
  readonly #tests = new WeakMap<SharedRule, FeatureFlag>();

  constructor(store: FlagStore) {
    super(logger);
    this.#store = store;
  }

  override getFlag(name: string): FeatureFlag | undefined {
    const known = this.#compiled.get(name);
    if (known) return known;
    const entry = this.#store.get(name);
    if (!entry) return undefined;
    const { definition } = entry;
    const variants = structuredClone(definition.variants); // callers get these objects, and the store edits its own
    const metadata = { ...this.getFlagSetMetadata(), ...definition.metadata };
    const own = { ...definition, variants, metadata };
    const compile = (each: Flag) => this.#compile(name, each, entry.uses);
    let flag;
    if (!entry.limits) flag = compile(own);
    else if (isSetting(entry)) flag = compile(withLimitedExceptions(own, entry.limits));
    else flag = new LimitedFlag(name, own, entry.limits, compile);
    this.#compiled.set(name, flag);
    return flag;
  }

  override getFlagSetMetadata(): FlagMetadata {
    return this.#store.facts?.metadata ?? {};
  }

  forget(names: string[]): void {
    for (const name of names) this.#compiled.delete(name);
  }

  #compile(name: string, definition: Flag, uses: string[] = []): FeatureFlag {
    if (!definition.targeting) return new FeatureFlag(name, definition, logger);
    const rules = this.#store.rulesUsedBy([{ uses }]);
    const flag = { ...definition, targeting: compilable(definition.targeting, rules) as Flag["targeting"] };
    const shared: SharedTest | undefined = uses.length
      ? (id, context) => this.#matches(rules.get(id), context)
      : undefined;
    const inputs = bucketInputsOf(flag);
    return inputs.length ? new PercentageFlag(name, flag, shared, inputs) : new RuleFlag(name, flag, shared);
  }

  /** Evaluates a shared rule as a flag of its own. Its errors become those of the flag that uses it. */
  #matches(shared: SharedRule | undefined, context: EvaluationContext): boolean | undefined {
    if (!shared) return undefined;
    let test = this.#tests.get(shared);
    if (!test) {
      const targeting: unknown = { if: [shared.rule, "on", "off"] };
      test = this.#compile("shared rule", { ...BOOLEAN, targeting } as Flag, shared.uses);
      this.#tests.set(shared, test);
    }
    const result = test.evaluate(context);
    if (result.value === undefined) throw new Error(result.errorMessage);
    return result.value === true;
  }
}

/** Returns a rule in which each `$ref` is replaced, and no `or` has too many operands. */
function compilable(rule: unknown, rules: Map<string, SharedRule>): unknown {
  if (Array.isArray(rule)) return rule.map((item) => compilable(item, rules));
  if (typeof rule !== "object" || rule === null) return rule;
  if ("$ref" in rule) return compilable(rules.get(rule.$ref as string)?.rule, rules);
  if ("or" in rule && Array.isArray(rule.or) && rule.or.length > ALTERNATIVES_MAX) {
    const middle = rule.or.length >> 1;
    return compilable({ or: [{ or: rule.or.slice(0, middle) }, { or: rule.or.slice(middle) }] }, rules);
  }
  return Object.fromEntries(Object.entries(rule).map(([name, operands]) => [name, compilable(operands, rules)]));
}

interface BucketInput {
  seed: string;
  attribute: string[];
}

function bucketInputsOf(flag: Flag): BucketInput[] {
  return Array.from(JSON.stringify(flag.targeting).matchAll(BUCKET_INPUT), ([, seed = "", , quoted = ""]) => ({
    seed,
    attribute: (JSON.parse(quoted) as string).split("."),
  }));
}

/** Returns whether a context matches the shared rule with some id. */
type SharedTest = (id: string, context: EvaluationContext) => boolean | undefined;

type Evaluation = ReturnType<FeatureFlag["evaluate"]>;

/** A flag that is off for a user unless some other definitions also give it to that user. */
class LimitedFlag extends FeatureFlag {
  readonly #own: FeatureFlag;
  readonly #off: Evaluation;
  readonly #limits: { flag: FeatureFlag; definition: Flag }[];

  constructor(name: string, own: Flag, limits: Flag[], compile: (definition: Flag) => FeatureFlag) {
    super(name, { ...own, targeting: undefined }, logger);
    this.#own = compile(own);
    const variant = Object.keys(own.variants).find((each) => isOffVariant(own, each));
    this.#off = {
      value: offValue(own),
      variant,
      reason: "TARGETING_MATCH",
      flagMetadata: own.metadata,
    } as Evaluation;
    this.#limits = limits.map((definition) => ({ flag: compile(definition), definition }));
  }

  override evaluate(context: EvaluationContext, log?: Logger): Evaluation {
    const isOff = this.#limits.some(({ flag, definition }) =>
      isOffVariant(definition, flag.evaluate(context, log).variant),
    );
    return isOff ? this.#off : this.#own.evaluate(context, log);
  }
}

/** A flag that depends on the context. */
class RuleFlag extends FeatureFlag {
  readonly #fields: Fields;
  readonly #shared: SharedTest | undefined;

  constructor(name: string, flag: Flag, shared: SharedTest | undefined) {
    super(name, flag, logger);
    this.#fields = fieldsReadBy(flag.targeting);
    this.#shared = shared;
  }

  override evaluate(context: EvaluationContext, log?: Logger): Evaluation {
    const plain = plainContext(context, this.#fields);
    const shared = this.#shared;
    if (!shared) return this.evaluatePlain(plain, log);
    const $shared = new Proxy({}, { get: (_, id: string) => shared(id, context) }); // evaluates only what the rule reads
    return this.evaluatePlain({ ...plain, $shared }, log);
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

  constructor(name: string, flag: Flag, shared: SharedTest | undefined, inputs: BucketInput[]) {
    const forAscii = withInputs(flag, (seed, user) => `{"cat":["xH${seed}",${user}]}`);
    super(name, forAscii, shared);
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
