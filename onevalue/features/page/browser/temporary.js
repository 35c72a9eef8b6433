// Temporary overrides, each with its countdown, the value that it reverts to, and the buttons that change it.

import { button, byId, element, enable, enabled, keyLink, setIfChanged } from "./dom.js";
import { inView } from "./route.js";
import { whyLocked } from "./session.js";
import { brief, clock, countdown, duration } from "./words.js";

const ACTIONS = { extend: "Extend", keep: "Make permanent", end: "End" };

export class TemporaryView {
  /** `change(request)` opens the confirmation, and `refuse()` handles a button that is disabled. */
  constructor(change, refuse) {
    this.change = change;
    this.refuse = refuse;
    this.signature = "";
  }

  render(page) {
    const overrides = (page.state?.temporary ?? []).filter(({ path }) => inView(path));
    const signature = JSON.stringify(overrides.map(({ path }) => path));
    if (signature !== this.signature) {
      byId("temporary").replaceChildren(...overrides.map((override) => this.row(override)));
    }
    this.signature = signature;
    byId("temporary").hidden = overrides.length === 0;
    overrides.forEach((override, at) => {
      const row = byId("temporary").children[at];
      setIfChanged(row.querySelector(".badge"), "text", `${countdown(override, page.now())} left`);
      setIfChanged(row.querySelector(".what"), "text", sentence(override, page.now()));
      const usable = page.writable && whyLocked(page.access, override.names) === "";
      for (const control of row.querySelectorAll("button")) enable(control, usable);
    });
  }

  row({ path }) {
    const buttons = Object.entries(ACTIONS).map(([action, text]) => {
      const press = () => (enabled(control) ? this.change({ action, path }) : this.refuse());
      const control = button(text, press, { "aria-label": `${text}: ${path.slice(1)}` });
      return control;
    });
    const words = element("p", {}, keyLink(path), element("span", { class: "what" }));
    const actions = element("div", { class: "row" }, ...(path === "." ? [] : buttons));
    return element("li", {}, element("span", { class: "badge override" }), words, actions);
  }
}

function sentence({ back, until, author, origin }, now) {
  const then = back === undefined ? "will be removed" : `reverts to ${brief(back)}`;
  return ` ${then} ${until > now ? `at ${clock(until, now)}` : "now"} (set by ${author || origin || "someone"}).`;
}

/** The overrides that end if the document `before` is replaced by `after`, both JSON, as entries of `timers`. */
export function endedBy(temporary, before, after) {
  const old = JSON.parse(before);
  const next = JSON.parse(after);
  const at = (names, document) => JSON.stringify(names.reduce((value, name) => value?.[name], document));
  const ended = temporary.filter(({ names }) => at(names, old) !== at(names, next));
  return ended.map(({ path }) => ({ path, change: "ended" }));
}

/** Describe an entry of `timers` in the preview of a write. */
export function timerChange({ path, change, for_s: forS }) {
  const key = path.slice(1) || "the value";
  if (forS !== undefined) return `The override of ${key} will expire in ${duration(forS)}.`;
  return `The override of ${key} will ${change === "ended" ? "end" : "become permanent"}.`;
}
