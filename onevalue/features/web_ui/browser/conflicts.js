// Conflicts: changes that a concurrent write to the same key overwrote or hides. Each can be restored or dismissed.

import { button, byId, element, enabled, keyLink, lock, setIfChanged, setText } from "./dom.js";
import { fittedAuthor } from "./fields.js";
import { matchesSearch } from "./listing.js";
import { fetchBody } from "./requests.js";
import { inView } from "./route.js";
import { whyLocked, whyUnavailable } from "./session.js";
import { AUTHOR, forDevice } from "./storage.js";
import { ago, brief, clock, sentence } from "./words.js";

const authorOf = ({ author, origin }) => author || `a client of ${origin || "an unknown node"}`;

export class ConflictsView {
  /** `restore(conflict, who)` is called when the user wants to restore a change. */
  constructor(restore) {
    this.restore = restore;
    this.signature = "";
    byId("dismissing-cancel").addEventListener("click", () => byId("dismissing").close());
    byId("dismissing-form").addEventListener("submit", (event) => {
      event.preventDefault();
      byId("dismissing").close();
      dismiss(this.dismissing.names).catch((error) => setText("conflicts-problem", sentence(error.message)));
    });
  }

  confirmDismissal(conflict) {
    this.dismissing = conflict;
    setText("dismissing-heading", `Dismiss the conflict of ${conflict.path.slice(1) || "the document"}?`);
    byId("dismissing").showModal();
  }

  render(page) {
    const isFound = ({ path, author, by }) => page.view !== "keys" || matchesSearch([path, author, by.author]);
    const conflicts = (page.state?.lost ?? []).filter((conflict) => inView(conflict.path) && isFound(conflict));
    const signature = JSON.stringify(conflicts);
    if (signature !== this.signature) {
      this.signature = signature;
      byId("conflicts").replaceChildren(...conflicts.map((conflict) => this.row(conflict)));
      setText("conflicts-problem", "");
    }
    byId("conflicts").hidden = conflicts.length === 0;
    conflicts.forEach((conflict, at) => {
      const row = byId("conflicts").children[at];
      setIfChanged(row.querySelector(".what"), "text", whatHappened(conflict, page.now()));
      const why = whyLocked(page.access, conflict.names) || whyUnavailable(page);
      for (const control of row.querySelectorAll("button")) lock(control, why);
    });
  }

  row(conflict) {
    const { path, diff = [] } = conflict;
    const who = authorOf(conflict);
    const text = element("span", { class: "what" });
    const action = (label, press) => button(label, ({ target }) => enabled(target) && press());
    const restore = conflict.restore.length > 0 ? [action("Restore", () => this.restore(conflict, who))] : [];
    const actions = element(
      "div",
      { class: "row" },
      ...restore,
      action("Dismiss", () => this.confirmDismissal(conflict)),
    );
    const badge = element("span", { class: "badge conflict", text: "conflict" });
    const lines = diff.map((line) => element("code", { text: line }));
    return element("li", {}, badge, element("p", {}, keyLink(path), text, ...lines), actions);
  }
}

function whatHappened(conflict, now) {
  const { by, time, diff = [], hidden_until: until } = conflict;
  const what = diff.length > 0 ? "changed" : losingChange(conflict);
  const then = diff.length > 0 ? "set another value" : winningChange(conflict);
  const hides = until ? ` in an override, until ${clock(until, now)}. Restoring it sooner ends the override` : "";
  const age = ago(Math.max(0, now - time));
  return ` was ${what} by ${authorOf(conflict)}, ${age}. Concurrently, ${authorOf(by)} ${then}${hides}.`;
}

function losingChange({ value, removed }) {
  if (value !== undefined) return `set to ${brief(value)}`;
  return removed ? "removed" : "set to a long value";
}

function winningChange({ stands }) {
  return stands === undefined ? "removed it" : `changed it to ${brief(stands)}`;
}

/** Dismiss the conflicts and the dropped raises at or below a key. Throws like `fetchBody`. */
export async function dismiss(names) {
  const query = new URLSearchParams({ author: fittedAuthor(forDevice.get(AUTHOR)) });
  const request = {
    method: "POST",
    headers: { "Content-Type": "application/json" },
    body: JSON.stringify({ names }),
  };
  await fetchBody(`v1/dismiss?${query}`, request);
}
