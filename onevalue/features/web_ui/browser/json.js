// Parse, format, diff and merge JSON as a tree of tokens. Numbers keep their spelling, because a browser
// would round integers beyond 2^53.

import { escaped } from "./words.js";

const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*|true|false|null|[[\]{}:,]/g;

/** A token as the node writes it: 1.10 is the number 1.1. */
const asWritten = (token) => (/^-?\d+\.\d+$/.test(token) ? token.replace(/(\.\d+?)0+$/, "$1") : escaped(token));

/** A value as {text}, or as {open, members, close}, each member with its name, which is null in a list. */
export function parsed(json) {
  const parts = json.match(TOKEN).map(asWritten);
  let at = 0;
  const value = () => {
    const open = parts[at++];
    if (open !== "{" && open !== "[") return { text: open };
    const close = open === "{" ? "}" : "]";
    const members = [];
    while (parts[at] !== close) {
      const name = open === "{" ? parts[at] : null;
      if (name !== null) at += 2;
      members.push({ name, ...value() });
      if (parts[at] === ",") at += 1;
    }
    at += 1;
    return { open, members, close };
  };
  return value();
}

/** A tree on many lines, two spaces a level. */
export function indented(tree, margin = "") {
  if (tree.members === undefined) return tree.text;
  if (tree.members.length === 0) return tree.open + tree.close;
  const inner = `${margin}  `;
  const lines = tree.members.map((child) => {
    const name = child.name ? `${child.name}: ` : "";
    return inner + name + indented(child, inner);
  });
  return `${tree.open}\n${lines.join(",\n")}\n${margin}${tree.close}`;
}

/** The field with this name in a parsed response. */
export const member = (tree, name) => tree.members.find((field) => field.name === `"${name}"`);

/** A copy of a tree with the key at `names` replaced, or removed if `text` is undefined. */
export function withKey(tree, names, text) {
  if (names.length === 0) return { ...parsed(text), name: tree.name };
  const name = JSON.stringify(names[0]);
  const rest = names.slice(1);
  const old = tree.members?.find((field) => field.name === name);
  const members = [...(tree.members ?? [])];
  if (rest.length === 0 && text === undefined) return { ...tree, members: members.filter((field) => field !== old) };
  const part = withKey(old ?? { name, open: "{", members: [], close: "}" }, rest, text);
  if (old === undefined) members.push({ ...part, name });
  else members[members.indexOf(old)] = { ...part, name }; // a moved key would be a diff
  return { name: tree.name, open: "{", members, close: "}" };
}

/** The JSON `text`, with 0.0 for 0 wherever `before` has a float, because typed clients refuse an integer there. */
export function withFloats(before, text) {
  const convert = (old, tree) => {
    if (tree.members === undefined) {
      const isFloat = /^-?\d+[.eE]/.test(old?.text ?? "") && /^-?\d{1,15}$/.test(tree.text);
      return isFloat ? { ...tree, text: `${tree.text}.0` } : tree;
    }
    if (old?.open !== tree.open) return tree;
    const olds = new Map(old.members.map((child, at) => [child.name ?? at, child]));
    return { ...tree, members: tree.members.map((child, at) => convert(olds.get(child.name ?? at), child)) };
  };
  const tree = parsed(text);
  const converted = convert(parsed(before), tree);
  return same(tree, converted) ? text : indented(converted);
}

const ROLLOUT = "$rollout";

/** A value without its rollout: what hosts read that are not in the stage. */
export const plain = (tree) => ({
  ...tree,
  name: null,
  members: tree.members?.filter(({ name }) => name !== `"${ROLLOUT}"`),
});

/** The new value of the rollout in a value; undefined without a rollout. */
export const next = (tree) => tree.members && member(member(tree, ROLLOUT) ?? { members: [] }, "next");

const STRING_OR_WHITESPACE = /("[^"\\]*(?:\\.[^"\\]*)*")|[\s\u200b\u2060]+/g;

/** The syntax error in a string, or "" if it is valid JSON. Nodes accept any whitespace, including non-breaking. */
export function syntaxErrorOf(text) {
  if (text.trim() === "") return "Enter a value.";
  try {
    JSON.parse(text.replace(STRING_OR_WHITESPACE, (_, quoted) => quoted ?? " "));
    return "";
  } catch (error) {
    return `Invalid JSON: ${error.message}.`;
  }
}

const COMPARED_MAX = 4_000_000; // pairs of lines, which take some 50 ms

/** A line diff, as [sign, line]: "-" removed, "+" added, " " unchanged. */
export function compared(before, after) {
  const a = before.split("\n");
  const b = after.split("\n");
  let start = 0;
  while (start < a.length && start < b.length && a[start] === b[start]) start += 1;
  let end = 0;
  while (end < a.length - start && end < b.length - start && a.at(-1 - end) === b.at(-1 - end)) end += 1;
  const same = (lines) => lines.map((line) => [" ", line]);
  const changed = between(a.slice(start, a.length - end), b.slice(start, b.length - end));
  return [...same(a.slice(0, start)), ...changed, ...same(a.slice(a.length - end))];
}

/** Diff two lists of lines by their longest common subsequence. */
function between(a, b) {
  if (a.length * b.length > COMPARED_MAX) return [...a.map((line) => ["-", line]), ...b.map((line) => ["+", line])];
  const width = b.length + 1;
  const common = new Uint16Array((a.length + 1) * width); // equal lines from line i of a and line j of b on
  for (let i = a.length - 1; i >= 0; i -= 1) {
    for (let j = b.length - 1; j >= 0; j -= 1) {
      const at = i * width + j;
      common[at] = a[i] === b[j] ? common[at + width + 1] + 1 : Math.max(common[at + width], common[at + 1]);
    }
  }
  const found = [];
  let i = 0;
  let j = 0;
  while (i < a.length || j < b.length) {
    if (i < a.length && j < b.length && a[i] === b[j]) {
      found.push([" ", a[i]]);
      i += 1;
      j += 1;
    } else if (j === b.length || (i < a.length && common[(i + 1) * width + j] >= common[i * width + j + 1])) {
      found.push(["-", a[i]]);
      i += 1;
    } else {
      found.push(["+", b[j]]);
      j += 1;
    }
  }
  return found;
}

/**
 * A three-way merge of `mine` and `theirs`, as {text, hasConflict}. Objects are merged key by key, and anything else
 * is replaced whole, as on the nodes. If both changed the same key, `mine` wins and `hasConflict` is set.
 */
export function merged(base, mine, theirs) {
  let hasConflict = false;
  const merge = (was, own, other) => {
    if (same(own, was)) return other;
    if (same(other, was) || same(other, own)) return own;
    const sides = [was, own, other];
    if (sides.some((side) => side?.open !== "{")) {
      hasConflict = true;
      return own;
    }
    const [before, here, there] = sides.map(({ members }) => new Map(members.map((field) => [field.name, field])));
    const members = namesOf(here, there).map((name) => merge(before.get(name), here.get(name), there.get(name)));
    return { ...own, members: members.filter((field) => field !== undefined) };
  };
  const text = indented(merge(parsed(base), parsed(mine), parsed(theirs)));
  return { text, hasConflict };
}

/** Both trees have the same text, or neither is there. */
const same = (a, b) => (a && indented(a)) === (b && indented(b));

/** The names in `there`, and each that only `here` has behind the one that it follows. */
function namesOf(here, there) {
  const names = [...there.keys()];
  let last = null;
  for (const name of here.keys()) {
    if (!there.has(name)) names.splice(names.indexOf(last) + 1, 0, name);
    last = name;
  }
  return names;
}
