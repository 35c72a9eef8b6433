// What the undo dialog says: which keys an undo changes, and why it is not possible.

import { byId, element } from "./dom.js";
import { changes } from "./history.js";
import { indented, parsed } from "./json.js";
import { storiesOf } from "./narration.js";
import { inScope, namesOf, startsWith, whyLocked } from "./session.js";
import { clock, quoted, reasonOf } from "./words.js";

const KEYS_NAMED_MAX = 3;
const NO_OBJECT = { open: "{", members: [] };

/** The keys that differ between two JSON documents, each as a list of names. A list is one key. */
export const changedKeys = (before, after) => changedBelow([], parsed(before), parsed(after));

function changedBelow(names, before = NO_OBJECT, after = NO_OBJECT) {
  const isAddedOrRemoved = before === NO_OBJECT || after === NO_OBJECT;
  if (before.open !== "{" || after.open !== "{")
    return isAddedOrRemoved || indented(before) !== indented(after) ? [names] : [];
  const olds = fieldsOf(before);
  const news = fieldsOf(after);
  const fields = [...new Set([...olds.keys(), ...news.keys()])];
  if (fields.length === 0 && isAddedOrRemoved) return [names];
  return fields.flatMap((name) => changedBelow([...names, JSON.parse(name)], olds.get(name), news.get(name)));
}

const fieldsOf = (tree) => new Map(tree.members.map((field) => [field.name, field]));

/** Describe the write `undone` as History does. Its undo replaces the JSON document `current` with `wanted`. */
export async function describeUndone(undone, current, wanted, now) {
  const trees = [parsed(wanted), parsed(current)];
  const differences = changedBelow([], ...trees).map((names) => {
    const [old, next] = trees.map((tree) => textAt(tree, names));
    return { path: `.${names.map(quoted).join(".")}`, old, new: next };
  });
  const [story] = await storiesOf([differences.map(({ path, ...sides }) => ({ key: path, ...sides }))]);
  const reason = reasonOf(undone);
  const who = element("b", { text: undone.author || undone.origin });
  const rest = [clock(undone.time, now), reason].filter(Boolean).join(" · ");
  const about = element("p", { class: "muted small" }, who, ` · ${rest}`);
  if (differences.length === 0) return [about];
  return [...changes({ differences, differences_count: differences.length }, story), about];
}

function textAt(tree, names) {
  let found = tree;
  for (const name of names) found = found?.members?.find((field) => field.name === JSON.stringify(name));
  return found && indented(found);
}

function listed(keys) {
  const paths = [...new Set(keys.map((names) => names.map(quoted).join(".") || "the whole document"))];
  const named = paths.slice(0, KEYS_NAMED_MAX);
  if (paths.length > named.length) named.push(`${paths.length - named.length} more`);
  return new Intl.ListFormat("en-GB").format(named);
}

/** Why the token may not undo a change of these keys; "" if it may. A rollout scope is enough for a rollback. */
export function scopeProblem(access, keys, isRollback) {
  if (access.scope === undefined) return "";
  const locked = keys.filter((names) => (isRollback ? !inScope(access, names) : whyLocked(access, names) !== ""));
  if (locked.length === 0) return "";
  return `You cannot undo this change of ${listed(locked)}. ${whyLocked(access, locked[0])}.`;
}

/** A warning about the `keys` that are not within the described `paths`; "" if there are none. */
export function otherKeysWarning(keys, paths) {
  const described = paths.map(namesOf);
  // A list is one key, but a path may name its element.
  const others = keys.filter((names) => !described.some((path) => startsWith(names, path) || startsWith(path, names)));
  return others.length === 0 ? "" : `The undo also reverts ${listed(others)}, which changed with it.`;
}

/** A warning about the described `paths` that an undo of `keys` leaves alone; "" if there are none. */
export function keptKeysWarning(keys, paths) {
  const isReverted = (path) => keys.some((names) => startsWith(names, path) || startsWith(path, names));
  const kept = paths.map(namesOf).filter((path) => !isReverted(path));
  return kept.length === 0 ? "" : `The undo does not revert ${listed(kept)}, which another write changed.`;
}

/** Put the JSON diff behind a toggle, or show it without one. */
export function foldDiff(isFolded) {
  byId("diff-box").open = !isFolded;
  byId("diff-toggle").hidden = !isFolded;
}

/** What to do if this node's history lacks a change. `host` accepted the write, if that is known. */
export function unknownStateAdvice(host, ownHost) {
  const byHand = "set the key back yourself. Its history shows the earlier value.";
  if (host === undefined || host === ownHost)
    return `This change is too old to undo: ${ownHost} keeps only the latest writes of all teams. Instead, ${byHand}`;
  const why = `This change is too old to undo, or ${ownHost} cannot get it from ${host}.`;
  return `${why} Try the page of ${host}, where it was made, or ${byHand}`;
}
