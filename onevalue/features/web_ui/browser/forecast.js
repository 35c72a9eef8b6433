// Format the node's forecasts, in the viewer's time zone. See features/schedules/described_forecasts.py.

import { element } from "./dom.js";
import { endTime, sentence, withLocalTimes } from "./words.js";

/**
 * @typedef {{text: string, on: boolean | null, until?: number, by?: string[]}} Period
 * @typedef {{until?: number, label?: string, now: string, after: string, differs: boolean}} Line
 * @typedef {{title?: string, is_altered: boolean, audience_changes: string[], lines: Line[], constant: string}} Table
 * @typedef {Table & {lost: {text: string, at?: number}[]}} Comparison
 */

/**
 * "off until today at 18:03 (set by bob), then on for everyone".
 * @param {Period[]} periods
 * @param {number} now
 */
export function describePeriods(periods, now) {
  const phrases = periods.map(({ text, until, by = [] }) => {
    const authors = by.length === 0 ? "" : ` (set by ${by.join(", ")})`;
    return until === undefined ? text : `${text} until ${endTime(until, now)}${authors}`;
  });
  return phrases.join(", then ");
}

/**
 * A review's warnings, and the steps and overrides that the change cancels.
 * @param {{warnings: string[], forecasts?: Comparison[]}} review
 * @param {number} time
 */
export function warningLines({ warnings, forecasts = [] }, time) {
  const losses = forecasts.flatMap(({ lost }) => lost);
  const texts = losses.map(({ text, at }) => (at === undefined ? text : `${text} ${endTime(at, time)}`));
  texts.unshift(...warnings.map(withLocalTimes));
  return texts.map((text) => element("p", { class: "news", text: sentence(text) }));
}

/**
 * One table for all the forecasts that a change alters, if there are any, and for `more` lines.
 * @param {{forecasts?: Comparison[]}} review
 * @param {number} time
 * @param {Line[]} more
 * @param {boolean} isRequired whether the `more` lines need a table by themselves
 */
export function forecastTable({ forecasts = [] }, time, more = [], isRequired = false) {
  const row = (/** @type {Line} */ { until, label, now, after, differs }) => {
    const when = element("th", { scope: "row", text: until === undefined ? label : `until ${endTime(until, time)}` });
    const result = element("td", {}, differs ? element("mark", { text: after || "none" }) : after);
    return element("tr", {}, when, element("td", { text: now || "none" }), result);
  };
  const across = (/** @type {string | Node} */ content) => element("tr", {}, element("td", { colspan: 3 }, content));
  const altered = forecasts.filter(({ is_altered: isAltered }) => isAltered);
  if (altered.length === 0 && !isRequired) return [];
  const bodies = altered.map(({ title, audience_changes: changes, lines, constant }) => {
    const name = title === undefined ? [] : [across(`${title}:`)];
    const marked = changes.map((text) => across(element("mark", { text })));
    return element("tbody", {}, ...name, ...marked, ...lines.map(row), ...(constant ? [across(constant)] : []));
  });
  const corner = altered.length > 0 ? "Your local time" : "What";
  const names = [corner, "Now", "After"].map((text) => element("th", { scope: "col", text }));
  const head = element("thead", {}, element("tr", {}, ...names));
  return [element("table", { class: "forecast" }, head, element("tbody", {}, ...more.map(row)), ...bodies)];
}
