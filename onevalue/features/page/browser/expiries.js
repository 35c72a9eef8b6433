// Match the node's temporary overrides with the words that the rows have for those inside flags and segments.

import { isWithin } from "./route.js";

/**
 * Return the overrides, with one entry for each overridden field of a flag. That entry has an `expiry`, with the
 * `flag`, a `subject` such as "acme's trial", and an `outcome`.
 *
 * If trials have created the list `users`, the node reports the last of them as the removal of that list. Ending that
 * key would end every trial, so the entry gets the path of its own name instead.
 */
export function withExpiries(temporary, rows) {
  const flags = rows.filter(({ expiring }) => expiring !== undefined);
  return temporary.flatMap((override) => {
    const flag = flags.find(({ path }) => override.path.startsWith(`${path}.`));
    if (flag === undefined) return [override];
    const deeper = temporary.filter(({ path }) => path.startsWith(`${override.path}.`));
    const isOwn = ({ path }) => isWithin(path, override.path) && !deeper.some((other) => isWithin(path, other.path));
    const fields = flag.expiring.filter(isOwn);
    if (fields.length === 0) return [override]; // the rows are older than the overrides
    return fields.map(({ path, names, subject, outcome }) => {
      return { ...override, path, names, expiry: { flag: flag.path, subject, outcome } };
    });
  });
}
