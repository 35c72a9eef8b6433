// The cluster's audit trail, one row per write and a page at a time: for one key, or filtered by key, author and age.

import { byId, element, refresh, setIfChanged, setText } from "./dom.js";
import { exceptionsKey } from "./exceptions.js";
import { changeLine, lockUndoButtons, time, undoButton } from "./history.js";
import { storiesOf, storyLine } from "./narration.js";
import { adjust, linkTo, route } from "./route.js";
import { hasWords } from "./search.js";
import { namesOf } from "./session.js";
import { Trail, changeOf, ttlOf, writeIdOf } from "./trail.js";
import { clock, counted, quoted, sentence, withEndTime } from "./words.js";

const PAGE_SIZE = 25; // writes
const SEARCHED_MAX = 50; // writes, among which a key's newest change is looked for
const NARRATED_MAX = 80; // entries of a write. A larger one gets its words when it is opened.
const UNFOLDED_LINES_MAX = 12;
const KEYS_NAMED_MAX = 2;
const GAPS_SHOWN_MAX = 3;
const UNFOLDED_LENGTH_MAX = 500; // characters of JSON
const TYPING_PAUSE_MS = 300;
const REFRESH_PAUSE_MS = 2000; // each request makes the node call other hosts
/** The words for an entry's event, where they differ from its name. */
const EVENTS = {
  set: "",
  action: "",
  dismiss: "",
  extend: "override renewed",
  permanent: "made permanent",
  expire: "",
  stage: "rollout stage",
  promote: "rollout promoted",
  rollback: "rolled back",
  unknown: "previous value unknown",
};
const TOLD_EVENTS = ["override", "extend", "permanent"]; // a story about a flag includes these
const UNDOABLE_EVENTS = ["set", "override", "extend", "permanent", "promote"];
const DROPPED_PREFIX = "schedule cancelled: "; // writing/kinds.py. Its author is whoever scheduled the step
const FIELDS = { "audit-key": "q", "audit-author": "author", "audit-days": "days" };
const OUT_OF_REACH = ["down", "unreachable", "left", "gone"]; // as in audit/command.py

const isOutOfReach = ({ reason }) => OUT_OF_REACH.includes(reason);

/** Names the command that lists the recent writes of a node whose log is unavailable. */
function historyHint(gaps) {
  if (!gaps.some(isOutOfReach)) return "";
  let key = route.key;
  if (/[^\w.-]/.test(key)) key = `'${key.replaceAll("'", "'\\''")}'`;
  return ` Latest changes has the last few writes of all nodes. For more: onevalue history ${key}`.trimEnd();
}

export class AuditView {
  /** `undo` and `redraw` are as for `HistoryView`. */
  constructor(undo, redraw, board) {
    this.board = board;
    this.undo = undo;
    this.redraw = redraw;
    this.requestId = 0; // a counter, to ignore responses to earlier queries
    this.loadedAt = -Infinity;
    byId("audit-filters").addEventListener("submit", (event) => event.preventDefault());
    this.typed = {}; // the fields of the URL that wait for a pause in the typing
    byId("audit-filters").addEventListener("input", ({ target }) => {
      clearTimeout(this.typing);
      this.typed[FIELDS[target.id]] = target.value.trim();
      if (target.id === "audit-key") this.typed.key = ""; // a link names one key, but what is typed is a search
      this.typing = setTimeout(() => {
        adjust(this.typed);
        this.typed = {};
      }, TYPING_PAUSE_MS);
    });
    byId("audit-more").addEventListener("click", () => this.isLoading || this.load(this.trail));
    byId("audit-latest").addEventListener("click", () => {
      byId("history-heading").focus();
      byId("history-card").scrollIntoView({ block: "center" });
    });
  }

  /** A setting's exceptions are stored beside it, so they have their own history. */
  linkToExceptions() {
    const setting = this.board.single?.data;
    const line = byId("audit-exceptions");
    line.hidden = setting?.path !== route.key || setting.exceptions === undefined;
    if (line.hidden) return;
    const key = `.${exceptionsKey(setting.names).map(quoted).join(".")}`;
    setIfChanged(line.firstElementChild, "href", linkTo({ view: "history", key }));
  }

  render(page) {
    this.page = page;
    const shown = page.view === "history" || (page.view === "keys" && route.key !== "");
    byId("audit").hidden = !shown;
    if (!shown) this.queryKey = undefined;
    lockUndoButtons(byId("audit-entries").children, page);
    this.linkToExceptions();
    if (!shown || !page.live) return;
    byId("audit-filters").hidden = page.view !== "history";
    byId("audit-heading").classList.toggle("unseen", page.view === "history");
    const queryKey = JSON.stringify([page.view, route.key, route.q, route.author, route.days, page.access]);
    if (queryKey !== this.queryKey) {
      this.queryKey = queryKey;
      byId("audit-entries").replaceChildren();
      byId("audit-more").hidden = true; // its cursor belongs to the previous filters
      setText("audit-note", "");
      byId("audit-latest").hidden = true;
      const texts = { ...route, q: route.q || route.key.slice(1) };
      for (const [id, name] of Object.entries(FIELDS))
        if (byId(id) !== document.activeElement) byId(id).value = texts[name];
    } else {
      // New changes are shown only on the first page: later ones must not move while someone reads them.
      const isDue = performance.now() - this.loadedAt > REFRESH_PAUSE_MS * Math.max(1, this.trail.requests);
      if (page.state.tag === this.tag || this.isPaged || this.isLoading || !isDue) return;
    }
    this.trail = trailOfRoute(page.now());
    this.load(this.trail);
  }

  /** Show the next page of a trail. */
  async load(trail) {
    const requestId = ++this.requestId;
    const { page } = this;
    this.tag = page.state.tag;
    this.isPaged = trail.requests > 0;
    this.isLoading = true;
    const writes = await trail.read(PAGE_SIZE).catch((error) => error);
    const stories = writes instanceof Error ? [] : await storiesOf(writes.map(changesToNarrate));
    if (requestId !== this.requestId) return;
    this.isLoading = false;
    this.loadedAt = performance.now();
    if (writes instanceof Error) {
      if (writes.status !== 400) this.tag = undefined; // so that `render` tries again
      return setText("audit-note", sentence(`cannot load the history: ${writes.message}`));
    }
    const rows = writes.map((entries, at) => this.row(entries, stories[at], page.now()));
    lockUndoButtons(rows, page);
    if (this.isPaged) {
      this.displaced?.remove(); // it belongs to a later page
      byId("audit-entries").append(...rows);
    } else this.showFirstPage(rows);
    if (!trail.hasMore && byId("audit-more") === document.activeElement) rows[0]?.querySelector("a")?.focus();
    byId("audit-more").hidden = !trail.hasMore;
    const gaps = [...trail.gaps.values()];
    const notes = [extentOf(trail, rows.length, page.now()), describeGaps(gaps)];
    setText("audit-note", notes.filter(Boolean).join(" "));
    byId("audit-latest").hidden = !gaps.some(isOutOfReach);
    this.redraw();
  }

  /** The row that has the keyboard focus stays, even if newer changes have pushed it off. An open row stays open. */
  showFirstPage(rows) {
    const focused = document.activeElement?.closest("#audit-entries > li");
    const at = rows.findIndex((row) => row.dataset.write === focused?.dataset.write);
    const opened = [...byId("audit-entries").querySelectorAll("li:has(details[open])")];
    const shown = rows.map((row) => opened.find(({ dataset }) => dataset.write === row.dataset.write) ?? row);
    this.displaced = undefined;
    if (at >= 0) shown[at] = focused;
    else if (focused) {
      this.displaced = focused;
      shown.push(focused);
    }
    refresh(byId("audit-entries"), shown);
  }

  row(entries, story, now) {
    const what = element("div", {}, ...describe(entries, story));
    const row = element("li", { "data-write": writeIdOf(entries[0]) }, time(entries[0].time, now), what);
    if (!isUndoable(entries)) return row;
    const change = undoTargetOf(entries);
    row.append(undoButton(change, now, () => this.undo(change, describe(entries, story, true))));
    return row;
  }
}

/** The node selects a linked key and the period. Typed words match as in the list's search. */
function trailOfRoute(now) {
  const { author, days, key: path, q } = route;
  const since = Number(days) > 0 ? String(Math.max(0, Math.floor(now - days * 86400))) : "";
  const isOfKey = (entry) => hasWords(q, [entry.key, entry.old_text, entry.new_text, entry.message, entry.author]);
  const isFound = (entry) => isOfKey(entry) && hasWords(author, [entry.author]);
  return new Trail({ path, since }, (entry) => entry.event === "lost" || isFound(entry));
}

/** Say if there is nothing to show, or if a search has stopped before the end of the trail. */
function extentOf(trail, foundCount, now) {
  if (trail.hasMore) return foundCount < PAGE_SIZE ? `Searched back to ${clock(trail.oldest.time, now)}.` : "";
  return byId("audit-entries").children.length === 0 && trail.gaps.size === 0 ? "No changes." : "";
}

function describeGaps(gaps) {
  if (gaps.length === 0) return "";
  const more = gaps.length > GAPS_SHOWN_MAX ? `; and ${gaps.length - GAPS_SHOWN_MAX} more` : "";
  const texts = gaps.slice(0, GAPS_SHOWN_MAX).map(({ text }) => text);
  return `Changes may be missing: ${texts.join("; ")}${more}.${historyHint(gaps)}`;
}

/** Return the newest change of a key and the `lines` that describe it, or null. Throws like `fetchBody`. */
export async function newestChangeOf(path, isRollingOut) {
  const writes = await new Trail({ path }).read(SEARCHED_MAX);
  const isRunningStage = (write) => isRollingOut && write === writes[0] && write.some(({ event }) => event === "stage");
  for (const entries of writes.filter((write) => isUndoable(write) || isRunningStage(write))) {
    const [story] = await storiesOf([changesToNarrate(entries)]);
    // A node has dropped that raise by itself, so the user means an earlier write.
    if (!story.is_cancellation) return { change: undoTargetOf(entries), lines: describe(entries, story, true) };
  }
  return null;
}

const isUndoable = (entries) => entries.some(({ event }) => UNDOABLE_EVENTS.includes(event));

function undoTargetOf(entries) {
  const { tag, time, host } = entries[0];
  const changed = entries.filter(({ event }) => event !== "unchanged");
  return { tag, time, host, paths: changed.map(({ key }) => key) };
}

const changesToNarrate = (entries) => (entries.length > NARRATED_MAX ? [] : entries.map(changeOf));

/** The lines of a write. In a key's own view they omit its name, unless `namesKey` is set. */
function describe(entries, story, namesKey = false) {
  const { author, host } = entries[0];
  const message = withEndTime({ ...entries[0], ttl: ttlOf(entries) }, Date.now() / 1000);
  const others = story.others.map((at) => entries[at]);
  const detailed = entries.filter((entry) => others.includes(entry) || !TOLD_EVENTS.includes(entry.event));
  const details = new Set(detailed.map(detailOf));
  const isByNode = author === "" || entries[0].message.startsWith(DROPPED_PREFIX);
  const who = isByNode ? [] : [element("a", { href: linkTo({ view: "history", author }), text: author }), " "];
  const rest = [`at ${host}`, ...details, message].filter(Boolean).join(" · ");
  const about = element("p", { class: "muted small" }, ...who, rest);
  const isLarge = entries.length > NARRATED_MAX || story.lines.length + others.length > UNFOLDED_LINES_MAX;
  return [...(isLarge ? [foldedWrite(entries, namesKey)] : linesOf(entries, story, namesKey)), about];
}

function linesOf(entries, story, namesKey) {
  const others = story.others.map((at) => entries[at]).reverse(); // by key
  const lines = story.lines.map((line) => storyLine(line, namesKey || line.path !== route.key));
  return [...lines, ...others.map((entry) => foldedLine(entry, namesKey))];
}

/** A write of many keys, such as an import, is one line that opens. */
function foldedWrite(entries, namesKey) {
  const box = element("details", {}, element("summary", { text: summaryOf(entries) }));
  const fill = async () => {
    const [story] = await storiesOf([entries.map(changeOf)]);
    box.append(...linesOf(entries, story, namesKey));
  };
  box.addEventListener("toggle", fill, { once: true });
  return box;
}

/** "A large change of 500 keys in shop", or "A large change of pay and shop". */
function summaryOf(entries) {
  const paths = entries.map(({ key }) => namesOf(key)).filter((names) => names.length > 0);
  const first = paths[0] ?? [];
  const differs = (name, at) => at === first.length - 1 || paths.some((names) => names[at] !== name);
  const depth = first.findIndex(differs);
  const textOf = (names, end) => names.slice(0, end).map(quoted).join(".");
  const keys = [...new Set(paths.map((names) => textOf(names, depth + 1)))].sort();
  if (keys.length <= KEYS_NAMED_MAX) return `A large change of ${keys.join(" and ") || "the whole document"}`;
  if (depth > 0) return `A large change of ${keys.length} keys in ${textOf(first, depth)}`;
  return `A large change of ${keys.slice(0, KEYS_NAMED_MAX).join(", ")} and ${keys.length - KEYS_NAMED_MAX} more`;
}

function detailOf({ event, hosts_count: hosts }) {
  return [EVENTS[event] ?? event, hosts && `on ${counted(hosts, "node")}`].filter(Boolean).join(" ");
}

/** A large write is logged as one long entry, which would bury the other rows. */
function foldedLine(entry, namesKey) {
  const { key, old_text: old = "", new_text: next = "" } = entry;
  const line = entryLine(entry, namesKey);
  if (old.length + next.length <= UNFOLDED_LENGTH_MAX) return line;
  const what = key === "." ? "the whole document" : key.slice(1);
  return element("details", {}, element("summary", { text: `A large change of ${what}` }), line);
}

function entryLine({ key, old_text: old, new_text: next, event }, namesKey) {
  const isNamed = namesKey || key !== (route.key || ".");
  if (event !== "action") return changeLine({ path: key, old, new: next }, isNamed);
  return element("p", { text: `${key} ${next === undefined ? "revoked" : "created"}`, title: next ?? old });
}
