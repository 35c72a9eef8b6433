// The whole value: a number or a word large, an object as coloured JSON that folds and can be searched.

import { copy } from "./clipboard.js";
import { byId, element, enable, setText } from "./dom.js";
import { indented, member, parsed, plain } from "./json.js";
import { fetchBody } from "./requests.js";
import { route } from "./route.js";
import { searchable } from "./search.js";
import { ago, escaped, size } from "./words.js";

const LINES_FIRST = 30; // as many as fit on the screen; deeper objects are folded
const MEMBERS_FIRST = 50; // of an object or list; the others are folded
const FETCH_PAUSE_MS = 2000; // the maximum jitter, so that many pages do not fetch a large value all at once
const RETRY_MS = 2000; // after a fetch that failed

export class ValueView {
  constructor() {
    this.tag = null;
    this.tree = null; // null: it is being fetched
    this.retryAt = Infinity; // performance.now() from which on it is fetched again
    byId("copy").addEventListener("click", () => this.tree !== null && copy(indented(this.tree), byId("copy")));
  }

  render(page) {
    const { state } = page;
    byId("value-card").hidden = page.view !== "json";
    if (state === null || page.view !== "json") return;
    if (route.q !== this.searched) this.draw();
    if (state.tag !== this.tag || (page.live && performance.now() > this.retryAt)) this.change(state);
    enable(byId("copy"), this.tree !== null);
    this.by(state, page.now());
  }

  async change(state) {
    const first = this.tag === null;
    const again = state.tag === this.tag;
    this.tag = state.tag;
    this.retryAt = Infinity;
    this.tree = state.text === undefined ? null : parsed(state.text);
    if (this.tree === null) {
      if (!again) showMessage(`Fetching ${size(state.size)}`);
      if (!first) await new Promise((done) => setTimeout(done, Math.random() * FETCH_PAUSE_MS));
      const response = await fetchBody("v1/value").catch((error) => error);
      if (state.tag !== this.tag) return;
      if (response instanceof Error) {
        showMessage(`Cannot load the document: ${response.message}. Retrying.`);
        this.retryAt = performance.now() + RETRY_MS;
        return;
      }
      this.tree = plain(member(parsed(response), "value"));
      enable(byId("copy"), true);
    }
    this.draw();
    if (!first) byId("value").animate([{ opacity: 0.25 }, { opacity: 1 }], prefersReducedMotion() ? 1 : 600);
  }

  draw() {
    const { tree } = this;
    if (tree === null) return;
    const scalar = tree.members === undefined || tree.members.length === 0;
    const whole = indented(tree);
    const height = whole.split("\n").length;
    byId("value").classList.toggle("few", height < 9);
    this.searched = route.q;
    const scale = scaleOf(whole);
    byId("value").dataset.size = scalar ? scale : "lines";
    byId("value").removeAttribute("tabindex");
    if (scalar && scale === "text") byId("value").tabIndex = 0; // it may scroll, also by keyboard
    const wanted = scalar ? "" : searchable(route.q.trim());
    const words = wanted.split(/[\s.]+/).filter(Boolean); // as in a path: limits.web rps
    const shown = wanted === "" ? tree : (matching(tree, [wanted]) ?? matching(tree, words));
    const nothing = element("p", { class: "muted", text: "No matches" });
    const depth = wanted === "" ? depthThatFits(tree) : Infinity;
    byId("value").replaceChildren(...(shown === null ? [nothing] : lines(shown, "", depth)));
  }

  /** Who wrote the value. */
  by(state, now) {
    if (state.generation === 0) setText("by", "Never changed.");
    else showAttribution("by", "Changed", state, now);
  }
}

/** The font size for a single value: the shorter its text, the larger. */
function scaleOf(text) {
  if (text.length <= 12) return "large";
  return text.length <= 28 ? "middle" : "text";
}

/** Show a message instead of the value. */
const showMessage = (text) => byId("value").replaceChildren(element("p", { class: "muted", text }));

/** Who did something, when and why: "Changed 5 minutes ago by ann: “INC-412”". */
export function showAttribution(id, what, { author, message, origin, time }, now) {
  const when = time > 0 ? ` ${ago(Math.max(0, now - time))}` : "";
  const words = `${what}${when} ${author ? "by" : "at"} `;
  const who = author || origin || "an unknown node";
  const why = message ? escaped(`: “${message}”`) : "";
  const place = byId(id);
  if (place.textContent !== words + who + why) place.replaceChildren(words, element("b", { text: who }), why);
}

export const prefersReducedMotion = () => matchMedia("(prefers-reduced-motion: reduce)").matches;

/** How many levels may be open so that all fits; at least the first is. */
function depthThatFits(tree) {
  let depth = 1;
  while (depth < 9 && height(tree, depth + 1) <= LINES_FIRST) depth += 1;
  return depth;
}

function height({ members = [] }, depth) {
  if (members.length === 0 || depth === 0) return 1;
  return members.reduce((sum, child) => sum + height(child, depth - 1), 2);
}

/** The tree filtered to the keys whose content or path contains all words; null if none match. */
function matching(tree, words) {
  const own = searchable(`${tree.name ?? ""} ${tree.text ?? ""}`);
  const missing = words.filter((word) => !own.includes(word));
  if (missing.length === 0) return tree;
  const members = (tree.members ?? []).map((child) => matching(child, missing)).filter((child) => child !== null);
  return members.length === 0 ? null : { ...tree, members };
}

/** The elements of a tree, followed by `after`, and expanded to `depth`. */
function lines(tree, after, depth) {
  const name = tree.name ? [element("span", { class: "name", text: tree.name }), ": "] : [];
  if (tree.members === undefined) {
    const kind = tree.text[0] === '"' ? "string" : "literal";
    return [element("div", {}, ...name, element("span", { class: kind, text: tree.text }), after)];
  }
  if (tree.members.length === 0) return [element("div", {}, ...name, tree.open + tree.close + after)];
  const last = tree.members.length - 1;
  const inner = tree.members.map((child, index) => lines(child, index === last ? "" : ",", depth - 1));
  const most = depth === 1 ? LINES_FIRST - 2 : MEMBERS_FIRST;
  const first = inner.slice(0, inner.length <= most + 2 ? Infinity : most);
  const rest = inner.slice(first.length);
  if (rest.length > 0) {
    const more = element("summary", { class: "muted", text: `${rest.length} more` });
    first.push([element("details", { class: "rest" }, more, ...rest.flat())]);
  }
  const folded = element("span", { class: "folded", text: ` … ${tree.close}${after} ${last + 1}` });
  const head = element("summary", {}, ...name, tree.open, folded);
  const body = element("div", { class: "members" }, ...first.flat());
  return [element("details", { open: depth > 0 }, head, body, element("div", { text: tree.close + after }))];
}
