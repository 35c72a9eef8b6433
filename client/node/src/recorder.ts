// What a program has ever checked: names, types, boolean defaults and the names of attributes.
//
// The facts only grow, so any report can replace a lost one. No user, value, result or count is kept.
import type { EvaluationContext, FlagValueType } from "@openfeature/server-sdk";
import type { FlagStore } from "./store";

export const NAME_LENGTH_MAX = 256;
export const ATTRIBUTES_MAX = 32;
export const USER = "targetingKey";

const NAMES_MAX = 10_000;

/** Names may be built from users, as in `limits.${email}`. Those must leave room for the names that exist. */
const MISSING_NAMES_MAX = 1000;

const ATTRIBUTE = /^[A-Za-z_$][\w$.-]{0,63}$/;

/** One way of checking a name. All are constants, so that a check creates none. */
export interface Call {
  readonly type: FlagValueType;
  readonly default?: boolean;
}

const DEFAULT_TRUE: Call = { type: "boolean", default: true };
const DEFAULT_FALSE: Call = { type: "boolean", default: false };
const WITHOUT_DEFAULT: Record<FlagValueType, Call> = {
  boolean: { type: "boolean" },
  string: { type: "string" },
  number: { type: "number" },
  object: { type: "object" },
};

/** The facts about one name. */
export class Checks {
  readonly calls: Call[] = [];
  /** Without the user, who must not be crowded out. */
  readonly attributes = new Set<string>();
  hasUser = false;
  /** Whether an attribute was left out, because of its name or their number. */
  hasOtherAttributes = false;
}

export class Recorder {
  readonly byName = new Map<string, Checks>();
  /** The groups of the missing names that were not kept. */
  readonly missingIn = new Set<string>();
  /** Whether a name that may exist was not kept. */
  isPartial = false;
  /** Grows whenever the next report may differ from the last. */
  version = 0;
  #missingCount = 0;

  constructor(readonly store: FlagStore) {}

  /** This is part of every check. It allocates nothing once the facts are known. */
  record(type: FlagValueType, name: string, fallback: unknown, context: EvaluationContext): void {
    const checks = this.byName.get(name) ?? this.#add(name);
    if (!checks) return;
    const call = callOf(type, fallback);
    if (!checks.calls.includes(call)) {
      checks.calls.push(call);
      this.version++;
    }
    for (const attribute in context) {
      if (attribute === USER) {
        if (!checks.hasUser) this.#addUser(checks, context[attribute]);
      } else if (!checks.attributes.has(attribute) && isPassed(context[attribute])) {
        this.#addAttribute(checks, attribute);
      }
    }
  }

  /** A report depends on which names exist. */
  noteChangedFlags(): void {
    this.version++;
  }

  /** Returns undefined beyond a bound. */
  #add(name: unknown): Checks | undefined {
    if (typeof name !== "string") return undefined; // plain JavaScript can pass anything
    const isMissing = this.store.facts !== undefined && !this.store.get(name);
    const fits = name.length <= NAME_LENGTH_MAX;
    if (isMissing && (!fits || this.#missingCount >= MISSING_NAMES_MAX)) {
      this.#addMissingIn(nearestGroup(name, this.store));
      return undefined;
    }
    if (!fits || this.byName.size >= NAMES_MAX) {
      if (!this.isPartial) this.version++;
      this.isPartial = true;
      return undefined;
    }
    if (isMissing) this.#missingCount++;
    const checks = new Checks();
    this.byName.set(name, checks);
    return checks;
  }

  #addMissingIn(group: string): void {
    if (this.missingIn.has(group) || this.missingIn.size >= MISSING_NAMES_MAX) return;
    this.missingIn.add(group);
    this.version++;
  }

  #addUser(checks: Checks, user: unknown): void {
    if (!isPassed(user)) return;
    checks.hasUser = true;
    this.version++;
  }

  #addAttribute(checks: Checks, attribute: string): void {
    if (checks.attributes.size < ATTRIBUTES_MAX && ATTRIBUTE.test(attribute)) {
      checks.attributes.add(attribute);
      this.version++;
    } else if (!checks.hasOtherAttributes) {
      checks.hasOtherAttributes = true;
      this.version++;
    }
  }
}

function isPassed(value: unknown): boolean {
  return value !== undefined && value !== null;
}

function callOf(type: FlagValueType, fallback: unknown): Call {
  if (type === "boolean" && fallback === true) return DEFAULT_TRUE;
  if (type === "boolean" && fallback === false) return DEFAULT_FALSE;
  return WITHOUT_DEFAULT[type];
}

/** Returns the innermost existing group around a name; an empty string for the document. */
export function nearestGroup(name: string, store: FlagStore): string {
  for (let end = name.lastIndexOf(".", NAME_LENGTH_MAX); end > 0; end = name.lastIndexOf(".", end - 1)) {
    const group = name.slice(0, end);
    if (store.get(group)?.is_group) return group;
  }
  return "";
}
