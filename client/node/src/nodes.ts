// Query one node, or open a stream at it. Status 200 proves little: the server may be no node, or a node of another
// cluster, or a gateway may hold back the body.
import type { IncomingMessage } from "node:http";
import { ClusterNames } from "./clusters";
import { type Fitness, FITNESS_HEADER, parseFitness } from "./fitness";
import { eventsOf, type Request, send, type StreamEvent, within } from "./http";
import type { Settings } from "./options";
import { AddressOrder } from "./order";
import { clusterOf, type FlagsEvent } from "./protocol";
import type { Facts } from "./store";

/** It opens no stream, so no node of any release counts it as a program. */
const FITNESS_QUERY = { method: "HEAD", path: "/v1/watch", body: "", headers: { [FITNESS_HEADER]: "true" } };

const OUTVOTING_URLS_MIN = 3; // with fewer URLs, the others cannot outvote the first
const NAME_QUERY_TIME_MAX_MS = 500;
const FIRST_EVENTS_MAX = 100;
const HELD_BACK = "the response has begun, but no flags have arrived; a proxy may be buffering it";

/** A response to FITNESS_QUERY. */
export interface Answer {
  fitness: Fitness;
  address?: string | undefined;
}

/** Why an attempt was still waiting when it was given up. */
export class HeldBackError extends Error {}

export class Stream {
  readonly address: string | undefined;
  /** When the reader last got any data, even part of an event. */
  receivedMs = performance.now();
  readonly #peeked: StreamEvent[] = [];
  readonly #unread = eventsOf(this.#pieces());

  constructor(
    readonly url: string,
    readonly response: IncomingMessage,
    readonly presented?: Facts,
  ) {
    this.address = response.socket.remoteAddress;
  }

  async *events(): AsyncGenerator<StreamEvent, void> {
    yield* this.#peeked.splice(0);
    yield* this.#unread;
  }

  /** Returns the data of the first event of one of these kinds. `events` still yields it, and all before it. */
  async peek(...kinds: string[]): Promise<string> {
    for (let index = 0; index < FIRST_EVENTS_MAX; index++) {
      const event = this.#peeked[index] ?? (await this.#unread.next()).value;
      if (!event) break;
      this.#peeked[index] = event;
      if (kinds.includes(event[0])) return event[1];
    }
    throw new Error("the response has no flags; the server may not be a OneValue node");
  }

  async *#pieces(): AsyncGenerator<string, void> {
    for await (const piece of this.response) {
      this.receivedMs = performance.now();
      yield piece as string;
    }
  }
}

export class Nodes {
  readonly names: ClusterNames;
  readonly hasSeveralUrls: boolean;
  readonly #orders: Map<string, AddressOrder>;

  constructor(readonly settings: Settings) {
    this.names = new ClusterNames(settings.urls);
    this.#orders = new Map(settings.urls.map((url) => [url, new AddressOrder()]));
    this.hasSeveralUrls = this.#orders.size > 1;
  }

  /** Returns undefined unless a node responds in time. */
  query(url: string, ms: number, outer: AbortSignal): Promise<Answer | undefined> {
    return within(ms, outer, async (signal) => {
      const response = await this.#send(url, FITNESS_QUERY, signal);
      const fitness = parseFitness(response.headers[FITNESS_HEADER]);
      const answer = { fitness, address: response.socket.remoteAddress };
      response.destroy();
      if (typeof fitness.cluster_name === "string") this.names.note(url, fitness.cluster_name);
      return answer;
    });
  }

  /**
   * Returns a stream of the program's cluster that has delivered something. The caller must close it.
   *
   * @param needsFlags is false for a first attempt: the next one would begin while many flags are still arriving.
   */
  async open(url: string, request: Request, signal: AbortSignal, needsFlags = false): Promise<Stream> {
    const stream = new Stream(
      url,
      await this.#send(url, this.names.isKept ? askingForName(request) : request, signal),
      request.presented,
    );
    try {
      if (this.hasSeveralUrls || this.names.isKept) this.requireOwnCluster(url, await clusterNameIn(stream));
      if (needsFlags) await stream.peek("flags");
      else await stream.peek("receipts", "flags");
      return stream;
    } catch (error) {
      stream.response.destroy();
      throw signal.aborted ? new HeldBackError(HELD_BACK) : error;
    }
  }

  /** Records a node's cluster name, and throws if the program must skip that node. */
  requireOwnCluster(url: string, name: string): void {
    this.names.note(url, name);
    this.names.requireOwn(url);
  }

  /**
   * Gets a second opinion on the name that a program has just taken from this URL. Throws if the other URLs outvote it.
   * A new program would otherwise stay with staging, if its first URL led there.
   */
  async confirmName(url: string, signal: AbortSignal): Promise<void> {
    const urls = [...this.#orders.keys()];
    if (!this.names.own || urls.length < OUTVOTING_URLS_MIN) return;
    const index = urls.indexOf(url);
    for (const other of [...urls.slice(index + 1), ...urls.slice(0, index)]) {
      await this.query(other, NAME_QUERY_TIME_MAX_MS, signal);
      if (!this.names.isForeign(other)) break;
    }
    this.names.requireOwn(url);
  }

  #send(url: string, request: Request, signal: AbortSignal): Promise<IncomingMessage> {
    return send(this.settings, url, { ...request, order: this.#orders.get(url) }, signal);
  }
}

/** The fitness has the cluster's name, which then precedes the flags. */
function askingForName(request: Request): Request {
  return { ...request, headers: { ...request.headers, [FITNESS_HEADER]: "true" } };
}

/** A proxy may remove the header with the fitness. The first flags have the name too. */
async function clusterNameIn(stream: Stream): Promise<string> {
  const { cluster_name: name } = parseFitness(stream.response.headers[FITNESS_HEADER]);
  if (typeof name === "string") return name;
  const { cursor } = JSON.parse(await stream.peek("flags")) as Partial<FlagsEvent>;
  return clusterOf(cursor).name;
}
