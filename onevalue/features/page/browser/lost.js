// Conflicts: changes that a concurrent write to the same key overwrote, each with a button to restore it.

import { button, byId, element, enable } from "./dom.js";
import { ago } from "./words.js";

const VALUE_SHOWN_MAX = 80;

const whoOf = ({ author, origin }) => author || `a client of ${origin || "an unknown host"}`;
const brief = (text) => (text.length > VALUE_SHOWN_MAX ? `${text.slice(0, VALUE_SHOWN_MAX)}…` : text);

export class LostView {
  /** `bringBack(lost, who)` is called when the user wants to restore a change. */
  constructor(bringBack) {
    this.bringBack = bringBack;
    this.rendered = null;
  }

  render(page) {
    const lost = page.state?.lost ?? [];
    if (lost !== this.rendered) {
      this.rendered = lost;
      const now = page.now();
      const rows = lost.map((each) => this.row(each, now));
      byId("lost").replaceChildren(...rows);
      byId("lost").hidden = rows.length === 0;
    }
    for (const each of byId("lost").querySelectorAll("button")) enable(each, page.writable);
  }

  row(each, now) {
    const { path, value, removed, stands, by, time } = each;
    const what = value === undefined ? (removed ? "deleted" : "a long value") : brief(value);
    const then = stands === undefined ? "removed it" : `changed it to ${brief(stands)}`;
    const who = whoOf(each);
    const lost = `Overwritten: ${path.slice(1) || "the value"}: ${what}, ${ago(Math.max(0, now - time))} by ${who}.`;
    const row = element("li", {}, `${lost} Concurrently, ${whoOf(by)} ${then}. `);
    if (each.restore.length > 0) row.append(button("Restore", () => this.bringBack(each, who)));
    return row;
  }
}
