// How a node's programs spread their work. See onevalue/common/protocol/pacing.py, whose figures these are.
import { between } from "./http";

export const RECEIPTS_PER_S = 1000;
export const FIRST_RECEIPTS_PER_S = 250;
export const RECEIPT_DELAY_MAX_MS = 1200;
export const MOVES_PER_S = 30;
export const SPREAD_MAX_MS = 10_000;

/** Returns how long a program waits before it confirms a change. */
export function receiptDelayMs(programCount: number): number {
  const longestMs = Math.min((1000 * programCount) / FIRST_RECEIPTS_PER_S, RECEIPT_DELAY_MAX_MS);
  return between(longestMs / 3, longestMs);
}

/** Returns how long a program waits before it leaves its node, while its standby delivers. */
export function moveDelayMs(programCount = 0): number {
  return between(0, Math.min((1000 * programCount) / MOVES_PER_S, SPREAD_MAX_MS));
}
