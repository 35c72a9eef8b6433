// The attributes and values that flags and segments already use, for the form of a rule.

import { isWithin } from "./route.js";

/** @typedef {Map<string, Set<string>>} Suggestions The values of each attribute. */

/**
 * @param {any[]} rows those of all keys
 * @param {string} path the key or group that gets the rule, which decides the segments that it can use
 * @returns {Suggestions}
 */
export function suggestionsFor(rows, path) {
  /** @type {Suggestions} */
  const found = new Map();
  /** @type {(attribute: string, values: string[]) => void} */
  const add = (attribute, values) => {
    const known = found.get(attribute) ?? new Set();
    for (const value of values) known.add(value);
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
  found.set("segments", new Set(segments.map(({ names }) => names.at(-1))));
  found.set("users", new Set());
  return found;
}

/**
 * Point out `de`, where other flags have only `DE`.
 * @param {Suggestions} suggestions
 * @param {string} attribute
 * @param {string[]} values
 */
export function spellingHint(suggestions, attribute, values) {
  const known = suggestions.get(attribute) ?? new Set();
  const byLowerCase = new Map([...known].map((value) => [value.toLowerCase(), value]));
  const typed = values.find((value) => !known.has(value) && byLowerCase.has(value.toLowerCase()));
  if (typed === undefined) return "";
  return `Other flags have “${byLowerCase.get(typed.toLowerCase())}”, which “${typed}” does not match.`;
}
