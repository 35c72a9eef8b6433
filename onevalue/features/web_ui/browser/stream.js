// An event stream client. It uses fetch because EventSource cannot send a token, detects a silent connection,
// reconnects with backoff, and is suspended while the tab is hidden.

import { detailOf, unexpected } from "./requests.js";

export const QUIET_MS = 3000; // the node sends something every second; after this long, the page says that it waits
const SILENCE_MAX_MS = 12_000; // and after this long, it reconnects
export const PAUSE_FIRST_MS = 500;
export const PAUSE_MAX_MS = 10_000;

/** The backoff after consecutive failures. `chance`, 0 to 1, adds jitter so that pages do not reconnect together. */
export function pauseMs(failures, chance) {
  const whole = Math.min(PAUSE_MAX_MS, PAUSE_FIRST_MS * 2 ** Math.min(failures - 1, 30));
  return Math.round(whole / 2 + (whole / 2) * chance);
}

/**
 * A stream that stays open from `start` on, except while the page is hidden. A browser has six connections to a
 * host for all its tabs and its back/forward cache, so even a short grace period lets a few links use them up.
 *
 * `on.event(name, object)` receives each event. `on.state(word, detail)` receives "connecting" (also while
 * suspended), "live", "lost" (detail: the reason) and "denied" (detail: the node's error; the stream then
 * waits for `retryNow`). `on.opened(response)` receives the response of each connection.
 */
export class Stream {
  constructor(url, token, on) {
    this.url = url;
    this.token = token;
    this.on = on;
    this.failures = 0;
    this.receivedAt = null; // performance.now() of the last byte; null while it is not live
    this.freshAt = null; // Date.now() then, which also counts while the computer sleeps; it stays when the stream ends
    this.abort = null; // of the last attempt; null while waiting for a token or suspended
    this.timer = null;
    this.watchdog = null;
    this.suspended = false;
  }

  start() {
    document.addEventListener("visibilitychange", () => (document.hidden ? this.suspend() : this.resume()));
    window.addEventListener("online", () => this.resume());
    window.addEventListener("offline", () => this.abort?.abort("this computer is offline"));
    this.connect();
  }

  /** Close the stream until the page is shown. This does not count as a failure. */
  suspend() {
    if (this.abort === null) return;
    const { abort } = this;
    this.abort = null; // first, so that the abort is not reported as a lost connection
    abort.abort("the page is hidden");
    clearTimeout(this.timer);
    this.timer = null;
    this.suspended = true;
    this.stop("connecting");
  }

  /** Reconnect now if the stream is suspended or backing off, or check a live connection for silence. */
  resume() {
    if (this.suspended || this.timer !== null) this.retryNow();
    else if (this.receivedAt !== null) this.watch();
  }

  retryNow() {
    clearTimeout(this.timer);
    this.timer = null;
    this.abort?.abort("another try");
    this.connect();
  }

  async connect() {
    this.suspended = document.hidden; // a tab may open behind another, or learn of a new token while hidden
    if (this.suspended) return;
    const abort = new AbortController();
    this.abort = abort;
    this.receivedAt = null;
    this.on.state("connecting");
    this.arm(SILENCE_MAX_MS);
    let why = "the node ended the stream";
    let wait = null;
    try {
      const response = await fetch(this.url, {
        headers: this.token.headers(),
        signal: abort.signal,
        cache: "no-store",
        redirect: "manual",
      });
      if (!response.ok) {
        const detail = await detailOf(response);
        if (detail !== null && (response.status === 401 || response.status === 403)) {
          if (abort !== this.abort) return;
          this.abort = null;
          this.stop("denied", detail);
          return;
        }
        wait = Number(response.headers.get("Retry-After")) * 1000 || null;
        throw new Error(detail ?? unexpected(response));
      }
      if (!response.headers.get("Content-Type")?.startsWith("text/event-stream"))
        throw new Error(unexpected(response));
      this.on.opened?.(response);
      await this.readAll(response.body, abort);
    } catch (error) {
      if (abort.signal.aborted) why = String(abort.signal.reason);
      // The messages of fetch itself are not meant for users.
      else why = error instanceof TypeError ? "the node is not responding" : error.message;
    }
    if (abort !== this.abort) return; // a newer attempt has taken over
    this.failures += 1;
    this.stop("lost", why);
    const pause = Math.max(wait ?? 0, pauseMs(this.failures, Math.random()));
    this.timer = setTimeout(() => this.retryNow(), pause);
  }

  async readAll(body, abort) {
    const reader = body.pipeThrough(new TextDecoderStream()).getReader();
    const events = new EventReader(({ name, data }) => this.on.event(name, JSON.parse(data)));
    for (;;) {
      const { done, value } = await reader.read();
      if (done || abort !== this.abort) return;
      if (this.receivedAt === null) this.on.state("live");
      this.receivedAt = performance.now();
      this.freshAt = Date.now();
      this.failures = 0;
      this.arm(SILENCE_MAX_MS);
      events.read(value);
    }
  }

  stop(word, detail) {
    clearTimeout(this.watchdog);
    this.receivedAt = null;
    this.on.state(word, detail);
  }

  arm(ms) {
    clearTimeout(this.watchdog);
    this.watchdog = setTimeout(() => this.watch(), ms);
  }

  /** A stream that has been silent for too long is given up. A tab that slept may find out only now. */
  watch() {
    const silent = this.receivedAt === null ? SILENCE_MAX_MS : performance.now() - this.receivedAt;
    if (silent >= SILENCE_MAX_MS - 1) this.abort?.abort("the node stopped sending");
    else this.arm(SILENCE_MAX_MS - silent);
  }
}

/** Passes each complete event {name, data} to `onEvent`, ignoring comments, ids and retry times. */
export class EventReader {
  constructor(onEvent) {
    this.onEvent = onEvent;
    this.rest = ""; // a line that is not complete
    this.name = "";
    this.data = [];
  }

  /** Feed more text, which may end in the middle of a line. */
  read(text) {
    const whole = this.rest + text;
    // A return at the very end may be half of a line break: it waits for what follows.
    const end = whole.endsWith("\r") ? whole.length - 1 : whole.length;
    const lines = whole.slice(0, end).split(/\r\n|\n|\r/);
    this.rest = lines.pop() + whole.slice(end);
    for (const line of lines) this.readLine(line);
  }

  readLine(line) {
    if (line === "") {
      if (this.data.length > 0) this.onEvent({ name: this.name || "message", data: this.data.join("\n") });
      this.name = "";
      this.data = [];
      return;
    }
    const colon = line.indexOf(":");
    if (colon === 0) return;
    const field = colon < 0 ? line : line.slice(0, colon);
    const value = colon < 0 ? "" : line.slice(colon + 1).replace(/^ /, "");
    if (field === "event") this.name = value;
    if (field === "data") this.data.push(value);
  }
}
