// Stale switches: booleans that were turned off days ago and are still off.

import { byId, element } from "./dom.js";
import { ago } from "./words.js";

const NAMED_MAX = 3;

export class LeftOffView {
  rendered = null;

  render(page) {
    const leftOff = page.state?.left_off ?? [];
    if (leftOff === this.rendered) return;
    this.rendered = leftOff;
    const more = leftOff.length - NAMED_MAX;
    const lines = leftOff.slice(0, NAMED_MAX).map((each) => sentence(each, page.now()));
    if (more > 0) lines.push(`${more} more stale switches.`);
    byId("left-off").replaceChildren(...lines.map((line) => element("li", {}, line)));
    byId("left-off").hidden = lines.length === 0;
  }
}

function sentence({ path, time, author, origin, message }, now) {
  const what = `${path.slice(1) || "The value"} was turned off ${ago(now - time)} by ${author || origin}`;
  return `${what} and is still off${message && `: ${message}`}.`;
}
