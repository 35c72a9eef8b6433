// The warnings of `onevalue status`. They stay folded, because the headline has whatever fails the health check.

import { byId, element, refresh, setText } from "./dom.js";
import { counted, sentence } from "./words.js";

/** @typedef {{text: string, mend: string}} Warning */

/** @param {{live: boolean, hosts: {warnings?: Warning[]} | null}} page */
export function renderWarnings({ live, hosts }) {
  const warnings = live ? (hosts?.warnings ?? []) : [];
  const box = /** @type {HTMLElement} */ (byId("warnings"));
  box.hidden = warnings.length === 0;
  if (warnings.length === 0) return;
  const label = warnings.length === 1 ? "Warning" : counted(warnings.length, "warning");
  setText("warnings-count", `${label}:`);
  setText("warnings-first", warnings[0].text);
  refresh(byId("warnings-list"), warnings.map(itemOf));
}

/** @param {Warning} warning */
function itemOf({ text, mend }) {
  const item = element("li", {}, element("p", { text }));
  if (mend !== "") item.append(element("p", { text: sentence(mend) }));
  return item;
}
