// Match the node's temporary overrides with the words that the rows have for those inside flags and segments.

import { isWithin } from "./route.js";

const SAME_TIME_S = 2; // a row and an override come from different readings of the node's countdown

/**
 * Return the overrides, with one entry for each overridden field of a flag. That entry has an `expiry`: the `flag`, a
 * `subject` such as "acme's trial", and an `outcome`. Inside a rule, it also has that `rule`. For an exception, `flag`
 * is its setting. Each entry has the `words` for its buttons, and its row's `forecast`.
 *
 * If trials have created the list `users`, the node reports the last of them as the removal of that list. Ending that
 * key would end every trial, so the entry gets the path of its own name instead.
 */
export function withExpiries(pending, rows) {
  const byPath = new Map(rows.filter(({ forecast, expiring }) => forecast ?? expiring).map((row) => [row.path, row]));
  const expiring = rows.flatMap((row) => (row.expiring ?? []).map((field) => ({ ...field, flag: row.path })));
  return pending.flatMap((override) => {
    const deeper = pending.filter(({ covered, path }) => !covered && path.startsWith(`${override.path}.`));
    const isOwn = ({ path }) => isWithin(path, override.path) && !deeper.some((other) => isWithin(path, other.path));
    const fields = expiring.filter((field) => isOwn(field) && !isWithin(field.flag, override.path));
    const own = (words = {}) => words.by_timer?.[override.timer] ?? words;
    // It is of a whole key, or the rows are older than the overrides.
    const { override_words: words, forecast } = byPath.get(override.path) ?? {};
    if (fields.length === 0) return [{ ...override, words: own(words), forecast }];
    return fields.map(({ path, names, ...expiry }) => {
      return { ...override, path, names, expiry, words: own(expiry), forecast: byPath.get(expiry.flag).forecast };
    });
  });
}

/** Whether the end of an override is the end of this period of a forecast. */
export const endsWith = (override, period) => Math.abs(override.until - period.until) < SAME_TIME_S;
