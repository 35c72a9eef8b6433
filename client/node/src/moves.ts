// Avoid a node that is stale, when a stream opens and while it runs (docs/internals/streams.md#moves).
import { type Fitness, FITNESS_HEADER, isBlank, parseFitness, shouldYieldReadsTo } from "./fitness";
import { type Request, StatusError, within } from "./http";
import { warn } from "./log";
import type { Nodes, Stream } from "./nodes";
import type { Receipts } from "./receipts";

const QUERY_TIME_MAX_MS = 2000;
const OPENING_QUERY_TIME_MAX_MS = 1000; // shorter, because the program has no stream meanwhile
const BLANK_QUERY_TIME_MAX_MS = 4000; // longer, because a blank node would only give the program its defaults
const OPENING_QUERIES_MAX = 3;
export const DELIVERY_TIME_MAX_MS = 4000; // for the first flags of a new stream. The program then stays at its node

/** Queries these nodes in turn, for `ms` each, and yields those that a reader should prefer. */
async function* betterNodes(nodes: Nodes, urls: string[], ours: Fitness, ms: number, signal: AbortSignal) {
  for (const url of urls) {
    const answer = await nodes.query(url, ms, signal);
    // The program's name decides. It differs from its node's if most of the other URLs have been renamed.
    const named = { ...ours, cluster_name: nodes.names.own };
    if (answer && shouldYieldReadsTo(named, answer.fitness)) yield { url, address: answer.address };
  }
}

/** With either value, the stream has `unfit` events. With "required", an unfit node declines. */
function withFitness(request: Request, value: "true" | "required"): Request {
  return { ...request, headers: { ...request.headers, [FITNESS_HEADER]: value } };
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
  for await (const better of betterNodes(nodes, alternatives, fitness, ms, signal)) {
    const stream = await nodes
      .open(better.url, { ...asking, address: better.address }, signal)
      .catch(() => undefined);
    if (stream) return stream;
  }
  return nodes.open(url, asking, signal);
}

/** Looks for the successor of one stream. The program reads the old one until the new one has flags. */
export class Mover {
  /** Those of the old stream, once it has named its id. */
  receipts: Receipts | undefined;
  #onMove = (): void => undefined;
  /** Resolves when the stream has moved. The old stream then stays open until its node has confirmed the farewell. */
  readonly moved = new Promise<void>((resolve) => (this.#onMove = resolve));
  #searching: Promise<void> | undefined;
  #successor: Stream | undefined;

  /**
   * @param ended is aborted when the old stream ends, or has moved.
   * @param stopped is aborted when the provider closes. A move that has begun outlasts the old stream.
   */
  constructor(
    private readonly nodes: Nodes,
    private readonly old: Stream,
    private readonly request: () => Request,
    private readonly ended: AbortSignal,
    private readonly stopped: AbortSignal,
  ) {}

  get url(): string {
    return this.old.url;
  }

  get hasMoved(): boolean {
    return this.#successor !== undefined;
  }

  /** Takes an `unfit` event. Tries each other node once, unless the last search still runs. */
  noteUnfit(data: string): void {
    const fitness = parseFitness(data);
    const complaint = isBlank(fitness) ? "have its cluster's document" : "reach a majority of the nodes";
    void this.#searchOnce(() => this.#search(fitness, complaint));
  }

  /** Presents the program's cursor to its own node. */
  reconnect(): Promise<void> {
    const text = `reconnected to ${this.url}, which lacks a write of another node`;
    return this.#searchOnce(() => this.#move(this.url, this.old.address, text));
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

  async #search(ours: Fitness, complaint: string): Promise<void> {
    const others = this.nodes.settings.urls.filter((url) => url !== this.url);
    for await (const { url, address } of betterNodes(this.nodes, others, ours, QUERY_TIME_MAX_MS, this.ended)) {
      await this.#move(url, address, `moved to ${url}, because ${this.url} does not ${complaint}`);
      if (this.hasMoved) return;
    }
  }

  async #move(url: string, address: string | undefined, text: string): Promise<void> {
    if (this.ended.aborted) return;
    const request = { ...withFitness(this.request(), "true"), address };
    this.#successor = await within(DELIVERY_TIME_MAX_MS, this.stopped, (signal) => {
      return this.nodes.open(url, request, signal, true);
    });
    if (this.#successor === undefined) return;
    warn(text);
    this.#onMove();
    void this.#leave();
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
