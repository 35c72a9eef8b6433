// The events of POST /v1/flags, which onevalue/features/flag_stream sends.
import { inflateSync } from "node:zlib";
import type { Flag } from "@openfeature/flagd-core";
import type { FlagMetadata, JsonValue } from "@openfeature/server-sdk";

const CURSOR_SIZE_MAX = 512 * 1024;
const INFLATED_SIZE_MAX = 64 * 1024 * 1024;

export type Path = string[];

/** Says which writes some flags contain. Only nodes interpret its fields. */
export type Cursor = Record<string, JsonValue>;

/** The key of a switch, and its position. */
export type Switch = [Path, JsonValue];

/** A path within a group and its new value, which is missing after a removal. */
export type Edit = [Path, JsonValue?];

export interface Entry {
  definition: Flag;
  key: Path;
  /** The keys that decide the flag's values. */
  sources: Path[];
  /** The flag's own switches, or those of a setting's exceptions. */
  switches: Switch[];
  is_group?: true;
}

export interface FlagsEvent {
  tag: string;
  time: number;
  /** False while the node has only its initial value. */
  is_written: boolean;
  /** What has changed outside any rollout since the stream's last event. Null removes a flag. */
  flags: Record<string, Entry | null>;
  groups: Record<string, Edit[]>;
  /** The changed fields of the node's cursor. Null removes a field. */
  cursor: Cursor;
  /** All flags that a rollout changes for this program. */
  stage: Record<string, Entry | null>;
  metadata: FlagMetadata;
  /** The flags that are false or missing, because they exceed the size limit. */
  oversized: string[];
  /** Each switch that has an override, and whether it is on beneath that. */
  overridden: [Path, boolean][];
  /** Null if the node has all of the program's writes. */
  behind: Behind | null;
}

export interface Behind {
  /** The keys whose last write at the node is new to the program. */
  written: Path[];
  /** The switches that are on at the node because an override has ended. */
  resumed: Path[];
  stage: "take" | "keep" | "drop";
  /** How the program's next cursor differs from the node's. Null if the program takes nothing. */
  cursor: Cursor | null;
  /** Whether the node reaches all its peers. The writes that it lacks are then probably lost. */
  reaches_all: boolean;
}

/** Decides which stage of a rollout the program is in. */
export interface Place {
  member: string;
  is_remote: boolean;
}

/** Parses an event. A large one has `deflated_flags` instead of `flags`: their JSON in zlib's format, as base64. */
export function parseFlagsEvent(data: string): FlagsEvent {
  const { deflated_flags: deflated, ...event } = JSON.parse(data) as FlagsEvent & { deflated_flags?: string };
  if (deflated === undefined) return event;
  const text = inflateSync(Buffer.from(deflated, "base64"), { maxOutputLength: INFLATED_SIZE_MAX }).toString();
  return { ...event, flags: JSON.parse(text) as FlagsEvent["flags"] };
}

/** Many overrides make a cursor too long for nodes. They then order states by the field `state` alone. */
export function cursorText(cursor: Cursor): string {
  const text = JSON.stringify(cursor);
  return Buffer.byteLength(text) <= CURSOR_SIZE_MAX ? text : JSON.stringify({ state: cursor.state });
}

/** Returns the name of the cluster that a cursor comes from, and when that was founded; "" and 0 if unknown. */
export function clusterOf(cursor: Cursor | undefined): { name: string; founded: number } {
  const [, , founded, name] = Array.isArray(cursor?.state) ? cursor.state : [];
  return { name: typeof name === "string" ? name : "", founded: typeof founded === "number" ? founded : 0 };
}

export function generationOf(tag: string): number {
  return Number.parseInt(tag, 10);
}

/** Replaces lone surrogates, which have no UTF-8. A name that is cut to its limit may end in one. */
export function wellFormed(text: string): string {
  return text.replace(/\p{Surrogate}/gu, "?");
}
