// What the confirmation shows of a preview. The node's review supplies every sentence.

import { element } from "./dom.js";
import { forecastTable } from "./forecast.js";
import { changes } from "./history.js";
import { effectLines } from "./previews.js";
import { sentence, withLocalTimes } from "./words.js";

/**
 * @typedef {{name: string, old: string, new: string}} Fact
 * @typedef {[name: string, text: string, isResult: boolean]} Term
 */

/**
 * @param {any} preview
 * @param {{summary?: string}} request A `summary` replaces the JSON.
 * @param {number} time
 */
export function previewLines(preview, { summary }, time) {
  const advice = preview.advice ? [element("p", { text: sentence(withLocalTimes(preview.advice)) })] : [];
  /** @type {Fact[]} */
  const facts = preview.comparison ?? [];
  const more = facts.map(({ name, old, new: next }) => ({ label: name, now: old, after: next, differs: true }));
  const table = forecastTable(preview, time, more);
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
  const terms = preview.is_new ? creation(preview.path, facts[0]) : facts.flatMap(beforeAndAfter);
  const items = terms.flatMap(([name, text, isResult]) => [
    element("dt", { class: !isResult && "before", text: name }),
    element("dd", { class: isResult ? "after" : "before", text }),
  ]);
  return [element("dl", { class: "comparison" }, ...items)];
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
