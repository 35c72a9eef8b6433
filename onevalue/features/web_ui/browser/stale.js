// Stale switches: booleans that were turned off days ago and are still off.

import { byId, element, keyLink } from "./dom.js";
import { matchesSearch } from "./listing.js";
import { inView } from "./route.js";
import { ago } from "./words.js";

const NAMED_MAX = 3;

export class StaleView {
  signature = "";

  render(page) {
    const isFound = ({ path, author }) => page.view !== "keys" || matchesSearch([path, author]);
    const stale = (page.state?.left_off ?? []).filter((entry) => inView(entry.path) && isFound(entry));
    const signature = JSON.stringify([stale, stale.map(({ time }) => ago(page.now() - time))]);
    if (signature === this.signature) return;
    this.signature = signature;
    const rows = stale.slice(0, NAMED_MAX).map((entry) => row(entry, page.now()));
    const more = stale.length - NAMED_MAX;
    if (more > 0) rows.push(element("li", { class: "muted", text: `${more} more stale switches.` }));
    byId("stale").replaceChildren(...rows);
    byId("stale").hidden = rows.length === 0;
  }
}

function row({ path, time, author, origin, message }, now) {
  const text = ` was turned off ${ago(now - time)} by ${author || origin}${message && `: ${message}`}.`;
  const badge = element("span", { class: "badge stale", text: "still off" });
  return element("li", {}, badge, element("p", {}, keyLink(path), text));
}
