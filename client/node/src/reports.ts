// Report a program's checks to the node of one stream. A failed report affects nothing, and is not logged.
import { contentsOf } from "./contents";
import { beforeExit } from "./exit";
import { pause, send, StatusError } from "./http";
import type { Settings } from "./options";
import { wellFormed } from "./protocol";
import type { Recorder } from "./recorder";
import { firstPauseMs, NO_RESPONSE, PAUSE_MS, Schedule } from "./schedule";

// eslint-disable-next-line @typescript-eslint/no-require-imports -- an import would copy the file into dist
const { version } = require("../package.json") as { version: string };

const LAST_REPORT_TIME_MAX_MS = 900; // with the time to build it, the exit waits at most a second

export class Reports {
  readonly #schedule = new Schedule();
  readonly #connectedMs = performance.now();
  #last: { body: string; status: Promise<number> } | undefined;
  #usesDns = false;

  /**
   * @param signal is aborted when the stream ends.
   * @param address is the stream's peer. Another address of the same name may belong to a frozen node.
   */
  constructor(
    private readonly settings: Settings,
    private readonly url: string,
    private readonly processId: string,
    private readonly recorder: Recorder,
    private readonly signal: AbortSignal,
    private readonly address?: string,
  ) {
    beforeExit(() => void this.sendLast(), signal);
    void this.#sendWhileConnected();
  }

  /**
   * Sends the report that ends a process, unless the stream has ended before this call. It never rejects.
   *
   * That report delays the exit, so `beforeExit` occurs again. Only a program that has meanwhile checked something new
   * sends another, and only to a node that took the first.
   */
  async sendLast(): Promise<void> {
    if (this.signal.aborted || this.#schedule.isRefused) return;
    if (this.#last && (await this.#last.status) !== 200) return;
    const body = this.#body(this.processId);
    if (body !== this.#last?.body) this.#last = { body, status: this.#sendBeforeDeadline(body) };
    await this.#last.status;
  }

  async #sendBeforeDeadline(body: string): Promise<number> {
    const deadline = new AbortController();
    const timer = setTimeout(() => deadline.abort(), LAST_REPORT_TIME_MAX_MS); // keeps the process alive meanwhile
    const status = await this.#send(body, deadline.signal);
    clearTimeout(timer);
    return status;
  }

  async #sendWhileConnected(): Promise<void> {
    const { recorder, signal } = this;
    const schedule = this.#schedule;
    let seenVersion = recorder.version;
    let sent = "";
    await pause(firstPauseMs(), signal);
    while (!signal.aborted) {
      const isRepeated = schedule.isRepeatDue(performance.now());
      if (isRepeated || (schedule.allowsChanges() && recorder.version !== seenVersion)) {
        seenVersion = recorder.version;
        const body = this.#body();
        if (isRepeated || body !== sent) schedule.noteStatus(await this.#send(body, signal), performance.now());
        sent = body;
      }
      await pause(PAUSE_MS, signal);
    }
  }

  /** It lacks `connected_s`, so that two of them can be compared. */
  #body(ended?: string): string {
    const { name, select } = this.settings;
    const contents = contentsOf(this.recorder, select);
    return JSON.stringify({ program: wellFormed(name), select: wellFormed(select), version, ...contents, ended });
  }

  /** Returns the status of the response. */
  async #send(contents: string, signal: AbortSignal): Promise<number> {
    const connectedS = Math.floor((performance.now() - this.#connectedMs) / 1000);
    const body = `{"connected_s":${connectedS},${contents.slice(1)}`;
    const address = this.#usesDns ? undefined : this.address;
    try {
      const response = await send(this.settings, this.url, { path: "/v1/usage", body, address }, signal);
      response.destroy();
      return 200;
    } catch (error) {
      if (error instanceof StatusError) return error.status;
      this.#usesDns = !this.#usesDns; // a proxy that is being replaced keeps its streams, but accepts no connections
      return NO_RESPONSE;
    }
  }
}
