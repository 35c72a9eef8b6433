// A flag's parents, with the buttons that add and remove one, and the list of its children.

import { button, byId, element, enable, keyLink, refresh, setText } from "./dom.js";
import { previewOf } from "./previews.js";
import { plainInput } from "./rule_fields.js";
import { counted } from "./words.js";

/** @typedef {{name: string, path: string}} Parent */

const CHILDREN_SHOWN_MAX = 100;

const part = (/** @type {string} */ id) => /** @type {HTMLElement} */ (byId(id));

export class Parents {
  /** @param {any} view the FlagView, which carries out changes */
  constructor(view) {
    this.view = view;
    part("parents-add").addEventListener("click", () => this.add());
  }

  /** @param {any[]} rows those of all keys */
  render(rows) {
    const { audience, control, path } = this.view.data;
    /** @type {Parent[]} */
    const parents = audience?.parents ?? [];
    if (rows !== this.rows || path !== this.path) this.drawChildren(rows, path);
    part("parents").hidden = control === "segment" || (parents.length === 0 && !part("children").hidden);
    const mayChange = this.view.mayChange("disabled_for", "$without");
    enable(part("parents-add"), mayChange);
    const lines = parents.map((parent) => this.line(parent, mayChange));
    refresh(part("parent-list"), lines);
  }

  /**
   * @param {any[]} rows
   * @param {string} path
   */
  drawChildren(rows, path) {
    this.rows = rows;
    this.path = path;
    const isThis = (/** @type {Parent} */ parent) => parent.path === path;
    const children = rows.filter(({ audience }) => audience?.parents?.some(isThis));
    part("children").hidden = children.length === 0;
    setText("children-heading", `Turning it off also turns off ${counted(children.length, "child", "children")}:`);
    const links = children.slice(0, CHILDREN_SHOWN_MAX).map((child) => keyLink(child.path));
    if (children.length > links.length)
      links.push(element("span", { text: `${children.length - links.length} more` }));
    refresh(part("child-list"), links);
  }

  /**
   * @param {Parent} parent
   * @param {boolean} mayChange
   */
  line({ name, path }, mayChange) {
    const request = { action: "remove_parent", text: name, name };
    /** @type {HTMLElement} */
    const remove = button("Remove", () => this.view.act(remove, request), {
      "aria-label": `Remove the parent ${name}`,
    });
    enable(remove, mayChange);
    return element("li", { class: "row" }, keyLink(path), remove);
  }

  async add() {
    const { path } = this.view.data;
    const choices = element("datalist", { id: "possible-parents" });
    const name = plainInput({ id: "parent-name", list: choices.id, placeholder: "e.g. shop.cart" });
    const field = element("div", { class: "fields" }, element("label", {}, "The parent's full name", name), choices);
    const form = { nodes: [field], read: () => ({ path, text: name.value }) };
    this.view.act(part("parents-add"), { action: "add_parent", form });
    // Without suggestions, the name can still be typed.
    const { names = [] } = await previewOf({ path, action: "possible_parents" }).catch(() => ({}));
    choices.append(...names.map((/** @type {string} */ value) => element("option", { value })));
  }
}
