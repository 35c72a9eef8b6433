// The flags that a program reads, across successive streams and without I/O.
import { isDeepStrictEqual } from "node:util";
import type { FlagMetadata } from "@openfeature/server-sdk";
import { choose, isTouched, offPosition, switchedOff } from "./kept";
import { applyEdit, idOf, Writes } from "./paths";
import type { Behind, Cursor, Entry, FlagsEvent, Path, SharedRule } from "./protocol";
import { hasAllWrites, type Version } from "./versions";

/**
 * How long a program remembers writes that its node lacks, once their flags agree. Agreement alone proves too little:
 * a switch went off, on and off again, and the node may yet receive the second write without the third.
 */
const CATCH_UP_TIME_MAX_MS = 600_000;

/** What describes the program's flags, apart from themselves. */
export interface Facts {
  tag: string;
  time: number;
  isWritten: boolean;
  cursor: Cursor;
  metadata: FlagMetadata;
  /** Whether each overridden switch is on when its override ends, by the id of its key. */
  isOnBeneath: Record<string, boolean>;
}

/** The content of the cache file. It has no rollout's values, because they may be what crashed the last process. */
export interface Saved extends Facts {
  flags: [string, Entry][];
  /** The rules that those flags use, by id. Files of 0.14 and earlier have none. */
  shared?: [string, SharedRule][];
}

/** What the node of one stream has. */
class NodeState {
  readonly flags = new Map<string, Entry>();
  cursor: Cursor = {};
  /** The newest event. Its `stage` and its facts are complete. */
  event: FlagsEvent | undefined;
  version: Version | undefined;
  agreesSinceMs = Infinity;

  /** Returns the names that the event changes. */
  apply(event: FlagsEvent): string[] {
    for (const [name, entry] of Object.entries(event.flags)) put(this.flags, name, entry);
    for (const [name, edits] of Object.entries(event.groups)) {
      for (const edit of edits) applyEdit(this.flags.get(name)?.definition.variants.value, edit);
    }
    this.cursor = changedCursor(this.cursor, event.cursor);
    this.event = { ...event, flags: {}, groups: {}, shared: {} };
    this.version = { tag: event.tag, cursor: this.cursor };
    return [...Object.keys(event.flags), ...Object.keys(event.groups)];
  }

  get entries(): (Entry | null)[] {
    return [...this.flags.values(), ...Object.values(this.event?.stage ?? {})];
  }
}

export class FlagStore {
  /** Undefined until a node or the cache file has supplied flags. */
  facts: Facts | undefined;
  /** The flags in which the program has newer writes than its node. */
  kept: string[] = [];
  /** Whether the program has taken flags from its standby, and its own stream has not caught up since. */
  isAhead = false;
  #node = new NodeState();
  #standby = new NodeState();
  /** The node's own map, once that has all of the program's writes. */
  #flags = new Map<string, Entry>();
  #stage = new Map<string, Entry | null>();
  /** By id. It has at least those that the flags of both nodes, the program's and the stage use. */
  #shared = new Map<string, SharedRule>();

  get(name: string): Entry | undefined {
    const staged = this.#stage.get(name);
    return staged === undefined ? this.#flags.get(name) : (staged ?? undefined);
  }

  /** Returns the shared rules that these entries or rules use, directly or through others, by id. */
  rulesUsedBy(users: Iterable<{ uses?: string[] } | null>, found = new Map<string, SharedRule>()): typeof found {
    for (const user of users) {
      for (const id of user?.uses ?? []) {
        const rule = this.#shared.get(id);
        if (!rule || found.has(id)) continue;
        found.set(id, rule);
        this.rulesUsedBy([rule], found);
      }
    }
    return found;
  }

  restore({ flags, shared, ...facts }: Saved): void {
    this.#flags = new Map(flags);
    this.#shared = new Map(shared);
    this.facts = facts;
  }

  saved(): Saved | undefined {
    if (!this.facts?.isWritten) return undefined;
    return { ...this.facts, flags: [...this.#flags], shared: [...this.rulesUsedBy(this.#flags.values())] };
  }

  /** Returns a flag as `saved` has it. */
  outsideRollout(name: string): Entry | undefined {
    return this.#flags.get(name);
  }

  /** The newest state of the program's own node, whether or not the program has taken it. */
  get nodeVersion(): Version | undefined {
    return this.#node.version;
  }

  get standbyVersion(): Version | undefined {
    return this.#standby.version;
  }

  /** Returns whether a state has writes that the program does not have. */
  lacks(version: Version): boolean {
    return this.facts !== undefined && this.facts.tag !== version.tag && !hasAllWrites(this.facts, version);
  }

  /** @param presented is what the program had when it made the request. */
  beginStream(presented = this.facts): void {
    this.#node = new NodeState();
    this.isAhead = presented !== this.facts;
  }

  beginStandby(): void {
    this.#standby = new NodeState();
  }

  receiveFromStandby(event: FlagsEvent): void {
    this.#standby.apply(event);
    this.#takeRules(Object.entries(event.shared));
  }

  /** Takes the standby's flags if they are newer in every way. Returns the names of those that have changed. */
  takeFromStandby(): string[] | undefined {
    const { facts } = this;
    const { event, flags, version } = this.#standby;
    if (!facts || !event || !version || !this.lacks(version) || !hasAllWrites(version, facts)) return undefined;
    const before = { flags: this.#flags, stage: this.#stage, facts };
    // Later events edit the standby's groups in place.
    const copies = [...flags].map(
      ([name, entry]) => [name, entry.is_group ? structuredClone(entry) : entry] as const,
    );
    this.#takeAll(event, new Map(copies), version.cursor);
    this.isAhead = true;
    return this.#changedSince(before, differing(before.flags, this.#flags));
  }

  /** Applies an event of the current stream, and returns the names of the flags that have changed. */
  receive(event: FlagsEvent, nowMs: number): string[] {
    const node = this.#node;
    const { facts } = this;
    const before = { flags: this.#flags, stage: this.#stage, facts };
    const changedAtNode = node.apply(event);
    const isFollowing = before.flags === node.flags;
    const hasWaited = nowMs >= node.agreesSinceMs + CATCH_UP_TIME_MAX_MS;
    if (this.isAhead && facts) {
      // The node has compared its state with an older cursor.
      if (hasAllWrites({ tag: event.tag, cursor: node.cursor }, facts)) this.#takeAll(event, node.flags, node.cursor);
    } else if (!event.behind || !facts || isFollowing || hasWaited) {
      this.#takeAll(event, node.flags, node.cursor);
    } else {
      this.#takeNewWrites(event, event.behind, facts);
      const agrees = event.behind.cursor && !this.kept.length;
      node.agreesSinceMs = agrees ? Math.min(node.agreesSinceMs, nowMs) : Infinity;
    }
    this.#takeRules(Object.entries(event.shared));
    return this.#changedSince(before, isFollowing ? changedAtNode : differing(before.flags, this.#flags));
  }

  /** Adds the flags that a stage or new metadata has changed. */
  #changedSince(before: { stage: Map<string, unknown>; facts: Facts | undefined }, changed: string[]): string[] {
    const relabelled = isDeepStrictEqual(before.facts?.metadata, this.facts?.metadata) ? [] : this.#flags.keys();
    return [...new Set([...changed, ...differing(before.stage, this.#stage), ...relabelled])];
  }

  /** Adds rules, and drops those that have lost their last use. A known rule stays, since it may be compiled. */
  #takeRules(rules: [string, SharedRule][]): void {
    if (!rules.length) return;
    this.#shared = new Map([...rules, ...this.#shared]);
    const ours = [...this.#flags.values(), ...this.#stage.values()];
    this.#shared = this.rulesUsedBy([...this.#node.entries, ...this.#standby.entries, ...ours]);
  }

  #takeAll(event: FlagsEvent, flags: Map<string, Entry>, cursor: Cursor): void {
    const { tag, time, is_written: isWritten, metadata, overridden, stage } = event;
    this.isAhead = false;
    this.#flags = flags;
    this.#stage = new Map(Object.entries(stage));
    this.kept = [];
    const isOnBeneath = Object.fromEntries(overridden.map(([key, isOn]) => [idOf(key), isOn]));
    this.facts = { tag, time, isWritten, metadata, cursor, isOnBeneath };
  }

  #takeNewWrites(event: FlagsEvent, behind: Behind, facts: Facts): void {
    const theirs = this.#node.flags;
    const isKilled = (key: Path) => facts.isOnBeneath[idOf(key)] === false;
    const killed = behind.resumed.filter(isKilled);
    const writes = new Writes([...behind.written, ...behind.resumed.filter((key) => !isKilled(key))]);
    if (behind.cursor) {
      this.facts = {
        ...facts,
        time: Math.max(facts.time, event.time),
        cursor: changedCursor(this.#node.cursor, behind.cursor),
        isOnBeneath: this.#nextBeneath(event, behind, facts),
      };
    }

    const ours = this.#flags;
    this.#flags = new Map();
    for (const name of namesIn(ours, theirs)) {
      const chosen = choose(ours.get(name), theirs.get(name), writes);
      put(this.#flags, name, chosen && killed.reduce(switchedOff, chosen));
    }
    const kept = new Set(differing(this.#flags, theirs));
    this.kept = [...kept].filter((name) => !(this.#flags.get(name) ?? theirs.get(name))?.is_group).sort();

    if (behind.stage === "take") {
      this.#stage = new Map(Object.entries(event.stage).filter(([name]) => !kept.has(name)));
    } else if (behind.stage === "keep") {
      this.#stage = new Map(
        [...this.#stage].filter(([name]) => !isTouched(this.get(name) ?? ours.get(name), writes)),
      );
    } else {
      this.#stage = new Map();
    }
  }

  /** Beneath a new override of the node lies the program's own position, which may be newer than the node's. */
  #nextBeneath(event: FlagsEvent, behind: Behind, facts: Facts): Facts["isOnBeneath"] {
    const changed = new Set([...behind.written, ...behind.resumed].map(idOf));
    const next = Object.fromEntries(Object.entries(facts.isOnBeneath).filter(([id]) => !changed.has(id)));
    const begun = new Set(event.overridden.map(([key]) => idOf(key)).filter((id) => changed.has(id)));
    if (!begun.size) return next;
    for (const [key, position] of [...this.#flags.values()].flatMap((entry) => entry.switches)) {
      const id = idOf(key);
      if (begun.has(id)) next[id] = facts.isOnBeneath[id] ?? position !== offPosition([key, position]);
    }
    return next;
  }
}

function put(flags: Map<string, Entry>, name: string, entry: Entry | null | undefined): void {
  if (entry) flags.set(name, entry);
  else flags.delete(name);
}

function namesIn(one: Map<string, unknown>, other: Map<string, unknown>): Set<string> {
  return new Set([...one.keys(), ...other.keys()]);
}

function differing(one: Map<string, unknown>, other: Map<string, unknown>): string[] {
  return [...namesIn(one, other)].filter((name) => !isDeepStrictEqual(one.get(name), other.get(name)));
}

function changedCursor(cursor: Cursor, changes: Cursor): Cursor {
  return Object.fromEntries(Object.entries({ ...cursor, ...changes }).filter(([, field]) => field !== null));
}
