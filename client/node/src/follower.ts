// Keep a store up to date: from the cache file at first, and then from one stream after another.
import { randomUUID } from "node:crypto";
import { hostname } from "node:os";
import { addAbortSignal } from "node:stream";
import { CacheFile } from "./cache";
import { CatchUp, type Reconnections } from "./catching_up";
import { WITHOUT_DEFAULT_FILE } from "./default_directory";
import { openStream } from "./failover";
import { pause, type Request } from "./http";
import { firstFew, reasonOf, Trouble, warn } from "./log";
import { Mover } from "./moves";
import { Nodes, type Stream } from "./nodes";
import type { Settings } from "./options";
import { UrlOrder } from "./order";
import { moveDelayMs } from "./pacing";
import {
  type Announcement,
  clusterOf,
  cursorText,
  type FlagsEvent,
  parseFlagsEvent,
  type Place,
  wellFormed,
} from "./protocol";
import { Receipts } from "./receipts";
import type { Recorder } from "./recorder";
import { KillChanges, RememberedKills } from "./remembered_kills";
import { Reports } from "./reports";
import { Standby } from "./standby";
import type { FlagStore, Saved } from "./store";

const START_TIME_MAX_MS = 5000;
export const CACHED_START_TIME_MAX_MS = 3000;
export const LOAD_TIME_MAX_MS = 1000; // how long the first request waits for the default file
export const SILENCE_MAX_MS = 12_000; // heartbeats come every 5 s
const RETRY_MIN_MS = 250;
const RETRY_MAX_MS = 2000;
export const CACHE_CURRENT_FOR_MS = 600_000; // only the kills of an older file count at a node that lacks its writes

export interface Listener {
  onChange(names: string[]): void;
  onOutage(message: string): void;
  onRecovery(): void;
}

const missingHome = new Trouble(); // once for all providers

function warnOfMissingHome(): void {
  missingHome.report(`cannot write a cache file: this user has no home directory. ${WITHOUT_DEFAULT_FILE}`);
}

function headersOf(about: Record<string, string>): Record<string, string> {
  const headers: Record<string, string> = { Accept: "text/event-stream" };
  for (const [name, text] of Object.entries(about))
    headers[`OneValue-${name}`] = encodeURIComponent(wellFormed(text));
  return headers;
}

export class Follower {
  /** Why no node is followed; empty while one is. */
  outage = "";
  /** Those of the default directory's file, until a node has sent a written state. */
  kills: RememberedKills | undefined;
  /** Resolves once the cache file has been read, or has taken too long. */
  loaded: Promise<unknown> = Promise.resolve();
  readonly #stopped = new AbortController();
  readonly #reconnections: Reconnections = { earliestMs: 0 };
  readonly #processId = randomUUID();
  readonly #nodes: Nodes;
  readonly #standby: Standby;
  readonly #cache: CacheFile | undefined;
  /** Undefined unless the cache file is in the default directory. */
  readonly #killChanges: KillChanges | undefined;
  readonly #troubles = { outage: new Trouble(), kept: new Trouble(), cache: new Trouble() };
  /** The age of the cache file at the start, until the program takes anything from a node. */
  #cacheAgeMs: number | undefined;
  #place: Place | undefined;
  /** Those of the last stream that had flags. */
  #reports: Reports | undefined;
  #isCurrent = false;
  #retryMs = RETRY_MIN_MS;
  #endStart = (): void => undefined;

  constructor(
    private readonly settings: Settings,
    private readonly store: FlagStore,
    private readonly recorder: Recorder | undefined,
    private readonly listener: Listener,
  ) {
    this.#nodes = new Nodes(settings);
    const onNews = () => this.#takeFromStandby();
    this.#standby = new Standby(this.#nodes, store, headersOf(this.#wanted()), onNews, this.#stopped.signal);
    if (settings.cacheDir) this.#cache = new CacheFile(settings, () => store.saved());
    else if (settings.isDefaultCache) warnOfMissingHome();
    if (this.#cache && settings.isDefaultCache) this.#killChanges = new KillChanges(store);
  }

  /** Returns once a node has sent flags, all have failed, or the time is up. It never throws. */
  async start(): Promise<void> {
    const startedMs = performance.now();
    const loading = this.#load();
    const diskDeadline = pause(START_TIME_MAX_MS, this.#stopped.signal); // a home may be on a share that hangs
    this.loaded = Promise.race([loading, diskDeadline]);
    if (this.settings.isDefaultCache) await this.#awaitDefaultFile(loading);
    const isRestored = !this.settings.isDefaultCache && (await loading) !== undefined;
    if (this.#isStopped()) return;
    this.#nodes.names.own = clusterOf(this.store.facts?.cursor).name;
    const waitMs = isRestored ? CACHED_START_TIME_MAX_MS : START_TIME_MAX_MS;
    const reason = `${this.settings.urls.join(", ")}: no response within ${waitMs / 1000} s`;
    const leftMs = this.settings.isDefaultCache ? startedMs + waitMs - performance.now() : waitMs;
    const timer = setTimeout(() => this.#reportOutage(reason), Math.max(1, leftMs)); // keeps the process alive
    await new Promise<void>((resolve) => {
      this.#endStart = resolve;
      void this.#run();
    });
    clearTimeout(timer);
    const saving = Promise.all([loading, this.#cache?.flush()]);
    await (this.settings.isDefaultCache ? Promise.race([saving, diskDeadline]) : saving);
  }

  /** The first request presents the file's cursor. A file that comes later counts only until a node has flags. */
  async #awaitDefaultFile(loading: Promise<Saved | undefined>): Promise<void> {
    const deadline = Promise.withResolvers<undefined>();
    const timer = setTimeout(() => deadline.resolve(undefined), LOAD_TIME_MAX_MS);
    const saved = await Promise.race([loading, deadline.promise]);
    clearTimeout(timer);
    if (saved && !this.store.facts?.isWritten) this.store.rememberKills(saved);
  }

  async #load(): Promise<Saved | undefined> {
    const cached = await this.#cache?.load();
    if (!cached || this.#isStopped()) return undefined;
    if (this.settings.isDefaultCache) {
      if (!this.store.facts?.isWritten) this.kills = new RememberedKills(cached.saved);
    } else if (!this.store.facts) {
      this.store.restore(cached.saved);
      if (cached.ageMs > CACHE_CURRENT_FOR_MS) this.store.rememberKills(cached.saved);
      this.#cacheAgeMs = cached.ageMs;
    }
    return cached.saved;
  }

  async stop(): Promise<void> {
    const lastReport = this.#reports?.sendLast(); // first, while there is a stream
    this.#stopped.abort();
    this.#endStart();
    await Promise.all([lastReport, this.#cache?.flush()]);
  }

  #isStopped(): boolean {
    return this.#stopped.signal.aborted;
  }

  async #run(): Promise<void> {
    const { signal } = this.#stopped;
    const order = new UrlOrder(this.settings.urls);
    const broken = new Map<string, string>(); // why each URL's stream ended before it had flags
    let successor: Stream | undefined;
    while (!this.#isStopped()) {
      let turnMs = 0;
      try {
        const stream = successor ?? (await openStream(this.#nodes, order.urls, this.#request(), signal));
        const ended = new AbortController();
        const mover = new Mover(this.#nodes, stream, () => this.#request(), ended.signal, signal);
        const failure = await Promise.race([this.#follow(stream, mover, ended.signal), mover.moved]);
        ended.abort();
        this.#standby.accompany(undefined);
        successor = await mover.finish();
        order.noteLoss(stream.url, !failure);
        const isRepeated = broken.has(stream.url);
        if (failure) broken.set(stream.url, `${stream.url}: ${failure}`);
        else broken.clear();
        if (failure && isRepeated) this.#reportOutage([...broken.values()].join("; "));
        if (successor) continue;
        turnMs = performance.now() + moveDelayMs(mover.receipts?.programCount);
      } catch (error) {
        await this.loaded; // the message says whether there is a cache file
        this.#reportOutage(reasonOf(error));
      }
      await pause((this.#retryMs * (1 + Math.random())) / 2, signal);
      await this.#standby.coverUntil(turnMs);
      this.#retryMs = Math.min(2 * this.#retryMs, RETRY_MAX_MS);
    }
    successor?.response.destroy();
  }

  /** Which flags the program wants, and in which form. */
  #wanted(): Record<string, string> {
    // Without Shared-Rules, a node of 0.15 copies each segment into its flags, and drops those that are then too large.
    return { Select: this.settings.select, Deflate: "1", "Shared-Rules": "1" };
  }

  #request(): Request {
    const { facts, presented, hasOutdatedFile } = this.store;
    const about: Record<string, string> = {
      ...this.#wanted(),
      Program: this.settings.name,
      "Entry-Point": this.settings.entryPoint,
      Process: this.#processId,
      Hostname: hostname(),
      Pid: String(process.pid),
      Place: "new",
    };
    if (this.#place) {
      about.Host = this.#place.member;
      about.Place = this.#place.is_remote ? "remote" : "local";
    }
    if (this.recorder) about.Usage = "reports";
    if (facts) about.Held = facts.tag;
    if (hasOutdatedFile) {
      about.Cache = "outdated";
      about["Keeps-Kills"] = "1";
    } else if (this.#cacheAgeMs !== undefined) {
      about.Cache = "current";
    }
    return { path: "/v1/flags", body: cursorText(presented?.cursor ?? {}), headers: headersOf(about), presented };
  }

  /**
   * Reads a stream to its end, but takes nothing once it has moved. Returns why it had no flags, or an empty string if
   * it had some.
   */
  async #follow(stream: Stream, mover: Mover, ended: AbortSignal): Promise<string> {
    const { url, address, response } = stream;
    let hasFlags = false;
    let failure = "the response has no flags";
    const catchUp = new CatchUp(this.store, mover, ended, this.#reconnections);
    this.store.beginStream(stream.presented);
    try {
      addAbortSignal(this.#stopped.signal, response);
      if (!response.destroyed) response.setTimeout(SILENCE_MAX_MS);
      for await (const [kind, data] of stream.events()) {
        if (mover.hasMoved) continue;
        if (kind === "cursors") this.store.announce(JSON.parse(data) as Announcement);
        if (kind === "unfit") mover.noteUnfit(data);
        if (kind === "receipts") mover.receipts = new Receipts(this.settings, url, address, data, ended);
        if (kind === "place") this.#standby.notePlace((this.#place = JSON.parse(data) as Place));
        if (kind === "probe") mover.receipts?.repeat();
        if (kind === "flags") {
          this.#receive(parseFlagsEvent(data), url, mover.receipts);
          if (!hasFlags) this.#startReports(stream, ended);
          if (!hasFlags) this.#standby.accompany(url);
          hasFlags = true;
        }
        catchUp.review();
        if (hasFlags && this.#isCurrent) this.#cache?.markCurrent();
      }
    } catch (error) {
      failure = reasonOf(error);
    }
    response.destroy();
    return hasFlags ? "" : failure;
  }

  #startReports({ url, address }: Stream, signal: AbortSignal): void {
    if (!this.recorder) return;
    this.#reports = new Reports(this.settings, url, this.#processId, this.recorder, signal, address);
  }

  #receive(event: FlagsEvent, url: string, receipts: Receipts | undefined): void {
    const { store } = this;
    let changed = store.receive(event, performance.now());
    if (this.kills && store.facts?.isWritten) {
      changed = [...new Set([...changed, ...this.kills.names])];
      this.kills = undefined;
    }
    const kept = firstFew(store.kept.map((name) => `.${name}`));
    const keepsLostWrites = kept !== "" && !store.isAhead && event.behind?.reaches_all === true;
    this.#isCurrent = !store.isIgnoring && !keepsLostWrites;
    this.#retryMs = RETRY_MIN_MS;
    const affectsCache = this.#announce(changed);
    if (store.isIgnoring && store.facts) {
      receipts?.confirm(store.facts.tag, "");
    } else {
      if (!store.cannotMerge) receipts?.confirm(event.tag, kept);
      this.#cacheAgeMs = undefined;
      this.#keepCluster();
      if (affectsCache) this.#cache?.saveSoon();
    }

    const trouble = kept && `the node lacks newer writes; keeping ${kept}. If they are lost, write these keys again`;
    if (!store.isAhead) this.#troubles.kept.report(trouble); // until then, the node has time to catch up
    if (this.outage) {
      this.outage = "";
      this.#troubles.outage.report("");
      warn(`receiving flags from ${url}`);
      this.listener.onRecovery();
    }
    this.#endStart();
  }

  #takeFromStandby(): void {
    const mayTake = this.#standby.version !== undefined && this.#cacheAgeMs === undefined;
    const changed = mayTake ? this.store.takeFromStandby() : undefined;
    if (changed && this.#announce(changed)) this.#cache?.saveSoon();
  }

  /** Returns whether the cache file must be written again. */
  #announce(changed: string[]): boolean {
    const affectsCache = this.#killChanges?.note(changed) ?? true;
    if (changed.length) this.listener.onChange(changed);
    return affectsCache;
  }

  /** Stays with the cluster of the program's flags. Those of a cache file count once it runs on them. */
  #keepCluster(): void {
    const { facts } = this.store;
    if (facts?.isWritten) this.#nodes.names.keep(clusterOf(facts.cursor).name);
  }

  #reportOutage(reason: string): void {
    if (this.#isStopped()) return;
    this.#keepCluster();
    if (!this.store.facts?.isWritten) this.#troubles.cache.report(this.#cache?.whyIgnored ?? "");
    const isNew = !this.outage;
    this.outage = `using ${this.#fallback()}, because no node sends flags: ${reason}`;
    this.#troubles.outage.report(this.outage);
    if (isNew) this.listener.onOutage(this.outage);
    this.#endStart();
  }

  #fallback(): string {
    if (this.#cache && this.#cacheAgeMs !== undefined) {
      return `the cache file ${this.#cache.path} (${Math.round(this.#cacheAgeMs / 1000)} s old at the start)`;
    }
    if (this.store.facts) return "the last flags";
    const exception = this.#cache && this.kills ? `, except for the flags that are off in ${this.#cache.path}` : "";
    return `the program's defaults${exception}`;
  }
}
