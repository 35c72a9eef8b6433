// Requests to nodes. No timer or open connection of this module keeps a process alive.
import * as http from "node:http";
import * as https from "node:https";
import { setTimeout as delay } from "node:timers/promises";
import { trustedIn } from "./authorities";
import { lookupOption } from "./lookups";
import type { Settings } from "./options";
import type { AddressOrder } from "./order";
import type { Facts } from "./store";

const RESPONSE_TIME_MAX_MS = 10_000;
const BODY_LENGTH_MAX = 65_536;
const LINE_LENGTH_MAX = 64 * 1024 * 1024;
const KEEP_OPEN = "OneValue-Keep-Open"; // see onevalue/common/protocol/keep_open.py
const KEEPALIVE_INTERVAL_MS = 30_000;

export interface Request {
  /** POST by default. */
  method?: string;
  path: string;
  body: string;
  headers?: Record<string, string>;
  /** Where to connect, instead of resolving the URL's host. */
  address?: string | undefined;
  /** Chooses among the addresses of the URL's host. By default, the resolver's order applies. */
  order?: AddressOrder | undefined;
  /** For a stream: what the program had when it made the request. */
  presented?: Facts | undefined;
  /** From `keepingAgent`, for a request that is safe to repeat. It applies only with TLS. */
  keeper?: https.Agent | undefined;
}

export type StreamEvent = [kind: string, data: string];

export class StatusError extends Error {
  constructor(
    readonly status: number,
    detail: string,
    readonly headers: http.IncomingHttpHeaders = {},
  ) {
    super(`status ${status}${detail && ` (${detail})`}`);
  }
}

export function between(low: number, high: number): number {
  return low + (high - low) * Math.random();
}

/** Waits for some time, or until the signal is aborted. */
export async function pause(ms: number, signal: AbortSignal): Promise<void> {
  await delay(ms, undefined, { ref: false, signal }).catch(() => undefined);
}

/** Returns undefined if the work fails. Its signal is aborted if it takes too long, but never after it has ended. */
export async function within<T>(
  ms: number,
  outer: AbortSignal,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T | undefined> {
  if (outer.aborted) return undefined;
  const controller = new AbortController();
  const abort = () => controller.abort();
  const timer = setTimeout(abort, ms).unref();
  outer.addEventListener("abort", abort);
  try {
    return await work(controller.signal);
  } catch {
    return undefined;
  } finally {
    clearTimeout(timer);
    outer.removeEventListener("abort", abort);
  }
}

/** Returns an agent that keeps its connection if the node agrees, until the signal is aborted. */
export function keepingAgent(signal: AbortSignal): https.Agent {
  const agent = new https.Agent({ keepAlive: true, keepAliveMsecs: KEEPALIVE_INTERVAL_MS, maxFreeSockets: 1 });
  signal.addEventListener("abort", () => agent.destroy(), { once: true });
  return agent;
}

/** Returns a response with status 200, or throws. It fails once the connection is silent for too long. */
export async function send(
  settings: Settings,
  url: string,
  options: Request,
  signal: AbortSignal,
): Promise<http.IncomingMessage> {
  const { token, caFile } = settings;
  const { method = "POST", path, body, headers, address, order } = options;
  const isSecure = url.startsWith("https:");
  const protocol = isSecure ? https : http;
  const keeper = isSecure ? options.keeper : undefined;
  const response = await new Promise<http.IncomingMessage>((resolve, reject) => {
    const request = protocol.request(url + path, {
      method,
      headers: { "Content-Type": "application/json", "User-Agent": "onevalue", ...headers },
      // Neither the application's proxy, nor idle connections that the node has not agreed to.
      agent: keeper ?? new protocol.Agent(),
      lookup: lookupOption(address, order),
      servername: serverNameOf(url),
      ca: isSecure && caFile ? trustedIn(caFile) : undefined, // read each time, since a new CA may be added
      // The file may have only an intermediate CA. Without a file, this option would drop NODE_EXTRA_CA_CERTS.
      allowPartialTrustChain: Boolean(caFile),
      timeout: RESPONSE_TIME_MAX_MS,
      signal,
    });
    let received: http.IncomingMessage | undefined;
    request.on("socket", (socket) => {
      socket.unref();
      if (request.reusedSocket) return;
      socket.once("connect", () => {
        if (socket.remoteAddress) order?.noteUse(socket.remoteAddress);
      });
    });
    request.on("timeout", () => (received ?? request).destroy(new Error("timed out")));
    request.on("error", (error: NodeJS.ErrnoException) => {
      const wasClosedAsIdle = request.reusedSocket && !received && ["ECONNRESET", "EPIPE"].includes(error.code ?? "");
      if (wasClosedAsIdle && !signal.aborted) resolve(send(settings, url, options, signal));
      else reject(error);
    });
    request.on("response", (message) => {
      received = message;
      if (keeper && !message.headers[KEEP_OPEN.toLowerCase()]) request.shouldKeepAlive = false;
      resolve(message.setEncoding("utf8"));
    });
    if (keeper) request.setHeader("Connection", KEEP_OPEN);
    if (token) request.setHeader("Authorization", `Bearer ${token}`);
    request.end(body);
  });
  if (response.statusCode === 200) return response;
  const detail = await fieldOf(response, "detail").catch(() => ""); // a proxy's response is not JSON
  throw new StatusError(response.statusCode ?? 0, typeof detail === "string" ? detail : "", response.headers);
}

/** TLS forbids a final dot in the server's name, and some proxies enforce that. Undefined leaves it to Node.js. */
function serverNameOf(url: string): string | undefined {
  const { hostname } = new URL(url);
  return hostname.endsWith(".") ? hostname.slice(0, -1) : undefined;
}

/** Returns one field of a short JSON response. */
export async function fieldOf(response: AsyncIterable<string>, name: string): Promise<unknown> {
  let text = "";
  for await (const piece of response) {
    text += piece;
    if (text.length > BODY_LENGTH_MAX) throw new Error(`the response exceeds ${BODY_LENGTH_MAX} characters`);
  }
  return (JSON.parse(text) as Record<string, unknown>)[name];
}

/** Yields a node's server-sent events, whose data is always one line. A comment has the kind "heartbeat". */
export async function* eventsOf(response: AsyncIterable<string>): AsyncGenerator<StreamEvent, void> {
  let kind = "";
  let line = "";
  for await (const piece of response) {
    const [end = "", ...beginnings] = piece.split("\n");
    line += end;
    if (line.length > LINE_LENGTH_MAX) throw new Error(`an event exceeds ${LINE_LENGTH_MAX} characters`);
    for (const next of beginnings) {
      if (line.startsWith("event: ")) kind = line.slice("event: ".length);
      else if (line.startsWith("data: ")) yield [kind, line.slice("data: ".length)];
      else if (line.startsWith(":")) yield ["heartbeat", ""];
      else if (!line) kind = "";
      line = next;
    }
  }
}
