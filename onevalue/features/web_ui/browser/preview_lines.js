// What the confirmation shows of a preview. The node's review supplies every sentence.

import { element } from "./dom.js";
import { terms } from "./forecast.js";
import { changes } from "./history.js";
import { effectLines } from "./previews.js";
import { sentence, withLocalTimes } from "./words.js";

/**
 * @typedef {{name: string, old: string, new: string}} Fact
 * @typedef {[name: string, text: string, isResult: boolean]} Term
 */

/**
 * @param {any} preview
 * @param {{note?: string, reasons?: HTMLElement, summary?: string}} request A `summary` replaces the JSON.
 * @param {HTMLElement} future has the forecasts
 * @returns {HTMLElement[]}
 */
export function previewLines(preview, { note, reasons, summary }, future) {
  /** @type {string[]} */
  const notes = preview.warnings.map(withLocalTimes).map(sentence);
  if (note) notes.push(note);
  if (preview.ends_rollout) notes.push("This ends the rollout that is in progress.");
  if (preview.differences.some((/** @type {any} */ difference) => difference.new === '"DISABLED"'))
    notes.push("While a flag is disabled, programs use the default in their code.");
  const news = notes.map((text) => element("p", { class: "news", text }));
  const advice = preview.advice ? [element("p", { text: sentence(withLocalTimes(preview.advice)) })] : [];
  const outcome = isShownByForecast(preview) ? [] : result(preview, summary);
  return [...outcome, future, ...advice, ...news, ...(reasons ? [reasons] : []), ...effectLines(preview)];
}

/**
 * Whether the key's forecast has all that `result` would say. It lacks labels, and it only counts long lists.
 * @param {any} preview
 */
function isShownByForecast({ path, forecasts = [], comparison = [], differences_count: count }) {
  const own = forecasts.find((/** @type {any} */ each) => each.path === path);
  if (own === undefined || (own.now.length === 1 && own.lost.length === 0)) return false;
  return count === 0 || (comparison.length <= 1 && own.now[0].text !== own.after[0].text);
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
  return [terms(preview.is_new ? creation(preview.path, facts[0]) : facts.flatMap(beforeAndAfter))];
}

/**
 * @param {Fact} fact
 * @returns {Term[]}
 */
function beforeAndAfter({ name, old, new: next }) {
  if (name === "Description" || name === "Owner") {
    return [
      [`${name} now`, old || "None", false],
      [`${name} after`, next || "None", true],
    ];
  }
  return [
    ["Now", sentence(old), false],
    ["After", sentence(next), true],
  ];
}

/**
 * A new flag or segment. Its labels are already in the form.
 * @param {string} path
 * @param {Fact} audience
 * @returns {Term[]}
 */
function creation(path, audience) {
  return [
    ["Full name", path.slice(1), true],
    [audience.name, sentence(audience.new.replace(/^on: /, "")), true],
  ];
}
