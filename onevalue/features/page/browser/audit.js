// The cluster's audit trail, one row per write and a page at a time: for one key, or filtered by key, author and age.

import { byId, element, refresh, setIfChanged, setText } from "./dom.js";
import { exceptionsKey } from "./exceptions.js";
import { changeLine, lockUndoButtons, time, undoButton } from "./history.js";
import { storiesOf, storyLine } from "./narration.js";
import { fetchBody } from "./requests.js";
import { adjust, linkTo, route } from "./route.js";
import { counted, quoted, sentence, withEndTime } from "./words.js";

const PAGE_SIZE = 26; // entries. The last write waits for the next page, which may have more of its entries.
const SEARCHED_MAX = 200; // entries, among which a key's newest change is looked for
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
const FIELDS = { "audit-key": "key", "audit-author": "author", "audit-days": "days" };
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
    byId("audit-filters").addEventListener("input", () => {
      clearTimeout(this.typing);
      const fields = Object.entries(FIELDS).map(([id, name]) => [name, byId(id).value.trim()]);
      this.typing = setTimeout(() => adjust(Object.fromEntries(fields)), TYPING_PAUSE_MS);
    });
    byId("audit-more").addEventListener("click", () => this.load(this.next));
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
    const queryKey = JSON.stringify([page.view, route.key, route.author, route.days, page.access]);
    if (queryKey !== this.queryKey) {
      this.queryKey = queryKey;
      byId("audit-entries").replaceChildren();
      byId("audit-more").hidden = true; // its cursor belongs to the previous filters
      setText("audit-note", "");
      byId("audit-latest").hidden = true;
      for (const [id, name] of Object.entries(FIELDS))
        if (byId(id) !== document.activeElement) byId(id).value = route[name].replace(/^\./, "");
    } else {
      // New changes are shown only on the first page: later ones must not move while someone reads them.
      const isDue = performance.now() - this.loadedAt > REFRESH_PAUSE_MS;
      if (page.state.tag === this.tag || this.isPaged || this.isLoading || !isDue) return;
    }
    this.load(null);
  }

  async load(cursor) {
    const requestId = ++this.requestId;
    const { page } = this;
    this.tag = page.state.tag;
    this.isPaged = cursor !== null;
    this.isLoading = true;
    const since = Number(route.days) > 0 ? Math.max(0, Math.floor(page.now() - route.days * 86400)) : "";
    const all = { path: route.key, author: route.author, since, cursor, limit: PAGE_SIZE };
    const query = new URLSearchParams(Object.entries(all).filter(([, value]) => value));
    const found = await fetchBody(`v1/audit?${query}`).then(JSON.parse, (error) => error);
    const earlier = cursor === null ? [] : this.incomplete;
    const writes = found instanceof Error ? [] : byWrite([...earlier, ...found.entries]);
    const incomplete = found.next !== null && writes.length > 1 ? writes.pop() : [];
    const stories = await storiesOf(writes.map((entries) => entries.map(changeOf)));
    if (requestId !== this.requestId) return;
    this.isLoading = false;
    this.loadedAt = performance.now();
    if (found instanceof Error) {
      if (found.status !== 400) this.tag = undefined; // so that `render` tries again
      return setText("audit-note", sentence(`cannot load the history: ${found.message}`));
    }
    this.incomplete = incomplete;
    const rows = writes.map((entries, at) => this.row(entries, stories[at], page.now()));
    lockUndoButtons(rows, page);
    if (cursor === null) this.showFirstPage(rows);
    else {
      this.displaced?.remove(); // it belongs to a later page
      byId("audit-entries").append(...rows);
    }
    this.next = found.next;
    if (found.next === null && byId("audit-more") === document.activeElement) rows[0]?.querySelector("a")?.focus();
    byId("audit-more").hidden = found.next === null;
    const more = found.gaps.length > GAPS_SHOWN_MAX ? `; and ${found.gaps.length - GAPS_SHOWN_MAX} more` : "";
    const texts = found.gaps.slice(0, GAPS_SHOWN_MAX).map(({ text }) => text);
    const gaps = texts.join("; ") + more;
    const none = byId("audit-entries").children.length === 0 ? "No changes." : "";
    setText("audit-note", gaps === "" ? none : `Changes may be missing: ${gaps}.${historyHint(found.gaps)}`);
    byId("audit-latest").hidden = !found.gaps.some(isOutOfReach);
    this.redraw();
  }

  /** The row that has the keyboard focus stays, even if newer changes have pushed it off the page. */
  showFirstPage(rows) {
    const focused = document.activeElement?.closest("#audit-entries > li");
    const at = rows.findIndex((row) => row.dataset.write === focused?.dataset.write);
    const shown = [...rows];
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

/** Return the newest change of a key and the `lines` that describe it, or null. Throws like `fetchBody`. */
export async function newestChangeOf(path, isRollingOut) {
  const query = new URLSearchParams({ path, limit: SEARCHED_MAX });
  const found = JSON.parse(await fetchBody(`v1/audit?${query}`));
  const writes = byWrite(found.entries);
  const isRunningStage = (write) => isRollingOut && write === writes[0] && write.some(({ event }) => event === "stage");
  const entries = writes.find((write) => isUndoable(write) || isRunningStage(write));
  if (entries === undefined) return null;
  const [story] = await storiesOf([entries.map(changeOf)]);
  return { change: undoTargetOf(entries), lines: describe(entries, story, true) };
}

const isUndoable = (entries) => entries.some(({ event }) => UNDOABLE_EVENTS.includes(event));

function undoTargetOf(entries) {
  const { tag, time, host } = entries[0];
  const changed = entries.filter(({ event }) => event !== "unchanged");
  return { tag, time, host, paths: changed.map(({ key }) => key) };
}

const writeIdOf = ({ id, tag, time, host }) => (tag === "" ? id : `${tag} ${time} ${host}`);

/** Group entries by the write that made them. Each change of a token is a write of its own. */
function byWrite(entries) {
  const writes = new Map();
  for (const entry of entries) {
    const id = writeIdOf(entry);
    if (!writes.has(id)) writes.set(id, []);
    writes.get(id).push(entry);
  }
  return [...writes.values()];
}

const changeOf = ({ key, old_text: old, new_text: next, event, ttl }) => ({ key, old, new: next, event, ttl });

/** The lines of a write. In a key's own view they omit its name, unless `namesKey` is set. */
function describe(entries, story, namesKey = false) {
  const { author, host } = entries[0];
  const message = withEndTime(entries[0], Date.now() / 1000);
  const others = story.others.map((at) => entries[at]).reverse(); // by key
  const lines = story.lines.map((line) => storyLine(line, namesKey || line.path !== route.key));
  const detailed = entries.filter((entry) => others.includes(entry) || !TOLD_EVENTS.includes(entry.event));
  const details = new Set(detailed.map(detailOf));
  const who = author === "" ? [] : [element("a", { href: linkTo({ view: "history", author }), text: author }), " "];
  const rest = [`at ${host}`, ...details, message].filter(Boolean).join(" · ");
  const about = element("p", { class: "muted small" }, ...who, rest);
  return [...lines, ...others.map((entry) => foldedLine(entry, namesKey)), about];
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
