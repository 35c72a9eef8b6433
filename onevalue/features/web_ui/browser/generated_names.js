// The names that the node generates for rules and exceptions (generated_names.py), and what is shown in their place.

const SUFFIX_BYTES = 3;

/** @type {Map<string, string>} */
let titles = new Map();

/** The end of a generated name. Each form draws its own. */
export function randomSuffix() {
  const bytes = crypto.getRandomValues(new Uint8Array(SUFFIX_BYTES));
  return [...bytes].map((byte) => byte.toString(16).padStart(2, "0")).join("");
}

/** @param {{path: string, title?: string}[]} rows those of all keys */
export function rememberTitles(rows) {
  titles = new Map();
  for (const { path, title } of rows) if (title !== undefined) titles.set(path, title);
}

/**
 * What to call a key: "shop.nav", or for the flag of an exception "shop.upload_mb = 500 for the user acme".
 * @param {string} path
 */
export const titleOf = (path) => titles.get(path) ?? path.slice(1);

/** @param {string} path */
export const hasTitle = (path) => titles.has(path);
