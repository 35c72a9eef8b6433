// Decide when to report to the node of one stream, without I/O.

const FIRST_PAUSE_MIN_MS = 500; // a program checks most of its flags just after it starts
const FIRST_PAUSE_MAX_MS = 4500;
export const PAUSE_MS = 4000;

const REPEAT_INTERVAL_MS = 300_000;

/** Stands for the status of a request that got no response. */
export const NO_RESPONSE = 503;

/** A sender consults this after each pause. */
export class Schedule {
  /** Whether the node or a proxy has rejected the last report, so that another would fare no better. */
  isRefused = false;
  #failures = 0;
  #repeatAtMs = -Infinity;

  /** Returns whether to report even if nothing has changed. */
  isRepeatDue(nowMs: number): boolean {
    return nowMs >= this.#repeatAtMs;
  }

  /** Returns whether a new fact is reported without waiting for the next repetition. */
  allowsChanges(): boolean {
    return !this.isRefused && !this.#failures;
  }

  noteStatus(status: number, nowMs: number): void {
    const hasFailed = status >= 500 || status === 429;
    this.isRefused = !hasFailed && status !== 200;
    if (hasFailed) {
      const waitMs = Math.min(PAUSE_MS * 2 ** this.#failures, REPEAT_INTERVAL_MS);
      this.#repeatAtMs = nowMs + waitMs - PAUSE_MS / 2; // a timer that fires early must not cost a whole pause
      this.#failures++;
    } else {
      this.#repeatAtMs = nowMs + REPEAT_INTERVAL_MS * (0.8 + 0.18 * Math.random());
      this.#failures = 0;
    }
  }
}

/** It is random. A kill switch would otherwise queue behind the reports of all programs that start together. */
export function firstPauseMs(): number {
  return FIRST_PAUSE_MIN_MS + Math.random() * (FIRST_PAUSE_MAX_MS - FIRST_PAUSE_MIN_MS);
}
