// Convert the attributes that a rule reads to JSON's types, as onevalue/client/flags/contexts.py does.
//
// flagd's evaluator finds neither 1001n nor an ObjectId in a list of ids, so it would let an excluded user in.
import type { EvaluationContext } from "@openfeature/server-sdk";
import type { Path } from "./protocol";
import { USER } from "./recorder";

/** The second argument of these operators reads the elements of the first. */
const LOOPS = new Set(["all", "filter", "map", "none", "reduce", "some"]);

/** The fields that a rule reads of an object, or of each element of a list. */
export type Fields = Map<string, Fields>;

export function fieldsReadBy(rule: unknown): Fields {
  const root: Fields = new Map();
  for (const path of [[USER], ...pathsIn(rule)]) {
    let fields = root;
    for (const name of path) {
      const inner = fields.get(name) ?? new Map<string, Fields>();
      fields.set(name, inner);
      fields = inner;
    }
  }
  return root;
}

function pathsIn(rule: unknown): Path[] {
  if (Array.isArray(rule)) return rule.flatMap(pathsIn);
  if (!isObject(rule)) return [];
  return Object.entries(rule).flatMap(([operator, operand]) => {
    const [first, second, ...others] = [operand].flat();
    if (operator === "var" && typeof first === "string") return [first ? first.split(".") : [], ...pathsIn(second)];
    if (!LOOPS.has(operator)) return pathsIn(operand);
    const lists = pathsIn(first);
    const inElements = lists.flatMap((list) => pathsIn(second).map((path) => [...list, ...path]));
    return [...lists, ...inElements, ...pathsIn(others)];
  });
}

/** Returns the context itself if it needs no conversion, and never modifies it. */
export function plainContext(context: EvaluationContext, fields: Fields): EvaluationContext {
  const user: unknown = context[USER];
  const named = typeof user === "bigint" ? { ...context, [USER]: String(user) } : context;
  return withPlainFields(named, fields) as EvaluationContext;
}

function withPlainFields(object: Record<string, unknown>, fields: Fields): Record<string, unknown> {
  let result = object;
  for (const [name, inner] of fields) {
    const given = object[name];
    const converted = plain(given, inner);
    if (Object.is(converted, given)) continue;
    if (result === object) result = copyOf(object, fields);
    result[name] = converted;
  }
  return result;
}

/** Spreading alone would omit the getters of a class. */
function copyOf(object: Record<string, unknown>, fields: Fields): Record<string, unknown> {
  return { ...object, ...Object.fromEntries(Array.from(fields.keys(), (name) => [name, object[name]])) };
}

function plain(given: unknown, fields: Fields): unknown {
  if (typeof given === "bigint") return Number.isSafeInteger(Number(given)) ? Number(given) : String(given);
  if (!isObject(given)) return Number.isNaN(given) ? null : given;
  if (Array.isArray(given)) return plainList(given, fields);
  if (fields.size) return withPlainFields(given, fields);
  if (given instanceof Set) return plainList([...given], fields);
  if (isDate(given)) return printedDate(given);
  return printedId(given) ?? given;
}

function plainList(list: unknown[], fields: Fields): unknown[] {
  const converted = Array.from(list, (element) => plain(element, fields));
  return converted.every((element, index) => element === list[index]) ? list : converted;
}

/** A date of any library. */
interface Moment {
  toISOString(): unknown;
}

function isDate(object: object): object is Moment {
  return "toISOString" in object && typeof object.toISOString === "function";
}

/** Returns what Python prints for the same time in UTC, such as "2027-01-10 03:00:00+00:00"; null if it is invalid. */
function printedDate(date: Moment): string | null {
  if (Number.isNaN(date.valueOf())) return null;
  const text = String(date.toISOString());
  return text.replace("T", " ").replace(/\.(\d{3})Z$/, (_, ms) => (ms === "000" ? "+00:00" : `.${ms}000+00:00`));
}

/** Returns undefined for an object that has no way of printing of its own. */
function printedId(object: { toString?: unknown }): string | undefined {
  if (typeof object.toString !== "function") return undefined;
  const text = String(object.toString.call(object));
  return text.startsWith("[object ") ? undefined : text;
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null;
}
