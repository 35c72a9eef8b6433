// Changes that were lost because somebody else changed the same part at the same time, each with a way back.

import { button, byId, element, enable } from "./dom.js";
import { ago } from "./words.js";

const VALUE_SHOWN_MAX = 80;

const whoOf = ({ author, origin }) => author || `somebody at ${origin || "an unknown host"}`;
const brief = (text) => (text.length > VALUE_SHOWN_MAX ? `${text.slice(0, VALUE_SHOWN_MAX)}…` : text);

export class LostView {
  /** `bringBack(lost, who)` is called when a person wants a change back. */
  constructor(bringBack) {
    this.bringBack = bringBack;
    this.told = null;
  }

  render(page) {
    const lost = page.state?.lost ?? [];
    if (lost !== this.told) {
      this.told = lost;
      const now = page.now();
      const rows = lost.map((each) => this.row(each, now));
      byId("lost").replaceChildren(...rows);
      byId("lost").hidden = rows.length === 0;
    }
    for (const each of byId("lost").querySelectorAll("button")) enable(each, page.writable);
  }

  row(each, now) {
    const { path, value, removed, stands, by, time } = each;
    const what = value === undefined ? (removed ? "its removal" : "a long value") : brief(value);
    const then = stands === undefined ? "removed it" : `changed it to ${brief(stands)}`;
    const who = whoOf(each);
    const lost = `Lost: ${path.slice(1) || "the value"}: ${what}, ${ago(Math.max(0, now - time))} by ${who}.`;
    const row = element("li", {}, `${lost} At the same time ${whoOf(by)} ${then}. `);
    if (each.restore.length > 0) row.append(button("Bring it back", () => this.bringBack(each, who)));
    return row;
  }
}
