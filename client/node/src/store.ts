// The flags that a program reads, across successive streams and without I/O.
import { isDeepStrictEqual } from "node:util";
import type { FlagMetadata } from "@openfeature/server-sdk";
import { choose, isTouched, offPosition, switchedOff } from "./kept";
import { applyEdit, idOf, Writes } from "./paths";
import type { Behind, Cursor, Entry, FlagsEvent, Path, SharedRule } from "./protocol";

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
  agreesSinceMs = Infinity;

  /** Returns the names that the event changes. */
  apply(event: FlagsEvent): string[] {
    for (const [name, entry] of Object.entries(event.flags)) put(this.flags, name, entry);
    for (const [name, edits] of Object.entries(event.groups)) {
      for (const edit of edits) applyEdit(this.flags.get(name)?.definition.variants.value, edit);
    }
    this.cursor = changedCursor(this.cursor, event.cursor);
    return [...Object.keys(event.flags), ...Object.keys(event.groups)];
  }
}

export class FlagStore {
  /** Undefined until a node or the cache file has supplied flags. */
  facts: Facts | undefined;
  /** The flags in which the program has newer writes than its node. */
  kept: string[] = [];
  #node = new NodeState();
  /** The node's own map, once that has all of the program's writes. */
  #flags = new Map<string, Entry>();
  #stage = new Map<string, Entry | null>();
  /** By id. It has at least those that the node's flags, the program's and the stage use. */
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

  beginStream(): void {
    this.#node = new NodeState();
  }

  /** Applies an event of the current stream, and returns the names of the flags that have changed. */
  receive(event: FlagsEvent, nowMs: number): string[] {
    const node = this.#node;
    const { facts } = this;
    const flagsBefore = this.#flags;
    const stageBefore = this.#stage;
    const changedAtNode = node.apply(event);
    const isFollowing = flagsBefore === node.flags;
    const hasWaited = nowMs >= node.agreesSinceMs + CATCH_UP_TIME_MAX_MS;
    if (!event.behind || !facts || isFollowing || hasWaited) {
      this.#takeAll(event);
    } else {
      this.#takeNewWrites(event, event.behind, facts);
      const agrees = event.behind.cursor && !this.kept.length;
      node.agreesSinceMs = agrees ? Math.min(node.agreesSinceMs, nowMs) : Infinity;
    }
    this.#takeRules(Object.entries(event.shared ?? {}));
    const changed = isFollowing ? changedAtNode : differing(flagsBefore, this.#flags);
    const relabelled = isDeepStrictEqual(facts?.metadata, this.facts?.metadata) ? [] : this.#flags.keys();
    return [...new Set([...changed, ...differing(stageBefore, this.#stage), ...relabelled])];
  }

  /** Adds rules, and drops those that have lost their last use. A known rule stays, since it may be compiled. */
  #takeRules(rules: [string, SharedRule][]): void {
    if (!rules.length) return;
    this.#shared = new Map([...rules, ...this.#shared]);
    this.#shared = this.rulesUsedBy([...this.#node.flags.values(), ...this.#flags.values(), ...this.#stage.values()]);
  }

  #takeAll({ tag, time, is_written: isWritten, metadata, overridden, stage }: FlagsEvent): void {
    this.#flags = this.#node.flags;
    this.#stage = new Map(Object.entries(stage));
    this.kept = [];
    const isOnBeneath = Object.fromEntries(overridden.map(([key, isOn]) => [idOf(key), isOn]));
    this.facts = { tag, time, isWritten, metadata, cursor: this.#node.cursor, isOnBeneath };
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
