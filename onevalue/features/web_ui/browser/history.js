// The latest changes: each with its author, reason and replication time, and recent events.

import { button, byId, element, keyLink, lock, refresh, setText } from "./dom.js";
import { storiesOf, storyLine, untold } from "./narration.js";
import { whyNoUndo, whyUnavailable } from "./session.js";
import { clock, duration, withEndTime } from "./words.js";

const ROWS_MAX = 5;
const ROLLED_BACK = "taken back"; // the name of this rollout step in the API

const pathsOfButton = new WeakMap(); // the paths that each Undo button would revert

export class HistoryView {
  /**
   * `undo(change, lines)` is called when the user wants to undo a change, with elements that describe it.
   * `redraw()` is called when there is more to show.
   */
  constructor(undo, redraw) {
    this.undo = undo;
    this.redraw = redraw;
    this.rendered = null;
    this.stories = new Map(); // by the tag of each listed state
  }

  render(page) {
    if (page.history === null) return;
    if (page.history !== this.rendered) {
      this.rendered = page.history;
      const { states, events } = this.rendered;
      const now = page.now();
      const rows = states.filter((state) => state.generation > 0).slice(0, ROWS_MAX);
      const items = rows.map((state) => this.row(state, states[states.indexOf(state) + 1], now));
      lockUndoButtons(items, page); // first, so that unchanged rows equal those that are shown
      refresh(byId("history"), items);
      if (rows.length === 0) byId("history").append(element("li", { class: "muted", text: "No changes yet." }));
      byId("events").replaceChildren(...events.map((event) => eventRow(event, now)));
      setText("events-host", page.hosts?.name ?? "this node");
      if (page.state?.has_keys) this.loadStories(rows);
    }
    lockUndoButtons(byId("history").children, page);
  }

  /** Get the words for the states that have none yet, one request at a time. Until then, they are shown as JSON. */
  async loadStories(states) {
    if (this.isLoading || states.every(({ tag }) => this.stories.has(tag))) return;
    this.isLoading = true;
    const stories = await storiesOf(states.map(changesOf));
    this.stories = new Map(states.map(({ tag }, at) => [tag, stories[at]]));
    this.isLoading = false;
    this.rendered = null;
    this.redraw();
  }

  row(state, previous, now) {
    const change = { tag: state.tag, time: state.time, paths: state.differences.map(({ path }) => path) };
    const describe = () => [...changes(state, this.stories.get(state.tag), listedLine), about(state, now)];
    const what = element("div", {}, ...describe());
    if (state.differences_count === 0 && state.generation > previous?.generation + 1) {
      const text = "This node missed earlier writes, which this write may have reverted.";
      what.append(element("p", { class: "muted small", text }));
    }
    const row = element("li", { "data-tag": state.tag }, time(state.time, now), what);
    if (state.rollout !== ROLLED_BACK) row.append(undoButton(change, now, () => this.undo(change, describe())));
    return row;
  }
}

/** The Undo button of a row. */
export function undoButton({ time: at, paths }, now, press) {
  const node = button("Undo", press, { "aria-label": `Undo the change of ${clock(at, now)}` });
  pathsOfButton.set(node, paths);
  return node;
}

/** Enable the Undo button of each row, or disable it with the reason as its title. */
export function lockUndoButtons(rows, page) {
  for (const row of rows) {
    const undo = row.querySelector(":scope > button");
    if (undo === null) continue;
    lock(undo, whyNoUndo(page.access, pathsOfButton.get(undo)) || whyUnavailable(page));
  }
}

/** A write as `storiesOf` takes it. A difference with its own note or author keeps its line, which shows them. */
export function changesOf({ differences, message }) {
  return differences.map(({ path, old, new: next, note, by }) =>
    note === undefined && by === undefined ? { key: path, old, new: next, message } : {},
  );
}

/** The time of a change. */
export function time(at, now) {
  return element("time", { text: at > 0 ? clock(at, now) : "–", title: new Date(at * 1000).toLocaleString() });
}

/** One changed key: its path, then the old and new JSON. */
export function changeLine({ path, old, new: now, by, note }, named = path !== ".") {
  const line = element("p", { class: "change" }, ...(named ? [keyLink(path)] : []));
  if (named && (old ?? now) !== undefined) line.append(": ");
  if (old !== undefined) line.append(element("del", { text: old }));
  if (old !== undefined && now !== undefined && old !== now) line.append(" → ");
  if (now !== undefined) line.append(element("ins", { text: now }));
  if (old === now) line.querySelector("del")?.remove();
  if (path !== "." && (old === undefined) !== (now === undefined))
    line.append(now === undefined ? " removed" : " added");
  if (note !== undefined) line.append(` (${note})`);
  if (by !== undefined) line.append(element("span", { class: "muted small", text: ` by ${by}` }));
  return line;
}

/** Like `changeLine`, but say in words that an object was added, removed or replaced. Its JSON would be truncated. */
function listedLine(change) {
  const { path, old, new: next, by, note } = change;
  if (note !== undefined || ![old, next].some((json) => json?.startsWith("{"))) return changeLine(change);
  let what = "replaced";
  if (old === undefined) what = path === "." ? "written" : "added";
  if (next === undefined) what = "removed";
  const line = element("p", { class: "story" }, keyLink(path), `: ${what}`);
  if (by !== undefined) line.append(element("span", { class: "muted small", text: ` by ${by}` }));
  return line;
}

/** One line for the rollout step, one per flag in the `story`, and one per other key with its old and new JSON. */
export function changes(change, story = untold(change.differences), lineOf = changeLine) {
  const { differences, differences_count: count, rollout } = change;
  const others = differences.filter((_, at) => story.others.includes(at));
  const lines = [...story.lines.map((line) => storyLine(line)), ...others.map((other) => lineOf(other))];
  const more = count - differences.length;
  if (more > 0) lines.push(element("p", { class: "muted small", text: `and ${more} more` }));
  const step = rollout === ROLLED_BACK ? "rolled back" : rollout; // programs may depend on the node's words
  if (step !== undefined) lines.unshift(element("p", { text: `rollout: ${step}` }));
  else if (count === 0) lines.push(element("p", { class: "muted", text: "same value" }));
  return lines;
}

/** Author, reason and replication time. */
function about(state, now) {
  const { author, origin, spread_s: spread } = state;
  const who = element("b", { text: author ?? `at ${origin || "an unknown node"}` });
  const soon = typeof spread === "number" && `replicated in ${duration(spread)}`;
  const reason = withEndTime(state, now).replace(/^rollout taken back: /, "");
  const line = element("p", { class: "muted small" }, who, reason ? ` · ${reason}` : "");
  if (soon) line.append(element("span", { class: "detail", text: ` · ${soon}` }));
  return line;
}

function eventRow({ text, time: at, times }, now) {
  return element("li", {}, time(at, now), times > 1 ? `${text} (${times} times)` : text);
}
