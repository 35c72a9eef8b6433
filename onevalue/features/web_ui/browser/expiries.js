// Match the node's temporary overrides with the words that the rows have for those inside flags and segments.

import { isWithin } from "./route.js";

/**
 * Return the overrides that programs read, with one entry for each overridden field of a flag. That entry has an
 * `expiry`: the `flag`, a `subject` such as "acme's trial", and an `outcome`. Inside a rule, it also has that `rule`.
 * For an exception, `flag` is its setting. The override of a whole key gets the row's `words` for its buttons.
 * That one, and the override of a switch or a percentage, also get the row's `forecast`.
 *
 * If trials have created the list `users`, the node reports the last of them as the removal of that list. Ending that
 * key would end every trial, so the entry gets the path of its own name instead.
 */
export function withExpiries(pending, rows) {
  const temporary = pending.filter(({ covered }) => !covered);
  const byPath = new Map(rows.filter(({ forecast, expiring }) => forecast ?? expiring).map((row) => [row.path, row]));
  const expiring = rows.flatMap((row) => (row.expiring ?? []).map((field) => ({ ...field, flag: row.path })));
  return temporary.flatMap((override) => {
    const deeper = temporary.filter(({ path }) => path.startsWith(`${override.path}.`));
    const isOwn = ({ path }) => isWithin(path, override.path) && !deeper.some((other) => isWithin(path, other.path));
    const fields = expiring.filter((field) => isOwn(field) && !isWithin(field.flag, override.path));
    // It is of a whole key, or the rows are older than the overrides.
    const { override_words: words, forecast } = byPath.get(override.path) ?? {};
    if (fields.length === 0) return [{ ...override, words, forecast }];
    return fields.map(({ path, names, ...expiry }) => {
      const isOfFlag = expiry.part === expiry.flag || path === `${expiry.flag}.enabled_for.percent`;
      return { ...override, path, names, expiry, forecast: isOfFlag ? byPath.get(expiry.flag).forecast : undefined };
    });
  });
}
