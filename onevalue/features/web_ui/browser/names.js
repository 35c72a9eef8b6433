// Lists of names, as people type or paste them.

const NAMES_SHOWN_MAX = 50;
const SEPARATOR = /[,;\t\r\n]/;
const NAME = /\s*["“]([^"”]*)["”] *(?=[,;\t\r\n]|$)|[^,;\t\r\n]+/g;
const NUMBERS = /^\d+( +\d+)+$/;
const ARRAY = /^\s*\[([^[\]]*)\]\s*$/;
const ARRAY_CONTENT = /[,"'“]|^[\d\s]*$/; // unlike that of a name such as [bot]
const IN_SINGLE_QUOTES = /(^|,)\s*'([^']*)'\s*(?=,|$)/g;

/** The names in an array as code spells it, such as `["ann", "bob"]`. Undefined for any other text. */
function namesInArray(text) {
  try {
    const items = JSON.parse(text);
    if (Array.isArray(items) && items.every((item) => typeof item === "string")) return [...new Set(items)];
  } catch {
    // It may have single quotes, or none. Numbers are read as text too, because a long ID would be rounded.
  }
  const [, content] = ARRAY.exec(text) ?? [];
  if (content === undefined || !ARRAY_CONTENT.test(content)) return undefined;
  return namesIn(content.replace(IN_SINGLE_QUOTES, '$1"$2"'));
}

/**
 * The distinct names in a list. Quotes keep one together, as in `"Acme, Inc.", globex`.
 * @returns {string[]}
 */
export function namesIn(text) {
  const inArray = namesInArray(text);
  if (inArray !== undefined) return inArray;
  const names = [];
  for (const [typed, inQuotes] of text.matchAll(NAME)) {
    const name = inQuotes ?? typed.trim();
    if (inQuotes === undefined && NUMBERS.test(name)) names.push(...name.split(/ +/));
    else if (name !== "") names.push(name);
  }
  return [...new Set(names)];
}

/** Say which names were found, so that a wrong split shows before it is written. */
export function describeNames(names) {
  const shown = names.slice(0, NAMES_SHOWN_MAX).map((name) => `“${name}”`);
  if (names.length > shown.length) shown.push(`and ${names.length - shown.length} more`);
  return `Found ${names.length} names: ${shown.join(", ")}. To keep a name together, put it in double quotes.`;
}

/** Let a field take a spreadsheet's cells. A browser would join their lines with spaces. */
export function acceptPastedCells(field) {
  field.addEventListener("paste", (event) => {
    const text = event.clipboardData.getData("text/plain").trim();
    const cells = namesInArray(text) ?? text.split(/[\t\r\n]+/);
    if (cells.length < 2) return;
    event.preventDefault();
    field.setRangeText(cells.map(asOneName).join(", "), field.selectionStart, field.selectionEnd, "end");
    field.dispatchEvent(new Event("input", { bubbles: true }));
  });
}

/** A name as it is typed in a list. */
export function asOneName(cell) {
  const name = cell.trim().replace(/[,;]$/, "");
  return SEPARATOR.test(name) && !name.startsWith('"') ? `"${name}"` : name;
}
