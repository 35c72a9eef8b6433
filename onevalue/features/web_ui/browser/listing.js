// Which rows the list shows, and in which order: the search, the filters and the sort order of the URL.

import { byId, setIfChanged, setText } from "./dom.js";
import { adjust, inView, route } from "./route.js";
import { hasWords } from "./search.js";
import { touchesScope } from "./session.js";
import { AUTHOR, forDevice } from "./storage.js";
import { capitalized, sentence } from "./words.js";

const UNCHANGED_HINT =
  "These flags have been fully on or off for 30 days. Remove one from the code first, and then here. " +
  "Keep the kill switches.";
const SILENT_HINT = "A switch on an error path may go unchecked for a year. Search the code before you remove one.";
const NO_SILENCE_HINT = "This node cannot tell which flags have no reported check.";

const STATES = {
  on: ({ status }) => status === "on",
  partly: ({ status }) => status === "partly on",
  off: ({ status }) => status === "off",
  problems: ({ problems }) => problems !== undefined,
};

const changedAt = ({ by }) => by?.time ?? 0;

/** Each order other than by name: how it compares two rows, and the heading under which it puts a row. */
const ORDERS = {
  owner: {
    compare: (one, other) =>
      Number(!one.owner) - Number(!other.owner) || (one.owner ?? "").localeCompare(other.owner ?? ""),
    heading: ({ owner }) => owner ?? "No owner",
  },
  newest: { compare: (one, other) => changedAt(other) - changedAt(one), heading: () => "Newest change first" },
  oldest: { compare: (one, other) => changedAt(one) - changedAt(other), heading: () => "Oldest change first" },
};

const chosen = (table, name) => (Object.hasOwn(table, name) ? table[name] : undefined);

export const isPlainSwitch = ({ text }) => text === "true" || text === "false";

/** A plain switch that never changes is usually a kill switch, and no finished launch. */
const isListedApart = (row) => route.filter === "unchanged" && isPlainSwitch(row);

/** Whether flags are listed by name, under their groups. */
export const isByName = () => chosen(ORDERS, route.sort) === undefined && route.filter !== "unchanged";

/** The rows in the order of the URL, which is not by group. */
export function sorted(rows) {
  const compare = chosen(ORDERS, route.sort)?.compare ?? (() => 0);
  return [...rows].sort((one, other) => isListedApart(one) - isListedApart(other) || compare(one, other));
}

/** The heading under which that order puts a row. */
export function headingOf(row) {
  const heading = chosen(ORDERS, route.sort)?.heading(row);
  if (!isListedApart(row)) return heading ?? "Ready to remove";
  return ["Plain switches, perhaps kill switches", heading].filter(Boolean).join(" · ");
}

/** Whether these texts have all words of the search. */
export const matchesSearch = (texts) => hasWords(route.q, texts);

/** Return a function that says whether a row belongs in the view that the URL describes. */
export function matcher({ access }, now, overrideOf, checks, offReasons) {
  const midnight = new Date(now * 1000).setHours(0, 0, 0, 0) / 1000;
  const me = access.author || forDevice.get(AUTHOR);
  const filters = {
    overridden: (data) => overrideOf(data) !== undefined,
    today: ({ by }) => by?.time >= midnight,
    mine: ({ names, owner, by }) => touchesScope(access, names) || (me && [owner, by?.author].includes(me)),
    unchanged: (data) => checks.isRemovable(data, now),
    silent: (data) => checks.isSilent(data),
  };
  const tests = [chosen(filters, route.filter), chosen(STATES, route.state)].filter(Boolean);
  return (data) => {
    if (!inView(data.path) || !tests.every((test) => test(data))) return false;
    const exceptions = (data.exceptions ?? []).flatMap(({ name, text, who }) => [name, text, who]);
    const mayHaveKills = route.q !== "" && (data.on === false || overrideOf(data) !== undefined);
    const writes = [data.by, data.off_by, ...(mayHaveKills ? offReasons.recentWrites(data) : [])];
    const credits = writes.flatMap((write) => [write?.author, write?.message]);
    return matchesSearch([data.path, data.title, data.text, data.description, data.owner, ...exceptions, ...credits]);
  };
}

/** The bar above the list. */
export class ListTools {
  constructor() {
    this.chips = byId("list-tools").querySelectorAll("button");
    for (const chip of this.chips) {
      const [field, name] = settingOf(chip);
      chip.addEventListener("click", () => adjust({ [field]: route[field] === name ? "" : name }));
    }
    byId("sort").addEventListener("change", ({ target }) => adjust({ sort: target.value }));
  }

  /** `hasProblems` says whether any key has one, and `overview` is that of checks.js. */
  render({ isShown, hasProblems, overview }) {
    byId("list-tools").hidden = !isShown;
    byId("with-problems").hidden = !hasProblems && route.state !== "problems";
    const silence = overview?.silence || (route.filter === "silent" ? "no reported check" : "");
    setText("silent", capitalized(silence));
    for (const chip of this.chips) {
      const [field, name] = settingOf(chip);
      setIfChanged(chip, "aria-pressed", String(route[field] === name));
    }
    const sort = chosen(ORDERS, route.sort) === undefined ? "" : route.sort;
    if (byId("sort").value !== sort) byId("sort").value = sort;
    setText("list-hint", isShown ? hintOfFilter(overview) : "");
  }
}

function hintOfFilter(overview) {
  if (route.filter === "unchanged") return UNCHANGED_HINT;
  if (route.filter !== "silent" || overview === undefined) return "";
  if (!overview?.silence) return NO_SILENCE_HINT;
  return [sentence(overview.not_reporting), SILENT_HINT].filter(Boolean).join(" ");
}

/** The field of the URL that a button sets, and its value. */
const settingOf = (chip) => Object.entries(chip.dataset)[0];
