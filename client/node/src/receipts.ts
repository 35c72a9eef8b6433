// Confirm the states of one stream to its node, which counts the programs that have a change.
import type { Agent } from "node:https";
import { fieldOf, keepingAgent, pause, send, StatusError, within } from "./http";
import type { Settings } from "./options";
import { receiptDelayMs, RECEIPTS_PER_S } from "./pacing";

const RETRY_MS = 2000;
const REFUSED_RETRY_MS = 60_000;
const MISDIRECTED_RETRY_MS = 50; // 409 comes from a node that cannot forward the receipt
const MISDIRECTED_MAX = 50;
const FAREWELL_TIME_MAX_MS = 12_000;
const FAREWELL_RETRY_MS = 1000;

export class Receipts {
  /** How many programs the node had at the last receipt. */
  programCount = 0;
  #tag = "";
  #body = "";
  #isDue = false;
  #isSending = false;
  #failures = 0;
  #usesDns = false;
  readonly #keeper: Agent;

  /**
   * @param address is the stream's peer, so that receipts need no DNS.
   * @param signal is aborted when the stream ends, or has moved.
   */
  constructor(
    private readonly settings: Settings,
    private readonly url: string,
    private readonly address: string | undefined,
    private readonly id: string,
    private readonly signal: AbortSignal,
  ) {
    this.#keeper = keepingAgent(signal);
  }

  /** Confirms the state with this tag. `kept` names the flags in which the program has newer writes. */
  confirm(tag: string, kept: string): void {
    const body = JSON.stringify({ id: this.id, tag, kept });
    if (body === this.#body) return;
    this.#tag = tag;
    this.#body = body;
    this.repeat();
  }

  /** Sends the last receipt again, to show that the program still responds. */
  repeat(): void {
    this.#isDue = this.#body !== "";
    if (!this.#isSending) void this.#sendWhileDue();
  }

  /** Repeats the last receipt of a move until it is confirmed. Without it, the node would count an exit. */
  async sendFarewell(closed: AbortSignal): Promise<void> {
    if (!this.#tag) return;
    const body = JSON.stringify({ id: this.id, tag: this.#tag, state: "moved" });
    const request = { path: "/v1/heartbeat", body, address: this.address };
    await within(FAREWELL_TIME_MAX_MS, closed, async (signal) => {
      while (!signal.aborted) {
        try {
          (await send(this.settings, this.url, request, signal)).destroy();
          return;
        } catch {
          await pause(FAREWELL_RETRY_MS, signal);
        }
      }
    });
  }

  async #sendWhileDue(): Promise<void> {
    this.#isSending = true;
    if (this.programCount > 0) await pause(receiptDelayMs(this.programCount), this.signal);
    while (this.#isDue && !this.signal.aborted) {
      this.#isDue = false;
      await pause(await this.#send(), this.signal);
    }
    this.#isSending = false;
  }

  /** Returns how long to wait before the next receipt. */
  async #send(): Promise<number> {
    const address = this.#usesDns ? undefined : this.address;
    const request = { path: "/v1/heartbeat", body: this.#body, address, keeper: this.#keeper };
    try {
      const response = await send(this.settings, this.url, request, this.signal);
      const seconds = await fieldOf(response, "pause_s");
      this.#failures = 0;
      if (typeof seconds !== "number") return RETRY_MS;
      this.programCount = seconds * RECEIPTS_PER_S;
      return Math.min(1000 * seconds, RETRY_MS);
    } catch (error) {
      this.#isDue = true;
      this.#failures++;
      // A proxy that is being replaced keeps its streams, but accepts no new connections.
      if (!(error instanceof StatusError)) this.#usesDns = !this.#usesDns;
      const status = error instanceof StatusError ? error.status : 503;
      if (status === 409 && this.#failures < MISDIRECTED_MAX) return MISDIRECTED_RETRY_MS;
      return status >= 500 || status === 409 || status === 429 ? RETRY_MS : REFUSED_RETRY_MS;
    }
  }
}
