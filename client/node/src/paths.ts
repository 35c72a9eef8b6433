// Paths in JSON values. Any string can be a key, including `__proto__`.
import type { JsonObject, JsonValue } from "@openfeature/server-sdk";
import type { Edit, Path } from "./protocol";

export function isWithin(path: Path, ancestor: Path): boolean {
  return ancestor.every((name, index) => path[index] === name);
}

export function idOf(path: Path): string {
  return JSON.stringify(path);
}

export function valueAt(root: JsonValue | undefined, path: Path): JsonValue | undefined {
  let value = root;
  for (const name of path) {
    if (!isObject(value) || !Object.hasOwn(value, name)) return undefined;
    value = value[name];
  }
  return value;
}

/** Sets or removes a key in place, and creates the objects around a new one. */
export function applyEdit(root: JsonValue | undefined, [[name, ...rest], value]: Edit): void {
  if (name === undefined || !isObject(root)) return;
  if (rest.length) {
    if (value !== undefined && !isObject(valueAt(root, [name]))) applyEdit(root, [[name], {}]);
    applyEdit(valueAt(root, [name]), [rest, value]);
  } else if (value === undefined) {
    Reflect.deleteProperty(root, name);
  } else {
    Object.defineProperty(root, name, { value, writable: true, enumerable: true, configurable: true });
  }
}

/** Returns the values in a tree that are not objects with keys. */
export function leavesOf(value: JsonValue, path: Path = []): [Path, JsonValue][] {
  if (!isObject(value) || !Object.keys(value).length) return [[path, value]];
  return Object.entries(value).flatMap(([name, item]) => leavesOf(item, [...path, name]));
}

export function isObject(value: JsonValue | undefined): value is JsonObject {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** Some written keys. A lookup costs the same however many there are. */
export class Writes {
  readonly #keys = new Set<string>();
  readonly #below = new Map<string, Path[]>();

  constructor(keys: Path[]) {
    for (const key of keys) {
      this.#keys.add(idOf(key));
      for (const ancestor of ancestorsOf(key)) {
        const below = this.#below.get(ancestor) ?? [];
        below.push(key);
        this.#below.set(ancestor, below);
      }
    }
  }

  /** Returns whether the key itself was written, or replaced with an object around it. */
  replace(key: Path): boolean {
    return [...ancestorsOf(key), idOf(key)].some((id) => this.#keys.has(id));
  }

  below(key: Path): Path[] {
    return this.#below.get(idOf(key)) ?? [];
  }

  touch(key: Path): boolean {
    return this.#keys.size > 0 && (this.below(key).length > 0 || this.replace(key));
  }
}

function ancestorsOf(path: Path): string[] {
  return path.map((_, end) => idOf(path.slice(0, end)));
}
