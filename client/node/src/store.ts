// The flags that a program reads, across successive streams and without I/O.
// See onevalue/client/streams/event_stream.py, whose rules these are.
import { isDeepStrictEqual } from "node:util";
import type { FlagMetadata } from "@openfeature/server-sdk";
import { choose, isTouched } from "./kept";
import { NodeState } from "./node_state";
import { idOf } from "./paths";
import {
  type Announcement,
  type Cursor,
  type Entry,
  FILE_CLUSTER,
  type FlagsEvent,
  type SharedRule,
  clusterOf,
} from "./protocol";
import { hasLaterWrite, limitedBy, withinKeptParents, withoutRevivals } from "./revivals";
import { StandingKills, switchedOff } from "./switches";
import { type Changes, changesOf, type Update, updateFrom, updateIn } from "./updates";
import { hasAllWrites, type Version } from "./versions";

/**
 * How long a program remembers writes that its node lacks, once their flags agree. Agreement alone proves too little:
 * a switch went off, on and off again, and the node may yet receive the second write without the third.
 */
export const CATCH_UP_TIME_MAX_MS = 600_000;

/** What describes the program's flags, apart from themselves. */
export interface Facts {
  tag: string;
  time: number;
  isWritten: boolean;
  cursor: Cursor;
  metadata: FlagMetadata;
  /** Whether each overridden switch is on when its override ends, by the id of its key. */
  isOnBeneath: Record<string, boolean>;
  /** Whether the rollout's stage comes from an older write, and so must give a flag to nobody. */
  isStageOlder?: boolean | undefined;
}

/** The content of the cache file. It has no rollout's values, because they may be what crashed the last process. */
export interface Saved extends Facts {
  flags: [string, Entry][];
  /** The rules that those flags use, by id. Files of 0.14 and earlier have none. */
  shared?: [string, SharedRule][];
}

type Stage = Map<string, Entry | null>;

export class FlagStore {
  /** Undefined until a node or the cache file has supplied flags. */
  facts: Facts | undefined;
  /** The flags in which the program has newer writes than its node. */
  kept: string[] = [];
  /** Whether the program has writes of which its node knows nothing, such as its standby's. */
  isAhead = false;
  /** Whether the program is ahead, and needs a new stream to take the state of its node. */
  cannotMerge = false;
  /** Whether the program takes nothing from the state of its node. */
  isIgnoring = false;
  /** The content of a cache file of which only the kills count, until a node has sent a written state. */
  #outdated: Saved | undefined;
  #node = new NodeState();
  #standby = new NodeState();
  /** The node's own map, once that has all of the program's writes. */
  #flags = new Map<string, Entry>();
  #stage: Stage = new Map();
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

  restore({ flags, shared = [], ...facts }: Saved): void {
    this.#flags = new Map(flags);
    this.#shared = new Map([...shared, ...this.#shared]);
    this.facts = facts;
  }

  /** Keeps the kills of a file that may be old, if the first node with a written state lacks some of its writes. */
  rememberKills(saved: Saved): void {
    this.#outdated = saved;
  }

  get hasOutdatedFile(): boolean {
    return this.#outdated !== undefined;
  }

  /** What the program presents to a node. */
  get presented(): Facts | undefined {
    return this.#outdated ?? this.facts;
  }

  saved(): Saved | undefined {
    if (!this.facts?.isWritten || clusterOf(this.facts.cursor).name === FILE_CLUSTER) return undefined;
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
    return this.facts !== undefined && !hasAllWrites(this.facts, version);
  }

  /** @param presented is what the program had when it made the request. */
  beginStream(presented: Facts | undefined): void {
    this.#node = new NodeState(presented, this.presented);
    this.isAhead = presented !== this.presented;
    this.cannotMerge = false;
  }

  announce(announcement: Announcement): void {
    this.#node.announce(announcement);
  }

  beginStandby(presented: Facts | undefined): void {
    this.#standby = new NodeState(presented, this.facts);
  }

  announceStandby(announcement: Announcement): void {
    this.#standby.announce(announcement);
  }

  receiveFromStandby(event: FlagsEvent): void {
    this.#standby.apply(event);
    this.#takeRules(Object.entries(event.shared));
  }

  /** Takes the standby's writes that the program lacks. Returns the names that have changed, if it has taken any. */
  takeFromStandby(): string[] | undefined {
    const standby = this.#standby;
    const { version } = standby;
    const { facts } = this;
    if (!facts || !version || this.#outdated) return undefined;
    if (!this.lacks(version)) {
      standby.noteTaken();
      return undefined;
    }
    const before = { flags: this.#flags, stage: this.#stage, facts };
    if (hasAllWrites(version, facts)) {
      this.#takeAll(standby, standby.copyOfFlags());
    } else {
      const update = updateFrom(facts, standby);
      if (!update) return undefined;
      this.#takeNewWrites(standby, update, facts);
    }
    this.#node.noteOtherState(standby);
    this.isAhead = true;
    return this.#changedSince(before, differing(before.flags, this.#flags));
  }

  /** Applies an event of the current stream, and returns the names of the flags that have changed. */
  receive(event: FlagsEvent, nowMs: number): string[] {
    const node = this.#node;
    const before = { flags: this.#flags, stage: this.#stage, facts: this.facts };
    const changedAtNode = node.apply(event);
    const outdated = this.#outdated;
    this.isIgnoring = false;
    this.cannotMerge = false;
    if (outdated && event.is_written) this.#replaceOutdated(outdated);
    else this.#takeFromNode(event, nowMs);
    this.#standby.noteOtherState(node);
    this.#takeRules(Object.entries(event.shared));
    const changed = before.flags === this.#flags ? [] : differing(before.flags, this.#flags);
    return this.#changedSince(before, before.flags === node.flags ? [...changedAtNode, ...changed] : changed);
  }

  #takeFromNode(event: FlagsEvent, nowMs: number): void {
    const node = this.#node;
    const { facts } = this;
    const isFollowing = this.#flags === node.flags;
    const hasWaited = node.agreesSinceMs !== undefined && nowMs >= node.agreesSinceMs + CATCH_UP_TIME_MAX_MS;
    if (facts?.isWritten && this.isAhead) {
      this.#takeWhileAhead({ tag: event.tag, cursor: node.cursor }, facts);
    } else if (!facts?.isWritten || !event.behind || isFollowing || hasWaited) {
      this.#takeAll(node, node.flags);
    } else {
      const update = updateIn(node);
      if (update) this.#takeNewWrites(node, update, facts);
      this.isIgnoring = !update;
      this.#noteKept();
      node.agreesSinceMs = update && !this.kept.length ? (node.agreesSinceMs ?? nowMs) : undefined;
    }
  }

  /** The node has compared its state with an older cursor. */
  #takeWhileAhead(version: Version, facts: Facts): void {
    const node = this.#node;
    if (hasAllWrites(version, facts)) {
      this.#takeAll(node, node.flags);
    } else if (this.lacks(version)) {
      const update = updateFrom(facts, node);
      this.cannotMerge = !update;
      if (!update) return;
      this.#takeNewWrites(node, update, facts);
      this.#noteKept();
    } else {
      node.noteTaken();
    }
  }

  /** Takes the node's flags, except for what they would turn on after a merge with the file. */
  #replaceOutdated(file: Saved): void {
    const node = this.#node;
    const update = updateIn(node);
    this.#outdated = undefined;
    if (!update) {
      this.#takeAll(node, node.flags);
      return;
    }
    this.restore({ ...file, metadata: node.event?.metadata ?? {} });
    this.#takeNewWrites(node, update, this.facts as Facts, { keepsOnlyKills: true });
    this.#noteKept();
  }

  /** Adds the flags that a stage or new metadata has changed. */
  #changedSince(before: { stage: Stage; facts: Facts | undefined }, changed: string[]): string[] {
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

  #takeAll(node: NodeState, flags: Map<string, Entry>): void {
    const { tag, time, is_written: isWritten, metadata, overridden, stage } = node.event as FlagsEvent;
    this.isAhead = false;
    this.#flags = flags;
    this.#stage = new Map(Object.entries(stage));
    this.kept = [];
    const isOnBeneath = Object.fromEntries(overridden.map(([key, isOn]) => [idOf(key), isOn]));
    this.facts = { tag, time, isWritten, metadata, cursor: node.cursor, isOnBeneath };
    node.noteTaken();
  }

  #takeNewWrites(node: NodeState, update: Update, facts: Facts, { keepsOnlyKills = false } = {}): void {
    const ours = this.#flags === this.#node.flags ? this.#node.copyOfFlags() : this.#flags;
    const changes = changesOf(update, node, { ...facts, flags: ours });
    this.facts = {
      ...facts,
      time: Math.max(facts.time, node.event?.time ?? 0),
      cursor: update.cursor,
      isOnBeneath: changes.isOnBeneath,
      isStageOlder: changes.isStageOlder ?? facts.isStageOlder,
    };
    this.#flags = mergedFlags(ours, node.flags, changes);
    if (keepsOnlyKills) this.#flags = withoutRevivals(this.#flags, node.copyOfFlags());

    if (update.stage === "take") {
      this.#stage = this.#stageOf(node);
    } else if (update.stage === "keep") {
      const untouched = [...this.#stage].filter(
        ([name]) => !isTouched(this.get(name) ?? ours.get(name), changes.all),
      );
      this.#stage = new Map(untouched);
    } else {
      this.#stage = new Map();
    }
    node.noteTaken();
  }

  /** A staged flag is compiled from the node's keys, so it applies only where the program has the same ones. */
  #stageOf(node: NodeState): Stage {
    const stage: Stage = new Map();
    for (const [name, entry] of Object.entries(node.event?.stage ?? {})) {
      if (!isDeepStrictEqual(this.#flags.get(name), node.flags.get(name))) continue;
      stage.set(name, this.facts?.isStageOlder ? (limitedBy(entry ?? undefined, this.get(name)) ?? null) : entry);
    }
    return stage;
  }

  #noteKept(): void {
    const theirs = this.#node.flags;
    const isGroup = (name: string) => (this.#flags.get(name) ?? theirs.get(name))?.is_group;
    this.kept = differing(this.#flags, theirs)
      .filter((name) => !isGroup(name))
      .sort();
  }
}

function mergedFlags(ours: Map<string, Entry>, theirs: Map<string, Entry>, changes: Changes): Map<string, Entry> {
  const merged = new Map<string, Entry>();
  const kills = new StandingKills(ours, changes.later);
  for (const name of namesIn(ours, theirs)) {
    const chosen = choose(ours.get(name), theirs.get(name), changes.all, kills);
    if (chosen) merged.set(name, changes.killed.reduce(switchedOff, chosen));
  }
  return withinKeptParents(withoutRevivals(ours, merged, hasLaterWrite(changes.all, changes.later)), theirs);
}

function namesIn(one: Map<string, unknown>, other: Map<string, unknown>): Set<string> {
  return new Set([...one.keys(), ...other.keys()]);
}

function differing(one: Map<string, unknown>, other: Map<string, unknown>): string[] {
  return [...namesIn(one, other)].filter((name) => !isDeepStrictEqual(one.get(name), other.get(name)));
}
