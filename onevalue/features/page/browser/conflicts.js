// Conflicts: changes that a concurrent write to the same key overwrote or hides. Each can be restored or dismissed.

import { button, byId, element, enable, enabled, keyLink, setText } from "./dom.js";
import { fittedAuthor } from "./fields.js";
import { fetchBody } from "./requests.js";
import { inView } from "./route.js";
import { whyLocked } from "./session.js";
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
      dismiss(this.dismissing);
    });
  }

  confirmDismissal(conflict) {
    this.dismissing = conflict;
    setText("dismissing-heading", `Dismiss the conflict of ${conflict.path.slice(1) || "the document"}?`);
    byId("dismissing").showModal();
  }

  render(page) {
    const conflicts = (page.state?.lost ?? []).filter(({ path }) => inView(path));
    const signature = JSON.stringify(conflicts);
    if (signature !== this.signature) {
      this.signature = signature;
      byId("conflicts").replaceChildren(...conflicts.map((conflict) => this.row(conflict, page.now())));
      setText("conflicts-problem", "");
    }
    byId("conflicts").hidden = conflicts.length === 0;
    conflicts.forEach(({ names }, at) => {
      const usable = page.writable && whyLocked(page.access, names) === "";
      for (const control of byId("conflicts").children[at].querySelectorAll("button")) enable(control, usable);
    });
  }

  row(conflict, now) {
    const { path, by, time, diff = [], hidden_until: until } = conflict;
    const what = diff.length > 0 ? "changed" : losingChange(conflict);
    const then = diff.length > 0 ? "set another value" : winningChange(conflict);
    const hides = until ? ` in an override, until ${clock(until, now)}. Restoring it sooner ends the override` : "";
    const who = authorOf(conflict);
    const age = ago(Math.max(0, now - time));
    const text = ` was ${what} by ${who}, ${age}. Concurrently, ${authorOf(by)} ${then}${hides}.`;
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

function losingChange({ value, removed }) {
  if (value !== undefined) return `set to ${brief(value)}`;
  return removed ? "removed" : "set to a long value";
}

function winningChange({ stands }) {
  return stands === undefined ? "removed it" : `changed it to ${brief(stands)}`;
}
async function dismiss({ names }) {
  const query = new URLSearchParams({ author: fittedAuthor(forDevice.get(AUTHOR)) });
  const request = {
    method: "POST",
    headers: { "Content-Type": "application/json" },
    body: JSON.stringify({ names }),
  };
  await fetchBody(`v1/dismiss?${query}`, request).catch((error) =>
    setText("conflicts-problem", sentence(error.message)),
  );
}
