// What the undo dialog says: which keys an undo changes, and why it is not possible.

import { byId, element } from "./dom.js";
import { titleOf } from "./generated_names.js";
import { changes, changesOf } from "./history.js";
import { indented, parsed } from "./json.js";
import { storiesOf } from "./narration.js";
import { inScope, namesOf, startsWith, whyLocked } from "./session.js";
import { clock, pathOf, reasonOf } from "./words.js";

const KEYS_NAMED_MAX = 3;
const KEYS_DESCRIBED_MAX = 20;
const PARTS = { enabled: "the switch", enabled_for: "the users", disabled_for: "the exclusions", schedule: "a step" };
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

/** Describe the change from one JSON document to another as History does. `message` is that of its write, if any. */
export async function describeChange(before, after, message) {
  const trees = [parsed(before), parsed(after)];
  const keys = changedBelow([], ...trees);
  if (keys.length === 0) return [];
  const differences = keys.slice(0, KEYS_DESCRIBED_MAX).map((names) => {
    const [old, next] = trees.map((tree) => textAt(tree, names));
    return { path: pathOf(names) || ".", old, new: next };
  });
  const [story] = await storiesOf([changesOf({ differences, message })]);
  return changes({ differences, differences_count: keys.length }, story);
}

/** Who made a write, when and why. */
export function creditLine(write, now) {
  const who = element("b", { text: write.author || write.origin });
  const rest = [clock(write.time, now), reasonOf(write)].filter(Boolean).join(" · ");
  return element("p", { class: "muted small" }, who, ` · ${rest}`);
}

function textAt(tree, names) {
  let found = tree;
  for (const name of names) found = found?.members?.find((field) => field.name === JSON.stringify(name));
  return found && indented(found);
}

/** A field of a flag or an exception has no name that users know. */
function keyTitle(names) {
  const table = names.length - 3;
  if (names[table] === "exceptions") return `an exception of ${keyTitle(names.toSpliced(table, 1).slice(0, -1))}`;
  const at = names.findIndex((name, position) => position > 0 && Object.hasOwn(PARTS, name));
  if (at > 0) return `${PARTS[names[at]]} of ${keyTitle(names.slice(0, at))}`;
  return titleOf(pathOf(names)) || "the whole document";
}

function listed(keys) {
  const paths = [...new Set(keys.map(keyTitle))];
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
