// The events of POST /v1/flags, which onevalue/features/nodejs_stream sends.
import { inflateSync } from "node:zlib";
import type { Flag } from "@openfeature/flagd-core";
import type { FlagMetadata, JsonValue } from "@openfeature/server-sdk";

const CURSOR_SIZE_MAX = 512 * 1024;
const INFLATED_SIZE_MAX = 500 * 1024 * 1024; // about the longest string that V8 allows

export type Path = string[];

/** Says which writes some flags contain. See versions.ts and overrides.ts. */
export type Cursor = Record<string, JsonValue>;

/** Identifies a write. */
export type Dot = [generation: number, writer: string];

/** The key of a switch, and its position. */
export type Switch = [key: Path, position: JsonValue, role?: Role | undefined];

/** How the switch of another flag affects an entry. A node of 0.15 omits it. */
export interface Role {
  /** The variant of the exception that it turns off. */
  variant?: string;
  /** The flag that names it as a parent. */
  child?: Path;
}

/** A path within a group and its new value, which is missing after a removal. */
export type Edit = [Path, JsonValue?];

/**
 * A segment or another rule that many flags use. Its id is a hash of its content. A rule reads whether it matches as
 * `{"var": "$shared.ID"}`, or has `{"$ref": ID}` where it belongs.
 */
export interface SharedRule {
  rule: JsonValue;
  /** The ids of the shared rules to which it refers. */
  uses: string[];
}

export interface Entry {
  definition: Flag;
  /** The ids of the shared rules to which the definition refers. */
  uses?: string[];
  key: Path;
  /** The keys that decide the flag's values. */
  sources: Path[];
  /** The flag's own switches and those of its parents, or the same for a setting's exceptions. */
  switches: Switch[];
  is_group?: true;
  /** Other definitions, which no node sends. A user gets the flag only if they all agree (revivals.ts). */
  limits?: Flag[];
}

export interface FlagsEvent {
  tag: string;
  time: number;
  /** False while the node has only its initial value. */
  is_written: boolean;
  /** What has changed outside any rollout since the stream's last event. Null removes a flag. */
  flags: Record<string, Entry | null>;
  groups: Record<string, Edit[]>;
  /** The rules that `flags` and `stage` use, by id, except those that the node's last flags used. */
  shared: Record<string, SharedRule>;
  /** The changed fields of the node's cursor. Null removes a field. */
  cursor: Cursor;
  /** All flags that a rollout changes for this program. */
  stage: Record<string, Entry | null>;
  metadata: FlagMetadata;
  /** Each switch that has an override, and whether it is on beneath that. */
  overridden: [Path, boolean][];
  /** Null if the node has all of the program's writes. */
  behind: Behind | null;
  /**
   * The permanent writes since the stream's last event, or else since the presented cursor. Null if the node cannot
   * compare its state with either. A node of 0.15 omits the field.
   */
  writes?: Write[] | null;
}

export interface Write {
  dot: Dot;
  /** When it was made, in seconds by the clock of its node. */
  time: number;
  /** The keys that it has set or removed, and that nobody has written since. */
  keys: Path[];
  /** Whether it has started, advanced or ended a rollout. */
  is_stage?: true;
}

/** The data of the `cursors` event, with which a stream begins. A node of 0.15 sends it only to a standby. */
export interface Announcement {
  /** The node's wall clock, in seconds. A node of 0.15 omits it. */
  clock?: number;
  fast_heartbeat_s?: number;
}

export interface Behind {
  /** The keys whose last write at the node is new to the program. */
  written: Path[];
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

/** What a large event has instead of `flags` or `shared`: their JSON in zlib's format, as base64. */
interface Deflated {
  deflated_flags?: string;
  deflated_shared?: string;
}

export function parseFlagsEvent(data: string): FlagsEvent {
  const { deflated_flags: flags, deflated_shared: shared, ...event } = JSON.parse(data) as FlagsEvent & Deflated;
  if (flags !== undefined) event.flags = inflated(flags) as FlagsEvent["flags"];
  if (shared !== undefined) event.shared = inflated(shared) as FlagsEvent["shared"];
  return event;
}

function inflated(deflated: string): unknown {
  return JSON.parse(inflateSync(Buffer.from(deflated, "base64"), { maxOutputLength: INFLATED_SIZE_MAX }).toString());
}

/** Many overrides make a cursor too long for nodes. They then order states by the field `state` alone. */
export function cursorText(cursor: Cursor): string {
  const text = JSON.stringify(cursor);
  return Buffer.byteLength(text) <= CURSOR_SIZE_MAX ? text : JSON.stringify({ state: cursor.state });
}

/** The cluster name of a node that serves a file. Its flags must not replace those of a real cluster in a cache. */
export const FILE_CLUSTER = "local/file";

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
