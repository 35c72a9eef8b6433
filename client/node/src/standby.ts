// A second stream from another node, so that a write reaches the program whatever happens to its own node.
// See onevalue/client/streams/standby.py, whose states and times these are.
import { addAbortSignal } from "node:stream";
import { setImmediate as nextTurn } from "node:timers/promises";
import { FITNESS_HEADER } from "./fitness";
import { between, type Request, within } from "./http";
import type { Nodes, Stream } from "./nodes";
import { type Announcement, clusterOf, cursorText, parseFlagsEvent, type Place } from "./protocol";
import type { FlagStore } from "./store";
import { shareHistory, type Version } from "./versions";

/** How long the program's own node has for a write that the standby has. That usually spares the comparison. */
export const HEAD_START_MS = 20;
export const OPENS_AFTER_MS = [250, 2000] as const;
export const OPENING_TIME_MAX_MS = 4000;
/** The first pause after an attempt, and the longest. */
export const RETRY_MS = [500, 30_000] as const;
export const SILENT_HEARTBEATS = [1.4, 1.8] as const;
export const HEARTBEAT_MS = 5000;
export const HEARTBEAT_MIN_MS = 500; // so that no server can make the program spin

/** The standby's stream. */
interface Open {
  stream: Stream;
  /** How long it may have no data before it counts as silent. */
  silenceMs: number;
  /** Whether its node has shown the program's history. Two clusters may both lack a name. */
  isRelated: boolean;
  /** Whether its node has said so since the last attempt to replace it. */
  isUnfit: boolean;
  /** Undefined unless it has shown writes that the program's own node may still deliver. */
  headStart?: NodeJS.Timeout | undefined;
}

/** After a pause, the next attempt begins no earlier than `dueMs`, and only if a stream is needed. */
type Attempt = { state: "opening" } | { state: "pause"; dueMs: number };

/**
 * Keeps a stream from a node other than the program's own. It gives one up only once it has the next.
 *
 * A stream is needed while there is none, or while it is silent, unfit, or from the program's own node.
 *
 *     pause ── a stream is needed ──> opening ── success, failure or timeout ──> pause
 */
export class Standby {
  /** The next candidate first. */
  #urls: string[];
  /** Undefined while the program has no stream of its own. */
  #ownUrl: string | undefined;
  /** The data of the last `place` event of the program's own node. */
  #place: string | undefined;
  #open: Open | undefined;
  #attempt: Attempt = { state: "pause", dueMs: 0 };
  /** The longest length of the last pause; 0 once a stream has lasted. */
  #retryMs = 0;
  #timer: NodeJS.Timeout | undefined;
  #onEvent = (): void => undefined;

  /**
   * @param headers say which flags the program wants, and in which form.
   * @param onNews is called when the program should take what the standby's node has.
   */
  constructor(
    private readonly nodes: Nodes,
    private readonly store: FlagStore,
    private readonly headers: Record<string, string>,
    private readonly onNews: () => void,
    private readonly signal: AbortSignal,
  ) {
    const urls = [...new Set(nodes.settings.urls)];
    const first = Math.floor(Math.random() * urls.length);
    this.#urls = [...urls.slice(first), ...urls.slice(0, first)];
  }

  /** That of the node's newest state; undefined unless that is known to be of the program's cluster. */
  get version(): Version | undefined {
    const { facts, standbyVersion: version } = this.store;
    const names = [facts, version].map((each) => clusterOf(each?.cursor).name);
    const isForeign = names.every(Boolean) && names[0] !== names[1];
    return this.#open?.isRelated && !isForeign ? version : undefined;
  }

  /** Records where the program's own stream is. Without one, no new standby is opened. */
  accompany(ownUrl: string | undefined): void {
    this.#ownUrl = ownUrl;
    if (ownUrl && !this.#isElsewhere() && this.#attempt.state === "pause") this.#pause(between(...OPENS_AFTER_MS));
    this.#schedule();
  }

  /** The node picks the stage of a rollout by the program's place, so a standby with another place must go. */
  notePlace(place: Place): void {
    const text = JSON.stringify(place);
    if (text !== this.#place) this.#close();
    this.#place = text;
    this.#schedule();
  }

  /** Waits until that time, as long as the standby gives the program every write. */
  async coverUntil(endMs: number): Promise<void> {
    while (!this.signal.aborted) {
      const worksUntilMs = this.#worksUntilMs();
      if (worksUntilMs === undefined) return;
      const leftMs = Math.min(endMs, worksUntilMs) - performance.now();
      if (leftMs <= 0) return;
      await new Promise<void>((resolve) => {
        const timer = setTimeout(resolve, leftMs).unref();
        this.#onEvent = () => {
          clearTimeout(timer);
          resolve();
        };
      });
    }
  }

  /** Until when the program can rely on the standby alone, unless more data arrives; undefined if it cannot. */
  #worksUntilMs(): number | undefined {
    const open = this.#open;
    const { version } = this;
    if (!open || open.isUnfit || !version) return undefined;
    if (!open.headStart && this.store.lacks(version)) return undefined; // only that node can merge the two states
    return silentMs(open);
  }

  #isElsewhere(): boolean {
    return this.#open !== undefined && this.#open.stream.url !== this.#ownUrl;
  }

  #isUseful(): boolean {
    return this.#isElsewhere() && !this.#open?.isUnfit;
  }

  #responds(): boolean {
    return this.#open !== undefined && performance.now() < silentMs(this.#open);
  }

  #pause(ms: number): void {
    this.#attempt = { state: "pause", dueMs: performance.now() + ms };
  }

  /** Returns how long it is until the next attempt; undefined if none is planned. */
  #leftMs(): number | undefined {
    const attempt = this.#attempt;
    if (attempt.state === "opening" || !this.#ownUrl || !this.#place || this.#urls.length < 2) return undefined;
    const dueMs = this.#open && this.#isUseful() ? Math.max(attempt.dueMs, silentMs(this.#open)) : attempt.dueMs;
    return dueMs - performance.now();
  }

  #schedule(): void {
    clearTimeout(this.#timer);
    const leftMs = this.#leftMs();
    if (leftMs === undefined || this.signal.aborted) return;
    this.#timer = setTimeout(() => void this.#attemptIfDue(), Math.max(1, leftMs)).unref();
  }

  async #attemptIfDue(): Promise<void> {
    await nextTurn(undefined, { ref: false }); // after a stall, timers run before the program reads pending data
    const leftMs = this.#leftMs();
    if (leftMs !== undefined && leftMs <= 0) await this.#tryNextNode();
    this.#schedule();
  }

  async #tryNextNode(): Promise<void> {
    const url = this.#urls.find((each) => each !== this.#ownUrl) as string;
    const place = this.#place ?? "";
    const request = this.#request(place);
    this.#urls = [...this.#urls.filter((each) => each !== url), url];
    this.#attempt = { state: "opening" };
    const opened = await within(OPENING_TIME_MAX_MS, this.signal, (signal) => this.nodes.open(url, request, signal));
    const [firstMs, longestMs] = RETRY_MS;
    this.#retryMs = Math.min(Math.max(2 * this.#retryMs, firstMs), longestMs);
    this.#pause(between(this.#retryMs / 2, this.#retryMs));
    const hasRecovered = this.#isUseful() && this.#responds();
    if (this.#open) this.#open.isUnfit = false; // until its node repeats that
    if (hasRecovered || place !== this.#place) opened?.response.destroy();
    else if (opened) this.#adopt(opened);
  }

  /** A node without a majority will do, unless it would only replace another. It may be the last survivor. */
  #request(place: string): Request {
    const isReplacingUnfit = this.#isElsewhere() && this.#responds() && !this.#isUseful();
    const headers = {
      ...this.headers,
      "OneValue-Standby": encodeURIComponent(place),
      "OneValue-Fast-Heartbeats": "true",
      [FITNESS_HEADER]: isReplacingUnfit ? "required" : "true",
    };
    const presented = this.store.facts;
    return { path: "/v1/flags", body: cursorText(presented?.cursor ?? {}), headers, presented };
  }

  #adopt(stream: Stream): void {
    this.#close();
    this.store.beginStandby(stream.presented);
    const silenceMs = between(...SILENT_HEARTBEATS) * HEARTBEAT_MS;
    this.#open = { stream, silenceMs, isRelated: false, isUnfit: false };
    void this.#read(this.#open);
  }

  #close(): void {
    clearTimeout(this.#open?.headStart);
    this.#open?.stream.response.destroy();
    this.#open = undefined;
    this.store.beginStandby(undefined);
    this.#onEvent();
  }

  async #read(open: Open): Promise<void> {
    const { stream } = open;
    try {
      addAbortSignal(this.signal, stream.response);
      if (!stream.response.destroyed) stream.response.setTimeout(0); // a silent stream stays until it is replaced
      for await (const [kind, data] of stream.events()) {
        if (open !== this.#open) return;
        this.#handle(open, kind, data);
        this.#onEvent();
        const hasLasted = this.#attempt.state === "pause" && performance.now() > this.#attempt.dueMs;
        if (hasLasted && this.#isUseful()) this.#retryMs = 0;
        this.#schedule();
      }
    } catch {
      // The program's own stream reports the failures that matter.
    }
    if (open !== this.#open) return;
    this.#close();
    if (this.#attempt.state === "pause") {
      this.#pause(Math.max(this.#attempt.dueMs - performance.now(), between(...OPENS_AFTER_MS)));
    }
    this.#schedule();
  }

  #handle(open: Open, kind: string, data: string): void {
    if (kind === "unfit") open.isUnfit = true;
    if (kind === "cursors") {
      const announcement = JSON.parse(data) as Announcement;
      const { fast_heartbeat_s: intervalS } = announcement;
      const intervalMs = typeof intervalS === "number" ? Math.max(1000 * intervalS, HEARTBEAT_MIN_MS) : HEARTBEAT_MS;
      open.silenceMs = between(...SILENT_HEARTBEATS) * intervalMs;
      this.store.announceStandby(announcement);
    }
    if (kind !== "flags") return;
    this.store.receiveFromStandby(parseFlagsEvent(data));
    const { facts, standbyVersion: version } = this.store;
    if (facts?.isWritten && version) open.isRelated ||= shareHistory(version, facts);
    if (!open.headStart) this.#beginHeadStart(open);
  }

  /** If the program's own node delivers these writes in time, a later state gets a head start too. */
  #beginHeadStart(open: Open): void {
    const { version } = this;
    if (!version || this.signal.aborted) return;
    if (!this.#ownUrl || !this.store.lacks(version)) {
      this.onNews();
      return;
    }
    open.headStart = setTimeout(() => {
      open.headStart = undefined;
      if (this.store.lacks(version)) this.onNews();
      else this.#beginHeadStart(open);
      this.#onEvent();
    }, HEAD_START_MS).unref();
  }
}

/** Returns when a stream counts as silent, unless more data arrives. */
function silentMs({ stream, silenceMs }: Open): number {
  return stream.receivedMs + silenceMs;
}
