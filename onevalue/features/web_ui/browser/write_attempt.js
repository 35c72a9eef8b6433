// The requests of one press of a dialog's button. If a response is lost, the node looks for the write in its history.

import { previewOf } from "./previews.js";
import { Refusal, fetchBody } from "./requests.js";

/**
 * @typedef {{patch?: string, document?: string, ends?: string, for?: number, extends?: boolean}} Effect
 * @typedef {{method: string, headers: Record<string, string>, body?: string}} Options
 */

/**
 * Whether a write that has failed certainly had no effect.
 * @param {unknown} error
 */
export const isRefused = (error) => error instanceof Refusal && error.status !== 504;

export class WriteAttempt {
  /** @type {Map<string, object>} the state that each request has written, by its effect */
  written = new Map();

  /** @type {Effect | undefined} that of the request whose outcome is unknown */
  lost;

  /**
   * @param {number} since the generation that the user has reviewed
   * @param {{author: string, message: string}} credit
   */
  constructor(since, { author, message }) {
    this.identity = { since, author, message };
  }

  /**
   * Send a write, unless this attempt has made it already, and return its state's metadata. Throws like `fetchBody`.
   * @param {string} url
   * @param {Options} options
   * @param {Effect} effect
   */
  async send(url, options, effect) {
    const id = JSON.stringify(effect);
    if (this.written.has(id)) return this.written.get(id);
    const headers = { ...options.headers, Prefer: "return=minimal" }; // the page gets the document from its stream
    try {
      this.written.set(id, JSON.parse(await fetchBody(url, /** @type {any} */ ({ ...options, headers }))));
    } catch (error) {
      // A browser or a proxy may repeat a request whose connection broke. Its condition then fails on its own write.
      const mayBeRepeated = error instanceof Refusal && error.status === 412;
      if (isRefused(error) && !mayBeRepeated) throw error;
      const isFound = await this.find(effect).catch(() => false);
      if (!isFound && !mayBeRepeated) this.lost = effect;
      if (!isFound) throw error;
    }
    return this.written.get(id);
  }

  /** Whether the lost request has turned out to be written. Throws like `fetchBody`. */
  async hasArrived() {
    if (this.lost === undefined || !(await this.find(this.lost))) return false;
    this.lost = undefined;
    return true;
  }

  /** @param {Effect} effect */
  async find(effect) {
    const text = JSON.stringify({ ...this.identity, ...effect });
    const { written } = await previewOf({ path: ".", action: "find_write", text });
    if (written !== null) this.written.set(JSON.stringify(effect), written);
    return written !== null;
  }
}
