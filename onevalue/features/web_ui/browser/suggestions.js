// The attributes and values that flags and segments already use, and the attributes that programs pass.

import { element } from "./dom.js";
import { isWithin } from "./route.js";

/**
 * @typedef {object} Suggestions
 * @property {Map<string, Map<string, number>>} used how often flags and segments have each value of each attribute
 * @property {string[]} passed the attributes that programs pass
 */

export const BUILT_IN = new Map([
  ["users", "user ID"],
  ["segments", "segment"],
]);

/**
 * @param {any[]} rows those of all keys
 * @param {string} path the key or group that gets the rule, which decides the segments that it can use
 * @param {string[]} [passed]
 * @returns {Suggestions}
 */
export function suggestionsFor(rows, path, passed = []) {
  /** @type {Suggestions["used"]} */
  const found = new Map();
  /** @type {(attribute: string, values: string[]) => void} */
  const add = (attribute, values) => {
    const known = found.get(attribute) ?? new Map();
    for (const value of values) known.set(value, (known.get(value) ?? 0) + 1);
    found.set(attribute, known);
  };
  for (const { audience = {} } of rows) {
    const { lists = [], kept_out: keptOut = [], rules = [], kept_out_rules: keptOutRules = [] } = audience;
    for (const [attribute, names] of [...lists, ...keptOut]) add(attribute, names);
    for (const rule of [...rules, ...keptOutRules]) {
      for (const { attribute, values } of rule.conditions) add(attribute, values);
      if (rule.percent_by !== undefined) add(rule.percent_by, []);
    }
  }
  const segments = rows.filter(({ control, scope }) => control === "segment" && isWithin(path, scope));
  found.set("segments", new Map(segments.map(({ names }) => [names.at(-1), 1])));
  found.set("users", new Map());
  return { used: found, passed };
}

/**
 * The options of a field for an attribute. Those that programs pass come first, since only they can match.
 * @param {Suggestions} suggestions
 * @returns {HTMLOptionElement[]}
 */
export function attributeOptions({ used, passed }) {
  const names = new Set([...passed, ...[...used.keys()].sort()]);
  return [...names].map((value) => {
    const label = BUILT_IN.get(value) ?? (passed.includes(value) && "passed by programs");
    return element("option", { value, label });
  });
}

/**
 * Point out `de`, where more flags have `DE`. A mistake that was saved once must not silence the hint.
 * @param {Suggestions} suggestions
 * @param {string} attribute
 * @param {string[]} values
 */
export function spellingHint(suggestions, attribute, values) {
  const counts = suggestions.used.get(attribute) ?? new Map();
  const rarestFirst = [...counts.keys()].sort((one, other) => counts.get(one) - counts.get(other));
  const commonest = new Map(rarestFirst.map((value) => [value.toLowerCase(), value]));
  for (const typed of values) {
    const usual = commonest.get(typed.toLowerCase());
    if (usual === undefined || values.includes(usual)) continue;
    if (counts.get(usual) > (counts.get(typed) ?? 0))
      return `Other flags have “${usual}”, which “${typed}” does not match.`;
  }
  return "";
}
