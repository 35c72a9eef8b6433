// What happened last: what each state changed, with author, reason, and how soon it was everywhere; and the events.

import { button, byId, element, enable, say } from "./dom.js";
import { clock, duration } from "./words.js";

const ROWS_FIRST = 5;

export class HistoryView {
  /** `undo(state)` is called when a person wants to take a state back. */
  constructor(undo) {
    this.undo = undo;
    this.all = false;
    this.told = null;
    byId("history-all").addEventListener("click", () => {
      this.all = !this.all;
      this.told = null;
      this.render(this.page);
    });
  }

  render(page) {
    this.page = page;
    if (page.history === null) return;
    if (page.history !== this.told) {
      this.told = page.history;
      const { states, events } = this.told;
      const now = page.now();
      const rows = states.filter((state) => state.generation > 0).slice(0, this.all ? Infinity : ROWS_FIRST);
      byId("history").replaceChildren(...rows.map((state) => this.row(state, now)));
      if (rows.length === 0) byId("history").append(element("li", { class: "muted", text: "No change yet." }));
      say("history-all", states.length <= ROWS_FIRST ? "" : this.all ? "Show fewer" : `Show ${states.length}`);
      byId("events").replaceChildren(...events.map((event) => eventRow(event, now)));
      say("events-host", page.hosts?.name ?? "this host");
    }
    for (const each of byId("history").querySelectorAll("button")) enable(each, page.writable);
  }

  row(state, now) {
    const label = `Undo the change of ${clock(state.time, now)}`;
    const undo = button("Undo", () => this.undo(state), { "aria-label": label });
    return element("li", {}, time(state.time, now), element("div", {}, ...changes(state), about(state)), undo);
  }
}

function time(at, now) {
  return element("time", { text: at > 0 ? clock(at, now) : "–", title: new Date(at * 1000).toLocaleString() });
}

/** A line for what was done to a rollout, and for each part that differs: its path, then the old and the new JSON. */
export function changes({ differences, differences_count: count, rollout }) {
  const lines = differences.map(({ path, old, new: now, by }) => {
    const line = element("p", { class: "change" });
    if (path !== ".") line.append(element("span", { class: "path", text: `${path.slice(1)}: ` }));
    if (old !== undefined) line.append(element("del", { text: old }));
    if (old !== undefined && now !== undefined) line.append(" → ");
    if (now !== undefined) line.append(element("ins", { text: now }));
    if (by !== undefined) line.append(element("span", { class: "muted small", text: ` by ${by}` }));
    return line;
  });
  const more = count - differences.length;
  if (more > 0) lines.push(element("p", { class: "muted small", text: `and ${more} more` }));
  if (rollout !== undefined) lines.unshift(element("p", { text: `rollout: ${rollout}` }));
  else if (count === 0) lines.push(element("p", { class: "muted", text: "written again, without a change" }));
  return lines;
}

/** Who, why, and how soon it was everywhere. */
function about({ author, message, origin, spread_s: spread }) {
  const who = element("b", { text: author ?? `at ${origin || "an unknown host"}` });
  const soon = typeof spread === "number" && `on each host that was up in ${duration(spread)}`;
  const rest = [message, soon];
  return element("p", { class: "muted small" }, who, ...rest.filter(Boolean).map((text) => ` · ${text}`));
}

function eventRow({ text, time: at, times }, now) {
  return element("li", {}, time(at, now), times > 1 ? `${text} (${times} times)` : text);
}
