// The temporary overrides in a cursor, whose format is that of `overrides_to_json` in onevalue/store/crdt/causal.py.
import type { JsonObject, JsonValue } from "@openfeature/server-sdk";
import { applyEdit, idOf, isObject, leavesOf } from "./paths";
import type { Cursor, Dot, Path } from "./protocol";

type Timer = [stamp: [time: number, ...Dot], until: number, forS: number];

/** One key of a write with a TTL. */
export interface Override {
  key: Path;
  dot: Dot;
  /** When the write was made. */
  time: number;
  timer: Timer;
  action: "set" | "remove";
  value: JsonValue;
}

export function overridesIn(cursor: Cursor): Override[] {
  const writes = (cursor.overrides ?? []) as [...Timer, JsonObject][];
  return writes.flatMap(([stamp, until, forS, patch]) => {
    const [, ...dot] = stamp;
    const common = { dot, time: until - forS, timer: [stamp, until, forS] as Timer };
    return leavesOf(patch).map(([[action, ...key], value]) => ({ ...common, action, key, value }) as Override);
  });
}

/** Returns the field `overrides` of a cursor; null if there are none. */
export function overridesField(overrides: Override[]): JsonValue {
  const writes = Map.groupBy(overrides, ({ timer }) => JSON.stringify(timer));
  const field = [...writes.values()].map((leaves) => {
    const patch = {};
    for (const { action, key, value } of leaves) applyEdit(patch, [[action, ...key], value]);
    return [...(leaves[0] as Override).timer, patch];
  });
  return field.length ? field : null;
}

/** Returns the overrides that `others` lack. */
export function onlyIn(overrides: Override[], others: Override[]): Override[] {
  const idOfOverride = ({ key, dot, timer: [, until] }: Override) => `${idOf(key)} ${dot.join()} ${until}`;
  const ids = new Set(others.map(idOfOverride));
  return overrides.filter((override) => !ids.has(idOfOverride(override)));
}

/** An empty object only makes sure that its key exists. */
export function replacesValue({ value }: Override): boolean {
  return !isObject(value);
}

export function turnsOff({ action, value }: Override): boolean {
  return action === "set" && (value === false || value === "DISABLED");
}
