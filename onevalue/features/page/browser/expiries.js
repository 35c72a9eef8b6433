// Match the node's temporary overrides with the words that the rows have for those inside flags and segments.

import { uncovers } from "./override_labels.js";
import { isWithin } from "./route.js";

/**
 * Return the overrides that programs read, with one entry for each overridden field of a flag. That entry has an
 * `expiry`: the `flag`, a `subject` such as "acme's trial", and an `outcome`. Inside a rule, it also has that `rule`.
 * For an exception, `flag` is its setting. The override of a whole key gets that key's `current` JSON.
 *
 * If trials have created the list `users`, the node reports the last of them as the removal of that list. Ending that
 * key would end every trial, so the entry gets the path of its own name instead.
 */
export function withExpiries(pending, rows) {
  const temporary = pending.filter(({ covered }) => !covered);
  const expiring = rows.flatMap((row) => (row.expiring ?? []).map((field) => ({ ...field, flag: row.path })));
  return temporary.flatMap((override) => {
    const deeper = temporary.filter(({ path }) => path.startsWith(`${override.path}.`));
    const isOwn = ({ path }) => isWithin(path, override.path) && !deeper.some((other) => isWithin(path, other.path));
    const fields = expiring.filter((field) => isOwn(field) && !isWithin(field.flag, override.path));
    // It is of a whole key, or the rows are older than the overrides.
    if (fields.length === 0) return [{ ...override, current: rows.find(({ path }) => path === override.path)?.text }];
    const entryOf = ({ path, names, ...expiry }) => ({ ...override, path, names, expiry: wordsOf(override, expiry) });
    return fields.map(entryOf);
  });
}

/** A row's words describe the return to the permanent value, but another override may come first. */
function wordsOf(override, expiry) {
  if (!uncovers(override)) return expiry;
  const isSwitch = override.path === `${expiry.flag}.enabled` && override.back !== undefined;
  const outcome = isSwitch ? `will be ${override.back === "true" ? "on" : "off"}` : `${expiry.subject} ends`;
  return { ...expiry, outcome, turns: undefined };
}
