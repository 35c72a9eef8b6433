// A line diff of two documents, for review.

import { element } from "./dom.js";
import { compared } from "./json.js";

const CONTEXT = 2; // lines around a change
const TAGS = { "-": "del", "+": "ins", " ": "span" };

/** The elements of the changed lines and their context. */
export function diffLines(before, after) {
  const lines = compared(before, after);
  const changed = lines.map(([sign]) => sign !== " ");
  const near = lines.map((_, at) => changed.slice(Math.max(0, at - CONTEXT), at + CONTEXT + 1).includes(true));
  enclose(lines, changed, near);
  return lines.flatMap(([sign, line], at) => {
    if (near[at]) return [element(TAGS[sign], { text: `${sign} ${line}\n` })];
    return near[at - 1] || at === 0 ? [element("span", { class: "muted", text: "⋯\n" })] : [];
  });
}

/** Also show the lines that open the objects around each change: "enabled" alone could be any team's. */
function enclose(lines, changed, shown) {
  const open = [];
  lines.forEach(([, line], at) => {
    open.length = Math.min(open.length, line.search(/\S/) / 2);
    if (changed[at]) for (const opener of open.slice(1)) shown[opener] = true;
    open.push(at);
  });
}
