// Temporary overrides, each with the value that it reverts to, and when.

import { byId, element } from "./dom.js";
import { clock, duration } from "./words.js";

const VALUE_SHOWN_MAX = 80;

export class TemporaryView {
  rendered = null;

  render(page) {
    const temporary = page.state?.temporary ?? [];
    const minute = Math.floor(page.now() / 60);
    if (temporary === this.rendered && minute === this.minute) return;
    [this.rendered, this.minute] = [temporary, minute];
    byId("temporary").replaceChildren(...temporary.map((each) => element("li", {}, sentence(each, page.now()))));
    byId("temporary").hidden = temporary.length === 0;
  }
}

function sentence({ path, back, until, author, origin }, now) {
  const short = back?.length > VALUE_SHOWN_MAX ? `${back.slice(0, VALUE_SHOWN_MAX)}…` : back;
  const then = back === undefined ? "will be removed" : `reverts to ${short}`;
  const when = until > now ? `at ${clock(until, now)}, in ${duration(until - now)}` : "now";
  return `${path.slice(1) || "The value"} ${then} ${when} (set by ${author || origin || "an unknown client"}).`;
}

/** The overrides that end if the document `before` is replaced by `after`, both JSON, as entries of `timers`. */
export function endedBy(temporary, before, after) {
  const documents = [before, after].map((text) => JSON.parse(text));
  const at = (names, document) => JSON.stringify(names.reduce((value, name) => value?.[name], document));
  const ended = temporary.filter(({ names }) => at(names, documents[0]) !== at(names, documents[1]));
  return ended.map(({ path }) => ({ path, change: "ended" }));
}

/** Describe an entry of `timers` in the preview of a write. */
export function timerChange({ path, change, for_s: forS }) {
  const key = path.slice(1) || "the value";
  if (forS !== undefined) return `The override of ${key} will expire in ${duration(forS)}.`;
  return `The override of ${key} will ${change === "ended" ? "end" : "become permanent"}.`;
}
