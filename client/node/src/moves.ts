// Avoid a node that is stale or silent, when a stream opens and while it runs (docs/internals/streams.md#moves).
import { setImmediate as nextTurn } from "node:timers/promises";
import { type Fitness, FITNESS_HEADER, isBlank, isReplaceableBy, parseFitness, shouldYieldReadsTo } from "./fitness";
import { pause, type Request, StatusError, within } from "./http";
import { warn } from "./log";
import { type Nodes, RESPONSE_TIME_MAX_MS, type Stream } from "./nodes";
import { clusterOf } from "./protocol";
import type { Receipts } from "./receipts";
import type { Facts } from "./store";

const FAST_HEARTBEATS_HEADER = "onevalue-fast-heartbeats";

/** The silence that starts a search, in fast heartbeats. The jitter spreads the moves of many programs. */
const SILENT_HEARTBEATS_MIN = 1.4;
const SILENT_HEARTBEATS_JITTER = 0.4;
const FAST_HEARTBEAT_MIN_S = 0.05; // so that no server can make the program spin
const FAST_HEARTBEAT_MAX_S = 5;

/** While a stream stays silent, the pause after each search doubles up to this time, plus the jitter. */
const SEARCH_PAUSE_MAX_MS = 3000;
const SEARCH_PAUSE_JITTER_MS = 2000;

/**
 * A node that resumes is busy with the queries that it has missed, so for a while the program expects its heartbeats
 * only at this interval. Quick searches would keep a small node overloaded.
 */
const RECOVERY_INTERVAL_MS = 1500;
const RECOVERY_TIME_MS = 10_000;

/** A query that fails has measured the node's distance. If that calls for this much more time, it is repeated. */
const FARTHER_RATIO = 1.5;

const QUERY_TIME_MAX_MS = 2000;
const OPENING_QUERY_TIME_MAX_MS = 1000; // shorter, because the program has no stream meanwhile
const BLANK_QUERY_TIME_MAX_MS = 4000; // longer, because a blank node would only give the program its defaults
const OPENING_QUERIES_MAX = 3;
const DELIVERY_TIME_MAX_MS = 4000; // how long the old stream goes unread, waiting for the flags of the new one

/** The fitness of the program's node. */
interface OwnFitness extends Fitness {
  isSilent?: boolean;
}

interface QueryTimes {
  ms: number;
  /** For a first round, since any URL may be silent. A node that misses it may only be busy, and then gets `ms`. */
  quickMs?: number | undefined;
}

/** Gives a node the time that its distance calls for, and at least `minMs`. */
async function quickQuery(nodes: Nodes, url: string, minMs: number, signal: AbortSignal) {
  const ms = Math.max(minMs, nodes.responseTimeMs(url));
  const answer = await nodes.query(url, ms, signal);
  const neededMs = nodes.responseTimeMs(url);
  if (answer || neededMs < FARTHER_RATIO * ms) return answer;
  return nodes.query(url, neededMs, signal);
}

/** Queries these nodes in turn, and yields the responses. */
async function* responsesOf(nodes: Nodes, urls: string[], { ms, quickMs }: QueryTimes, signal: AbortSignal) {
  const queue = [...urls];
  for (const [index, url] of queue.entries()) {
    const isQuick = quickMs !== undefined && index < urls.length - 1;
    const answer = await (isQuick ? quickQuery(nodes, url, quickMs, signal) : nodes.query(url, ms, signal));
    if (answer) yield { url, answer };
    else if (isQuick) queue.push(url);
  }
}

/**
 * Yields the nodes that a reader should prefer. Instead of a silent node, one without a majority is the last resort: it
 * may be the last survivor.
 */
async function* betterNodes(nodes: Nodes, urls: string[], ours: OwnFitness, times: QueryTimes, signal: AbortSignal) {
  const outnumbered = [];
  for await (const { url, answer } of responsesOf(nodes, urls, times, signal)) {
    // The program's name decides. It differs from its node's if most of the other URLs have been renamed.
    const named = { ...ours, cluster_name: nodes.names.own };
    const { fitness, address } = answer;
    if (shouldYieldReadsTo(named, fitness)) yield { url, address };
    else if (fitness.has_majority === false && isReplaceableBy(named, fitness)) outnumbered.push({ url, address });
  }
  if (ours.isSilent) yield* outnumbered;
}

/** With either value, the stream has `unfit` events and fast heartbeats. With "required", an unfit node declines. */
function withFitness(request: Request, value: "true" | "required"): Request {
  return {
    ...request,
    headers: { ...request.headers, [FITNESS_HEADER]: value, [FAST_HEARTBEATS_HEADER]: "fastest" },
  };
}

/** Opens a stream at `url`, or at a later one of `urls` if that is better. The earlier ones have had their turn. */
export async function openBest(
  nodes: Nodes,
  urls: string[],
  url: string,
  request: Request,
  signal: AbortSignal,
): Promise<Stream> {
  const asking = nodes.hasSeveralUrls ? withFitness(request, "true") : request;
  const alternatives = urls.slice(urls.lastIndexOf(url) + 1).slice(0, OPENING_QUERIES_MAX);
  if (!alternatives.length) return nodes.open(url, asking, signal);
  let fitness: Fitness;
  try {
    return await nodes.open(url, withFitness(request, "required"), signal);
  } catch (error) {
    if (!(error instanceof StatusError) || error.status !== 412) throw error;
    fitness = parseFitness(error.headers[FITNESS_HEADER]);
  }
  if (typeof fitness.cluster_name === "string") nodes.requireOwnCluster(url, fitness.cluster_name);
  const ms = isBlank(fitness) ? BLANK_QUERY_TIME_MAX_MS : OPENING_QUERY_TIME_MAX_MS;
  for await (const better of betterNodes(nodes, alternatives, fitness, { ms }, signal)) {
    const stream = await nodes
      .open(better.url, { ...asking, address: better.address }, signal)
      .catch(() => undefined);
    if (stream) return stream;
  }
  return nodes.open(url, asking, signal);
}

/** What a mover needs to know of its program, at the moment of a move. */
export interface Program {
  request(): Request;
  facts(): Facts | undefined;
}

/** Looks for the successor of one stream. */
export class Mover {
  /**
   * The reader must take no event while this is set, nor once the stream has moved. The new node compares its flags
   * with the cursor in the request, so it could undo flags that the program took after that.
   */
  handover: Promise<void> | undefined;
  /** Those of the old stream, once it has named its id. */
  receipts: Receipts | undefined;
  #onMove = (): void => undefined;
  /** Resolves when the stream has moved. The old stream then stays open until its node has confirmed the farewell. */
  readonly moved = new Promise<void>((resolve) => (this.#onMove = resolve));
  #searching: Promise<void> | undefined;
  #successor: Stream | undefined;
  #isWatching = false;

  /** @param ended is aborted when the old stream ends, or has moved. */
  constructor(
    private readonly nodes: Nodes,
    private readonly old: Stream,
    private readonly program: Program,
    private readonly ended: AbortSignal,
  ) {}

  get hasMoved(): boolean {
    return this.#successor !== undefined;
  }

  /** Takes an `unfit` event. Tries each other node once, unless the last search still runs. */
  noteUnfit(data: string): void {
    const fitness = parseFitness(data);
    const complaint = isBlank(fitness) ? "have its cluster's document" : "reach a majority of the nodes";
    void this.#searchOnce(() => this.#search(fitness, complaint, () => true));
  }

  /** Takes a `cursors` event. If it promises fast heartbeats, their absence starts a search. */
  noteAnnouncement(data: string): void {
    const { fast_heartbeat_s: intervalS } = JSON.parse(data) as { fast_heartbeat_s?: unknown };
    if (typeof intervalS !== "number" || intervalS > FAST_HEARTBEAT_MAX_S || this.#isWatching) return;
    this.#isWatching = true;
    void this.#watchForSilence(1000 * Math.max(intervalS, FAST_HEARTBEAT_MIN_S));
  }

  /** Returns any successor of a stream that has ended or moved. The caller must close it. */
  async finish(): Promise<Stream | undefined> {
    await this.#searching;
    return this.#successor;
  }

  #searchOnce(search: () => Promise<void>): Promise<void> {
    this.#searching ??= search().finally(() => {
      this.#searching = undefined;
    });
    return this.#searching;
  }

  async #watchForSilence(intervalMs: number): Promise<void> {
    const heartbeats = SILENT_HEARTBEATS_MIN + SILENT_HEARTBEATS_JITTER * Math.random();
    let silentSinceMs = this.old.receivedMs;
    let searchedMs = -Infinity;
    let recoveredMs = -Infinity;
    let pauseMs = 0; // after the last search, unless data has arrived since
    while (!this.ended.aborted && !this.hasMoved) {
      if (pauseMs && this.old.receivedMs !== silentSinceMs) {
        pauseMs = 0;
        recoveredMs = this.old.receivedMs + RECOVERY_TIME_MS;
      }
      silentSinceMs = this.old.receivedMs;
      const isRecovering = silentSinceMs < recoveredMs;
      const silenceMs = heartbeats * Math.max(intervalMs, isRecovering ? RECOVERY_INTERVAL_MS : 0);
      const waitMs = Math.max(pauseMs, silenceMs);
      const leftMs = Math.max(silentSinceMs, searchedMs) + waitMs - performance.now();
      if (leftMs > 0) {
        await pause(Math.min(leftMs, heartbeats * intervalMs), this.ended); // data may shorten the wait
        continue;
      }
      await nextTurn(); // if the program itself has stalled, its timers run before it reads the pending data
      if (this.old.receivedMs !== silentSinceMs) continue;
      const mayBeBusy = pauseMs > 0 || isRecovering;
      const quickMs = mayBeBusy ? undefined : this.nodes.responseTimeMs(this.old.url);
      await this.#searchOnce(() => this.#searchAfterSilence(quickMs));
      searchedMs = performance.now();
      pauseMs = Math.min(2 * waitMs, SEARCH_PAUSE_MAX_MS + SEARCH_PAUSE_JITTER_MS * Math.random());
    }
  }

  /** Any sign of life from the silent node ends this search. */
  async #searchAfterSilence(quickMs: number | undefined): Promise<void> {
    const { url, address, receivedMs } = this.old;
    const isSilent = () => this.old.receivedMs === receivedMs;
    const answer = await this.nodes.query(url, quickMs ?? RESPONSE_TIME_MAX_MS, this.ended, address);
    if (answer && answer.status < 500) return; // a proxy reports a dead node with 502 to 504
    const facts = this.program.facts();
    const asIfPartitioned = {
      isSilent: true,
      can_write: true,
      has_majority: false,
      has_document: facts?.isWritten ?? false,
      founded: clusterOf(facts?.cursor).founded,
    };
    if (isSilent()) await this.#search(asIfPartitioned, "respond", isSilent, quickMs);
  }

  async #search(ours: OwnFitness, complaint: string, isNeeded: () => boolean, quickMs?: number): Promise<void> {
    const others = this.nodes.settings.urls.filter((url) => url !== this.old.url);
    const times = { ms: QUERY_TIME_MAX_MS, quickMs };
    for await (const { url, address } of betterNodes(this.nodes, others, ours, times, this.ended)) {
      if (!isNeeded()) return;
      this.handover = this.#handOver(url, address);
      await this.handover;
      this.handover = undefined;
      if (this.hasMoved) {
        warn(`moved to ${url}, because ${this.old.url} does not ${complaint}`);
        this.#onMove();
        void this.#leave();
        return;
      }
    }
  }

  async #handOver(url: string, address: string | undefined): Promise<void> {
    const request = { ...withFitness(this.program.request(), "true"), address };
    this.#successor = await within(DELIVERY_TIME_MAX_MS, this.ended, (signal) => {
      return this.nodes.open(url, request, signal, true);
    });
  }

  /** A node that has only stalled would take the end of the connection for an exit, so the farewell comes first. */
  async #leave(): Promise<void> {
    const { response } = this.old;
    if (response.destroyed) return;
    const closed = new AbortController();
    response.setTimeout(0).once("close", () => closed.abort());
    await this.receipts?.sendFarewell(closed.signal);
    response.destroy();
  }
}
