// The labels of the buttons that extend, keep or end an override. Each says what users will get.

const VALUE_LENGTH_MAX = 12; // a longer value does not fit on a phone's button

/**
 * @typedef {object} Override
 * @property {string} [current] the key's JSON
 * @property {string} [back] its JSON after the override
 * @property {number} [until]
 * @property {{author: string, until: number}} [beneath] an override that this one covers
 * @property {{turns?: string, labels?: {keep: string, end: string}}} [expiry] the node's words, inside a flag
 */

/** @param {Override} [override] */
export function labelsOf(override = {}) {
  const { current, back, expiry } = override;
  const labels = { extend: "Extend", keep: "Make permanent", end: "Revert now" };
  if (override.beneath !== undefined) return { ...labels, end: "End" }; // `back` may not be what it uncovers
  const position = positionAfter(override);
  if (position === "on") return { ...labels, keep: "Keep off", end: "Turn on now" };
  if (position === "off") return { ...labels, keep: "Keep on", end: "Turn off now" };
  if (expiry !== undefined) return { ...labels, ...expiry.labels };
  if (isShort(current)) labels.keep = `Keep ${current}`;
  if (isShort(back)) labels.end = `Back to ${back} now`;
  return labels;
}

/**
 * "on" or "off", if the end of an override flips a switch.
 * @param {Override} override
 */
export function positionAfter({ current, back, expiry }) {
  if (current === "false" && back === "true") return "on";
  if (current === "true" && back === "false") return "off";
  return expiry?.turns;
}

/**
 * Whether another override shows when this one expires.
 * @param {Override} override
 */
export const uncovers = ({ beneath, until = 0 }) => beneath !== undefined && beneath.until > until;

/** @param {string} [json] */
const isShort = (json) => json !== undefined && json.length <= VALUE_LENGTH_MAX;
