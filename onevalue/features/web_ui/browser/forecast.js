// Format the node's forecasts, in the viewer's time zone. See features/schedules/described_forecasts.py.

import { element } from "./dom.js";
import { endTime, sentence } from "./words.js";

/**
 * @typedef {{text: string, on: boolean | null, until?: number, by?: string[]}} Period
 * @typedef {{path: string, now: Period[], after: Period[], lost: {text: string, at?: number}[]}} Comparison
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
 * When a flag's switch next changes, and to which position.
 * @param {Period[]} periods
 */
export function nextFlip(periods = []) {
  const at = periods.findIndex(({ on }) => on !== null && on === !periods[0].on);
  return at < 1 ? undefined : { turns: periods[at].on ? "on" : "off", until: periods[at - 1].until };
}

/**
 * @param {[name: string, text: string, isResult: boolean][]} list
 */
export function terms(list) {
  const items = list.flatMap(([name, text, isResult]) => [
    element("dt", { class: !isResult && "before", text: name }),
    element("dd", { class: isResult ? "after" : "before", text }),
  ]);
  return element("dl", { class: "comparison" }, ...items);
}

/**
 * What a confirmation says about the future. `isCompared` chooses the keys that get "Now" and "After".
 * @param {{path?: string, forecasts?: Comparison[]}} preview
 * @param {number} time
 * @param {(comparison: Comparison) => boolean} isCompared
 */
export function forecastLines({ path: opened, forecasts = [] }, time, isCompared) {
  return forecasts.flatMap((comparison) => {
    const { path, now, after, lost } = comparison;
    const name = path === opened ? [] : [element("p", { text: `${path.slice(1)}:` })];
    const both = terms([
      ["Now", sentence(describePeriods(now, time)), false],
      ["After", sentence(describePeriods(after, time)), true],
    ]);
    const texts = lost.map(({ text, at }) => sentence(at === undefined ? text : `${text} ${endTime(at, time)}`));
    const losses = texts.map((text) => element("p", { class: "news", text }));
    return isCompared(comparison) || losses.length > 0 ? [...name, both, ...losses] : [];
  });
}
