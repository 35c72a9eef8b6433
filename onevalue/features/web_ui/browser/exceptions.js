// A setting's exceptions, which give the users of a flag another value, and the form that adds or edits one.

import { button, element, enable, enabled, refresh, setIfChanged } from "./dom.js";
import { asKeyName, withDecimalPoint } from "./fields.js";
import { hasTitle, randomSuffix } from "./generated_names.js";
import { acceptPastedCells, namesIn } from "./names.js";
import { linkTo } from "./route.js";
import { RuleFields, plainInput } from "./rule_fields.js";
import { whyLocked } from "./session.js";
import { brief } from "./words.js";

/** @typedef {{flag: string, name: string, text: string, who: string}} Exception */

const STRING_OR_NUMBER = /^["\d-]/;

/** @param {string[]} names the path of a setting */
export const exceptionsKey = (names) => [...names.slice(0, -1), "exceptions", ...names.slice(-1)];

export class ExceptionsView {
  /**
   * @param {HTMLElement} node
   * @param {any} board carries out changes
   */
  constructor(node, board) {
    this.node = node;
    this.board = board;
    /** @type {any} */
    this.setting = undefined;
    this.list = element("ul", { class: "rules" });
    this.rest = element("p");
    /** @type {HTMLElement} */
    this.add = button("Add an exception", () => this.edit(this.add), { id: "exceptions-add" });
    node.append(this.list, this.rest, this.add);
  }

  /** @param {any} row that of the key that the page shows, if it shows only one */
  render(row) {
    this.setting = row;
    this.node.hidden = !STRING_OR_NUMBER.test(row?.text ?? "") || row.near_miss === true;
    if (this.node.hidden) return;
    /** @type {Exception[]} */
    const exceptions = row.exceptions ?? [];
    const hadFocus = this.list.contains(document.activeElement);
    const cards = exceptions.map((exception) => this.card(exception));
    refresh(this.list, cards);
    setIfChanged(
      this.rest,
      "text",
      `${exceptions.length > 0 ? "Everyone else" : "Everyone"} gets ${brief(row.text)}.`,
    );
    enable(this.add, this.mayChange);
    if (hadFocus && !this.list.contains(document.activeElement)) this.add.focus();
  }

  get mayChange() {
    const { access, writable } = this.board.page;
    const { names } = this.setting;
    return writable && whyLocked(access, names) === "" && whyLocked(access, exceptionsKey(names)) === "";
  }

  /** @param {Exception} exception */
  card(exception) {
    const { flag, name, text, who } = exception;
    const removal = { action: "remove_exception", name: brief(who), text: JSON.stringify({ flag: name }) };
    const stays = `Its users stay in the flag ${flag.slice(1)}. If nothing else needs that, remove it on its own page.`;
    const note = hasTitle(flag) ? undefined : stays; // a generated flag is removed too
    /** @type {HTMLElement[]} */
    const actions = [
      button("Edit", () => this.edit(actions[0], exception)),
      button("Remove", () => this.act(actions[1], { ...removal, note })),
    ];
    for (const control of actions) {
      control.ariaLabel = `${control.textContent} the exception for ${brief(who)}`;
      enable(control, this.mayChange);
    }
    const line = element("p", {}, element("strong", { text: brief(text) }), ` for ${who}`);
    const usersLabel = hasTitle(flag) ? "Choose its users" : `Choose its users in ${flag.slice(1)}`;
    const card = element(
      "div",
      { class: "rule" },
      element("div", { class: "meaning" }, line),
      element("p", { class: "rule-name" }, element("a", { href: linkTo({ key: flag }), text: usersLabel })),
      element("div", { class: "row" }, ...actions),
    );
    return element("li", { "data-text": text }, element("p", { class: "or", text: "otherwise" }), card);
  }

  /**
   * @param {HTMLElement} control
   * @param {Exception} [exception] none for a new one
   */
  edit(control, exception) {
    const heading = exception === undefined ? "Add an exception to KEY" : "Change KEY for NAME";
    const form = new ExceptionForm(this.setting, this.board, exception);
    this.act(control, { action: "exception", heading, name: brief(exception?.who ?? ""), form });
  }

  /**
   * @param {HTMLElement} control
   * @param {object} request
   */
  act(control, request) {
    if (enabled(control)) this.board.change({ path: this.setting.path, ...request });
    else this.board.refuse();
  }
}

class ExceptionForm {
  /**
   * @param {any} setting its row
   * @param {any} board
   * @param {Exception} [exception]
   */
  constructor(setting, board, exception) {
    this.path = setting.path;
    this.exception = exception;
    this.suffix = randomSuffix();
    this.isString = setting.text.startsWith('"');
    let value = exception?.text ?? "";
    if (exception !== undefined && this.isString) value = JSON.parse(value);
    this.value = plainInput({ id: "exception-value", value });
    this.users = plainInput({ id: "exception-users", placeholder: "e.g. acme" });
    acceptPastedCells(this.users);
    this.rule = new RuleFields(board.suggestionsFor(setting.path));
    /** @type {any[]} */
    const rows = board.allRows;
    const flags = rows.filter((row) => row.group === setting.group && row.control === "switch" && row.audience);
    const options = flags.map(({ names, title }) =>
      element("option", { value: names.at(-1), text: title ?? names.at(-1) }),
    );
    this.flag = element("select", { id: "exception-flag" }, ...options);
    this.name = plainInput({ id: "exception-name", placeholder: "optional; visitors may see it" });
    this.naming = field("Name of the new flag that holds these users", this.name);
    this.parts = {
      users: field("User IDs, separated by commas", this.users),
      rule: this.rule.node,
      flag: field("Flag", this.flag),
    };
    const choices = [choice("users", "Users"), choice("rule", "A rule")];
    if (flags.length > 0) choices.push(choice("flag", "The users of a flag"));
    const legend = element("legend", { text: "Who gets it" });
    this.who = element("fieldset", { id: "exception-who", class: "row" }, legend, ...choices);
    this.who.addEventListener("change", () => this.showChoice());
    this.showChoice();
    this.nodes = [field(`Value instead of ${brief(setting.text, 30)}`, this.value)];
    if (exception === undefined) this.nodes.push(this.who, ...Object.values(this.parts), this.naming);
  }

  get choice() {
    return this.who.querySelector(":checked").value;
  }

  showChoice() {
    for (const [name, node] of Object.entries(this.parts)) node.hidden = name !== this.choice;
    this.naming.hidden = this.choice === "flag";
  }

  read() {
    const value = this.isString ? this.value.value : withDecimalPoint(this.value.value);
    if (value === "" && !this.isString) return { missing: "Enter a value." };
    const { missing, ...audience } = this.audience();
    return {
      missing,
      path: this.path,
      text: JSON.stringify({ value, name: asKeyName(this.name.value), suffix: this.suffix, ...audience }),
    };
  }

  /** @returns {{missing?: string, flag?: string, entries?: string[]}} */
  audience() {
    if (this.exception !== undefined) return { flag: this.exception.name };
    if (this.choice === "flag") return { flag: this.flag.value };
    if (this.choice === "rule") return this.rule.read();
    const entries = namesIn(this.users.value).map((name) => `users=${name}`);
    return entries.length > 0 ? { entries } : { missing: "Enter at least one user." };
  }
}

/** @type {(label: string, control: HTMLElement) => HTMLElement} */
const field = (label, control) => element("div", { class: "fields" }, element("label", {}, label, control));

/**
 * @param {string} value
 * @param {string} label
 */
function choice(value, label) {
  const radio = element("input", { type: "radio", name: "exception-who", value, checked: value === "users" });
  return element("label", { class: "choice" }, radio, label);
}
