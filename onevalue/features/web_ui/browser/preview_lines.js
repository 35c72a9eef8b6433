// What the confirmation shows of a preview. The node's review supplies every sentence.

import { element } from "./dom.js";
import { forecastTable } from "./forecast.js";
import { changes } from "./history.js";
import { effectLines } from "./previews.js";
import { sentence, withLocalTimes } from "./words.js";

/** @typedef {{name: string, old: string, new: string}} Fact */

/**
 * @param {any} preview
 * @param {{summary?: string}} request A `summary` replaces the JSON.
 * @param {number} time
 */
export function previewLines(preview, { summary }, time) {
  const advice = preview.advice ? [element("p", { text: sentence(withLocalTimes(preview.advice)) })] : [];
  /** @type {Fact[]} */
  const facts = preview.comparison ?? [];
  const more = facts.map(({ name, old, new: after }) => ({ label: name, now: old, after, differs: true }));
  const isLabel = (/** @type {Fact} */ { name }) => name === "Description" || name === "Owner";
  const table = forecastTable(preview, time, more, !preview.is_new && facts.some(isLabel));
  const json = preview.hides_json || facts.length > 0 ? [] : changes(preview);
  const rest = summary === undefined ? json : [element("p", { text: summary })];
  const outcome = table.length > 0 ? [...table, ...rest] : result(preview, summary);
  return [...outcome, ...advice, ...effectLines(preview)];
}

/**
 * @param {any} preview
 * @param {string} [summary]
 */
function result(preview, summary) {
  const outcome = preview.outcome ? [element("p", { text: `The flag will be ${preview.outcome}.` })] : [];
  if (preview.differences_count === 0) {
    return [...outcome, element("p", { class: "muted", text: "The value stays as it is." })];
  }
  if (summary !== undefined) return [element("p", { text: summary })];
  /** @type {Fact[]} */
  const facts = preview.comparison ?? [];
  if (facts.length === 0) return preview.hides_json ? outcome : [...outcome, ...changes(preview)];
  const [{ name, old, new: next }] = facts; // the audience. The labels of a new flag are already in the form
  const items = preview.is_new
    ? [...term("Full name", preview.path.slice(1)), ...term(name, sentence(next.replace(/^on: /, "")))]
    : [...term("Now", sentence(old), "before"), ...term("After", sentence(next))];
  return [element("dl", { class: "comparison" }, ...items)];
}

/**
 * @param {string} name
 * @param {string} text
 */
function term(name, text, side = "after") {
  return [element("dt", { class: side === "before" && side, text: name }), element("dd", { class: side, text })];
}
