// The names that programs check although they do not exist, each with an offer to create that flag.

import { RECENT_S } from "./checks.js";
import { button, element, enable, refresh, setIfChanged } from "./dom.js";
import { matchesSearch } from "./listing.js";
import { canSpell } from "./new_flag.js";
import { inView } from "./route.js";
import { namesOf, whyLocked, whyUnavailable } from "./session.js";
import { ago, counted } from "./words.js";

/** @typedef {import("./checks.js").UnknownName} UnknownName */

const NAMED_MAX = 3; // in the line that is always visible

export class UnknownNames {
  /**
   * @param {HTMLElement} node a `details` element
   * @param {any} board carries out changes
   */
  constructor(node, board) {
    this.node = node;
    this.board = board;
    this.summary = element("summary");
    this.list = element("ul");
    const hint = "Programs get the default in their code. Correct the name there, or create the flag.";
    node.append(this.summary, element("p", { class: "hint", text: hint }), this.list);
  }

  /** @param {UnknownName[]} all */
  render(all) {
    const shown = all.filter((unknown) => this.belongsInView(unknown));
    this.node.hidden = shown.length === 0;
    const names = shown.slice(0, NAMED_MAX).map(({ name }) => name);
    if (shown.length > NAMED_MAX) names.push("…");
    setIfChanged(
      this.summary,
      "text",
      `Programs check ${counted(shown.length, "unknown name")}: ${names.join(", ")}`,
    );
    const items = shown.map((unknown) => this.item(unknown));
    refresh(this.list, items);
  }

  /** @param {UnknownName} unknown */
  belongsInView({ name, path, programs }) {
    const isCreated = this.board.list.has(path); // the list of keys is newer than the reports
    return !isCreated && inView(path ?? `.${name}`) && matchesSearch([name, ...programs]);
  }

  /** @param {UnknownName} unknown */
  item({ name, path, programs, age_s: ageS }) {
    const when = ageS < RECENT_S ? "" : ` ${ago(ageS)}`;
    const who = element("span", { class: "muted", text: `checked by ${programs.join(", ")}${when}` });
    const item = element("li", {}, element("p", {}, element("code", { text: name }), " ", who));
    if (path !== null && canSpell(path)) item.append(this.offer(path));
    return item;
  }

  /** @param {string} path */
  offer(path) {
    const { board } = this;
    const locked = whyLocked(board.page.access, namesOf(path)) || whyUnavailable(board.page);
    const attributes = { "aria-label": `Create ${path.slice(1)}`, title: locked || undefined };
    /** @type {HTMLElement} */
    const control = button("Create", () => board.pressed(control, () => board.create("create", path)), attributes);
    enable(control, locked === "");
    return control;
  }
}
