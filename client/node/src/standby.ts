// A second stream from another node, so that a write reaches the program whatever happens to its own node.
// See onevalue/client/streams/standby.py, whose times these are.
import { addAbortSignal } from "node:stream";
import { setImmediate as nextTurn } from "node:timers/promises";
import { FITNESS_HEADER } from "./fitness";
import { between, type Request, within } from "./http";
import type { Nodes, Stream } from "./nodes";
import { clusterOf, parseFlagsEvent, type Place } from "./protocol";
import type { FlagStore } from "./store";
import { shareHistory, type Version } from "./versions";

const HEAD_START_MS = 20;
const OPENS_AFTER_MS = [250, 2000] as const;
const OPENING_TIME_MAX_MS = 4000;
const RETRY_MIN_MS = 500;
const RETRY_MAX_MS = 30_000;
const SILENT_HEARTBEATS = [1.4, 1.8] as const;
const HEARTBEAT_MS = 5000;
const HEARTBEAT_MIN_MS = 500; // so that no server can make the program spin

/** Keeps a stream from a node other than the program's own. It gives one up only once it has the next. */
export class Standby {
  /** The next candidate first. */
  #urls: string[];
  #ownUrl: string | undefined;
  #place = "";
  #stream: Stream | undefined;
  /** Whether that node has shown the program's history. Two clusters may both lack a name. */
  #isRelated = false;
  #isUnfit = false;
  #isOpening = false;
  #silenceMs = Infinity;
  #attemptMs = Infinity;
  #retryMs = 0;
  #timer: NodeJS.Timeout | undefined;
  #hasNews = false;
  #onEvent = (): void => undefined;

  /**
   * @param headers say which flags the program wants, and in which form.
   * @param onNews is called when the program should look at `version`.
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

  get url(): string | undefined {
    return this.#stream?.url;
  }

  /** That of the node's newest state; undefined unless that is known to be of the program's cluster. */
  get version(): Version | undefined {
    const { facts, standbyVersion: version } = this.store;
    const names = [facts, version].map((each) => clusterOf(each?.cursor).name);
    const isForeign = names.every(Boolean) && names[0] !== names[1];
    return this.#isRelated && !isForeign ? version : undefined;
  }

  /** Records where the program's own stream is. Without one, no new standby is opened. */
  accompany(ownUrl: string | undefined): void {
    this.#ownUrl = ownUrl;
    if (ownUrl && this.#isUseless()) this.#attemptMs = performance.now() + between(...OPENS_AFTER_MS);
    this.#schedule();
  }

  /** The node picks the stage of a rollout by the program's place, so a standby with another place must go. */
  notePlace(place: Place): void {
    const text = JSON.stringify(place);
    if (text !== this.#place) this.#adopt(undefined);
    this.#place = text;
  }

  /** Waits until that time, as long as the standby gives the program every write. */
  async coverUntil(endMs: number): Promise<void> {
    while (!this.signal.aborted && !this.#isUnfit) {
      const { version } = this;
      const leftMs = Math.min(endMs, this.#silentMs()) - performance.now();
      if (leftMs <= 0 || !version || this.store.lacks(version)) return;
      await new Promise<void>((resolve) => {
        const timer = setTimeout(resolve, leftMs).unref();
        this.#onEvent = () => {
          clearTimeout(timer);
          resolve();
        };
      });
    }
  }

  #isUseless(): boolean {
    return this.url === undefined || this.url === this.#ownUrl || this.#isUnfit;
  }

  /** When the stream counts as silent. */
  #silentMs(): number {
    return (this.#stream?.receivedMs ?? -Infinity) + this.#silenceMs;
  }

  #dueMs(): number {
    if (!this.#ownUrl || !this.#place || this.#urls.length < 2 || this.#isOpening) return Infinity;
    return this.#isUseless() ? this.#attemptMs : Math.max(this.#attemptMs, this.#silentMs());
  }

  #schedule(): void {
    clearTimeout(this.#timer);
    const leftMs = this.#dueMs() - performance.now();
    if (leftMs === Infinity || this.signal.aborted) return;
    this.#timer = setTimeout(() => void this.#attemptIfDue(), Math.max(1, leftMs)).unref();
  }

  async #attemptIfDue(): Promise<void> {
    await nextTurn(undefined, { ref: false }); // after a stall, timers run before the program reads pending data
    if (performance.now() >= this.#dueMs()) await this.#attempt();
    this.#schedule();
  }

  async #attempt(): Promise<void> {
    const url = this.#urls.find((each) => each !== this.#ownUrl) as string;
    const place = this.#place;
    const request = this.#request();
    this.#urls = [...this.#urls.filter((each) => each !== url), url];
    this.#isOpening = true;
    const opened = await within(OPENING_TIME_MAX_MS, this.signal, (signal) => this.nodes.open(url, request, signal));
    this.#isOpening = false;
    this.#retryMs = Math.min(Math.max(2 * this.#retryMs, RETRY_MIN_MS), RETRY_MAX_MS);
    this.#attemptMs = performance.now() + between(this.#retryMs / 2, this.#retryMs);
    const hasRecovered = !this.#isUseless() && performance.now() < this.#silentMs();
    this.#isUnfit = false; // until its node repeats that
    if (hasRecovered || place !== this.#place) opened?.response.destroy();
    else if (opened) this.#adopt(opened);
  }

  /** A node without a majority will do, unless it would only replace another. It may be the last survivor. */
  #request(): Request {
    const isReplacingUnfit = this.#isUnfit && this.url !== this.#ownUrl && performance.now() < this.#silentMs();
    const headers = {
      ...this.headers,
      "OneValue-Standby": encodeURIComponent(this.#place),
      "OneValue-Fast-Heartbeats": "true",
      [FITNESS_HEADER]: isReplacingUnfit ? "required" : "true",
    };
    return { path: "/v1/flags", body: "{}", headers };
  }

  #adopt(stream: Stream | undefined): void {
    this.#stream?.response.destroy();
    this.#stream = stream;
    this.#isRelated = false;
    this.store.beginStandby();
    this.#onEvent();
    if (stream) void this.#read(stream);
  }

  async #read(stream: Stream): Promise<void> {
    this.#silenceMs = between(...SILENT_HEARTBEATS) * HEARTBEAT_MS;
    try {
      addAbortSignal(this.signal, stream.response);
      if (!stream.response.destroyed) stream.response.setTimeout(0); // a silent stream stays until it is replaced
      for await (const [kind, data] of stream.events()) {
        if (stream !== this.#stream) return;
        this.#handle(kind, data);
        this.#onEvent();
        if (performance.now() > this.#attemptMs && !this.#isUseless()) this.#retryMs = 0; // the stream has lasted
        this.#schedule();
      }
    } catch {
      // The program's own stream reports the failures that matter.
    }
    if (stream !== this.#stream) return;
    this.#adopt(undefined);
    this.#attemptMs = Math.max(this.#attemptMs, performance.now() + between(...OPENS_AFTER_MS));
    this.#schedule();
  }

  #handle(kind: string, data: string): void {
    if (kind === "unfit") this.#isUnfit = true;
    if (kind === "cursors") {
      const { fast_heartbeat_s: intervalS } = JSON.parse(data) as { fast_heartbeat_s?: unknown };
      const intervalMs = typeof intervalS === "number" ? Math.max(1000 * intervalS, HEARTBEAT_MIN_MS) : HEARTBEAT_MS;
      this.#silenceMs = between(...SILENT_HEARTBEATS) * intervalMs;
    }
    if (kind !== "flags") return;
    this.store.receiveFromStandby(parseFlagsEvent(data));
    const { facts, standbyVersion: version } = this.store;
    if (facts?.isWritten && version) this.#isRelated ||= shareHistory(version, facts);
    if (this.#hasNews || version?.tag === facts?.tag) return;
    if (this.#ownUrl) this.#reportAfterHeadStart();
    else this.onNews();
  }

  #reportAfterHeadStart(): void {
    this.#hasNews = true;
    setTimeout(() => {
      this.#hasNews = false;
      if (!this.signal.aborted) this.onNews();
    }, HEAD_START_MS).unref();
  }
}
