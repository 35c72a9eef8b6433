// When a program moves its stream because of what its standby has shown.
// See onevalue/client/streams/catching_up.py, whose rules and times these are.
import { setImmediate as nextTurn } from "node:timers/promises";
import type { Mover } from "./moves";
import { moveDelayMs } from "./pacing";
import type { Standby } from "./standby";
import type { FlagStore } from "./store";
import type { Version } from "./versions";

const MERGE_AFTER_MS = 200;
const MERGE_AFTER_MAX_MS = 8000;
const CALM_AFTER_MS = 20_000;
const LEAVE_AFTER_MS = 1000;

export class CatchUp {
  /** That of the program's own stream, while it has one. */
  #mover: Mover | undefined;
  /** A node's state that has writes which the program lacks. */
  #missed: { url: string; version: Version; sinceMs: number } | undefined;
  #nodeVersion: Version | undefined;
  #leaveMs = Infinity;
  #movedMs = -Infinity;
  #pauseMs = 0;
  #isMoving = false;
  #timer: NodeJS.Timeout | undefined;

  constructor(
    private readonly store: FlagStore,
    private readonly standby: Standby,
  ) {}

  accompany(mover: Mover | undefined): void {
    this.#mover = mover;
    this.review();
  }

  /** Call this whenever the program's flags or one of its nodes' may have changed. */
  review(): void {
    const { store } = this;
    const nowMs = performance.now();
    clearTimeout(this.#timer);
    if (!this.#mover || this.#isMoving) return;
    if (nowMs > this.#movedMs + CALM_AFTER_MS) this.#pauseMs = 0;
    if (!this.#missed || !store.lacks(this.#missed.version)) this.#missed = this.#findMissed(this.#mover.url, nowMs);
    if (!store.isAhead) this.#leaveMs = Infinity;
    else if (this.#leaveMs === Infinity || store.nodeVersion !== this.#nodeVersion) {
      this.#leaveMs = nowMs + LEAVE_AFTER_MS + moveDelayMs(this.#mover.receipts?.programCount);
    }
    this.#nodeVersion = store.nodeVersion;
    const leftMs = this.#dueMs() - nowMs;
    if (leftMs < Infinity) this.#timer = setTimeout(() => void this.#moveIfDue(), Math.max(1, leftMs)).unref();
  }

  /** Unless the program is ahead, it has taken all that it should from its own node. */
  #findMissed(ownUrl: string, sinceMs: number) {
    const { standby, store } = this;
    const own = store.isAhead ? store.nodeVersion : undefined;
    if (own && store.lacks(own)) return { url: ownUrl, version: own, sinceMs };
    const { url, version } = standby;
    return url && url !== ownUrl && version && store.lacks(version) ? { url, version, sinceMs } : undefined;
  }

  #dueMs(): number {
    if (!this.#missed) return Math.max(this.#leaveMs, this.#movedMs + this.#pauseMs);
    return Math.max(this.#missed.sinceMs, this.#movedMs) + Math.max(MERGE_AFTER_MS, this.#pauseMs);
  }

  async #moveIfDue(): Promise<void> {
    await nextTurn(undefined, { ref: false }); // after a stall, timers run before the program reads pending data
    const mover = this.#mover;
    if (mover && !this.#isMoving && performance.now() >= this.#dueMs()) {
      this.#isMoving = true;
      await mover.catchUpAt(this.#missed?.url ?? this.standby.url ?? mover.url);
      this.#isMoving = false;
      this.#movedMs = performance.now();
      this.#pauseMs = Math.min(Math.max(2 * this.#pauseMs, MERGE_AFTER_MS), MERGE_AFTER_MAX_MS);
      this.#missed = undefined;
      if (mover.hasMoved && mover === this.#mover) this.#mover = undefined;
    }
    this.review();
  }
}
