// When a program that is ahead of its own node opens a new stream there.
// See onevalue/client/streams/catching_up.py, whose rules and times these are.
//
// The program merges its two streams itself, so no write waits for this. But only a node that knows the program's
// cursor can report the flags that it keeps, and end the overrides that it has from elsewhere.
import { setImmediate as nextTurn } from "node:timers/promises";
import type { Mover } from "./moves";
import { moveDelayMs } from "./pacing";
import type { FlagStore } from "./store";
import { hasAllWrites, type Version } from "./versions";

/** How long a node that responds has to fetch the program's writes. */
export const CATCH_UP_MS = 1000;
/** Between two such streams. In a partition, each write of the standby puts the program ahead. */
export const INTERVAL_MIN_MS = 30_000;

/** What outlasts a stream. */
export interface Reconnections {
  earliestMs: number;
}

/** A state of the program that its node lacks. If the node still does when the timer fires, the program reconnects. */
interface Lead {
  version: Version;
  timer: NodeJS.Timeout;
}

/** Accompanies one stream of the program's own. */
export class CatchUp {
  #lead: Lead | undefined;

  /** @param ended is aborted when the stream ends, or has moved. */
  constructor(
    private readonly store: FlagStore,
    private readonly mover: Mover,
    private readonly ended: AbortSignal,
    private readonly reconnections: Reconnections,
  ) {}

  /** Call this after each event from the program's own node. A node that has stalled thus gets no connection. */
  review(): void {
    const { facts, nodeVersion, isAhead, cannotMerge } = this.store;
    if (!isAhead || !facts || !nodeVersion) {
      this.#endLead();
    } else if (cannotMerge) {
      this.#beginLead(facts, 0);
    } else if (!this.#lead || hasAllWrites(nodeVersion, this.#lead.version)) {
      const waitMs = Math.max(CATCH_UP_MS, this.reconnections.earliestMs - performance.now());
      this.#beginLead(facts, waitMs + moveDelayMs(this.mover.receipts?.programCount));
    }
  }

  #beginLead(version: Version, ms: number): void {
    this.#endLead();
    const lead: Lead = { version, timer: setTimeout(() => void this.#reconnect(lead), ms).unref() };
    this.#lead = lead;
  }

  #endLead(): void {
    clearTimeout(this.#lead?.timer);
    this.#lead = undefined;
  }

  async #reconnect(lead: Lead): Promise<void> {
    await nextTurn(undefined, { ref: false }); // after a stall, timers run before the program reads pending data
    if (lead !== this.#lead || this.ended.aborted) return;
    this.reconnections.earliestMs = performance.now() + INTERVAL_MIN_MS;
    await this.mover.reconnect();
    this.#endLead();
  }
}
