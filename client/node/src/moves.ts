// Avoid a node that may be stale, when a stream opens and while it runs (docs/internals/streams.md#moves).
import type { IncomingMessage } from "node:http";
import { eventsOf, type Request, send, StatusError, type StreamEvent, within } from "./http";
import { warn } from "./log";
import type { Settings } from "./options";
import type { Receipts } from "./receipts";

const FITNESS_HEADER = "onevalue-fitness";

/** It opens no stream, so no node of any release counts it as a program. */
const FITNESS_QUERY = { method: "HEAD", path: "/v1/watch", body: "", headers: { [FITNESS_HEADER]: "true" } };

const QUERY_TIME_MAX_MS = 2000;
const OPENING_QUERY_TIME_MAX_MS = 1000; // shorter, because the program has no stream meanwhile
const BLANK_QUERY_TIME_MAX_MS = 4000; // longer, because a blank node would only give the program its defaults
const OPENING_QUERIES_MAX = 3;
const DELIVERY_TIME_MAX_MS = 4000; // how long the old stream goes unread, waiting for the flags of the new one
const DELIVERY_EVENTS_MAX = 100;

export interface Opened {
  url: string;
  address: string | undefined;
  response: IncomingMessage;
  events: AsyncGenerator<StreamEvent, void>;
}

/** What a node says about itself. A missing field is unknown. */
interface Fitness {
  can_write?: boolean;
  has_majority?: boolean | null;
  has_document?: boolean;
  cluster_name?: string;
  founded?: number;
}

function parseFitness(text: unknown): Fitness {
  try {
    return { ...(JSON.parse(String(text)) as Fitness) };
  } catch {
    return {};
  }
}

function isBlank(fitness: Fitness): boolean {
  return fitness.has_document === false && (fitness.has_majority === false || !fitness.can_write);
}

function isReplaceableBy(ours: Fitness, other: Fitness): boolean {
  if (!other.has_document) return false;
  if (ours.cluster_name && other.cluster_name) return ours.cluster_name === other.cluster_name;
  return !ours.has_document || ours.founded === other.founded;
}

/** The rule of onevalue/common/fitness.py. A test compares the two. */
export function shouldYieldReadsTo(ours: Fitness, other: Fitness): boolean {
  const isOutnumbered = ours.has_majority === false && other.has_majority === true;
  return (isOutnumbered || isBlank(ours)) && isReplaceableBy(ours, other);
}

/** Queries these nodes in turn, for at most `ms` each, and yields those that a reader should prefer. */
async function* betterUrls(settings: Settings, urls: string[], ours: Fitness, ms: number, outer: AbortSignal) {
  for (const url of urls) {
    const response = await within(ms, outer, (signal) => send(settings, url, FITNESS_QUERY, signal));
    response?.destroy();
    if (shouldYieldReadsTo(ours, parseFitness(response?.headers[FITNESS_HEADER]))) yield url;
  }
}

/** With either value, the stream has `unfit` events. With "required", a node that is already unfit declines. */
function withFitness(request: Request, value: "true" | "required"): Request {
  return { ...request, headers: { ...request.headers, [FITNESS_HEADER]: value } };
}

async function open(settings: Settings, url: string, request: Request, signal: AbortSignal): Promise<Opened> {
  const response = await send(settings, url, request, signal);
  return { url, address: response.socket.remoteAddress, response, events: eventsOf(response) };
}

/** Opens a stream at `url`, or at a later one of `urls` if that is better. The earlier ones have had their turn. */
export async function openBest(
  settings: Settings,
  urls: string[],
  url: string,
  request: Request,
  signal: AbortSignal,
): Promise<Opened> {
  const asking = urls.length > 1 ? withFitness(request, "true") : request;
  const alternatives = urls.slice(urls.indexOf(url) + 1).slice(0, OPENING_QUERIES_MAX);
  if (!alternatives.length) return open(settings, url, asking, signal);
  let fitness: Fitness;
  try {
    return await open(settings, url, withFitness(request, "required"), signal);
  } catch (error) {
    if (!(error instanceof StatusError) || error.status !== 412) throw error;
    fitness = parseFitness(error.headers[FITNESS_HEADER]);
  }
  const ms = isBlank(fitness) ? BLANK_QUERY_TIME_MAX_MS : OPENING_QUERY_TIME_MAX_MS;
  for await (const other of betterUrls(settings, alternatives, fitness, ms, signal)) {
    const opened = await open(settings, other, asking, signal).catch(() => undefined);
    if (opened) return opened;
  }
  return open(settings, url, asking, signal);
}

/** Waits for the first flags, and returns the whole stream; undefined if it has none. */
async function afterDelivery(opened: Opened): Promise<Opened | undefined> {
  const first: StreamEvent[] = [];

  async function* events() {
    yield* first.splice(0);
    yield* opened.events;
  }

  while (first.length < DELIVERY_EVENTS_MAX) {
    const { done, value } = await opened.events.next();
    if (done) break;
    first.push(value);
    if (value[0] === "flags") return { ...opened, events: events() };
  }
  opened.response.destroy();
  return undefined;
}

/** Looks for the successor of one stream. Once it has one, it ends that stream. */
export class Mover {
  /**
   * The reader must take no event while this is set, nor once the stream has moved. The new node compares its flags
   * with the cursor in the request, so it could undo flags that the program took after that.
   */
  handover: Promise<void> | undefined;
  #searching: Promise<void> | undefined;
  #successor: Opened | undefined;

  constructor(
    private readonly settings: Settings,
    private readonly old: Opened,
    private readonly request: () => Request,
  ) {}

  get hasMoved(): boolean {
    return this.#successor !== undefined;
  }

  /** Tries each other node once, unless the last search still runs. `ended` is aborted when the old stream ends. */
  search(fitness: string, receipts: Receipts | undefined, ended: AbortSignal): void {
    this.#searching ??= this.#search(parseFitness(fitness), receipts, ended).finally(() => {
      this.#searching = undefined;
    });
  }

  /** Returns any successor of a stream that has ended. The caller must close it. */
  async finish(): Promise<Opened | undefined> {
    await this.#searching;
    return this.#successor;
  }

  async #search(fitness: Fitness, receipts: Receipts | undefined, ended: AbortSignal): Promise<void> {
    const others = this.settings.urls.filter((url) => url !== this.old.url);
    for await (const url of betterUrls(this.settings, others, fitness, QUERY_TIME_MAX_MS, ended)) {
      this.handover = this.#handOver(url, receipts, ended);
      await this.handover;
      this.handover = undefined;
      if (this.hasMoved) {
        const why = isBlank(fitness) ? "have its cluster's document" : "reach a majority of the nodes";
        warn(`moved to ${url}, because ${this.old.url} does not ${why}`);
        return;
      }
    }
  }

  async #handOver(url: string, receipts: Receipts | undefined, ended: AbortSignal): Promise<void> {
    this.#successor = await within(DELIVERY_TIME_MAX_MS, ended, async (signal) => {
      return afterDelivery(await open(this.settings, url, withFitness(this.request(), "true"), signal));
    });
    if (!this.#successor) return;
    await receipts?.sendFarewell();
    this.old.response.destroy();
  }
}
