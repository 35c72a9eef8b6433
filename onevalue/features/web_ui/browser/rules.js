// The rules of one audience: a card for each, with "or" between them, and the form that adds or edits one.

import { button, element, enable, refresh } from "./dom.js";
import { asKeyName } from "./fields.js";
import { OPERATORS, RuleFields, plainInput } from "./rule_fields.js";
import { expiryOf } from "./row.js";
import { BUILT_IN } from "./suggestions.js";
import { brief, sentence } from "./words.js";

/**
 * @typedef {{name: string, is_name_generated?: boolean, seen: string, problems?: string[]}} Stored
 * @typedef {import("./rule_fields.js").Rule & Stored} StoredRule
 */

const VALUES_SHOWN_MAX = 12;
const AROUND_VERSION = new Map([
  ["version_at_least", ["is", " or later"]],
  ["version_below", ["is before", ""]],
]);

export class Rules {
  /**
   * @param {HTMLElement} parent
   * @param {"enabled_for" | "disabled_for"} field
   * @param {any} view the FlagView, which carries out changes
   */
  constructor(parent, field, view) {
    this.field = field;
    this.view = view;
    this.keepsOut = field === "disabled_for";
    /** @type {StoredRule[]} */
    this.rules = [];
    this.list = element("ul", { class: "rules" });
    const label = this.keepsOut ? "Keep out by a rule" : "Add a rule";
    /** @type {HTMLElement} */
    this.add = button(label, () => this.edit(this.add), { id: `${parent.id}-add` });
    parent.append(this.list, this.add);
  }

  /**
   * @param {StoredRule[]} rules
   * @param {any[]} overrides those of the audience
   */
  render(rules, overrides) {
    this.rules = rules;
    const hadFocus = this.list.contains(document.activeElement);
    const cards = rules.map((rule) => this.card(rule, overrides));
    refresh(this.list, cards);
    enable(this.add, this.view.mayChange(this.field, "rules"));
    if (hadFocus && !this.list.contains(document.activeElement)) this.add.focus();
  }

  /**
   * @param {StoredRule} rule
   * @param {any[]} overrides
   */
  card(rule, overrides) {
    const name = element("span", { class: rule.is_name_generated && "detail", text: rule.name });
    const about = element("p", { class: "rule-name" }, name);
    const override = overrides.find(({ expiry }) => expiry?.rule?.name === rule.name);
    if (override !== undefined) {
      // A countdown would replace the card, and so move the focus, every second.
      const text = override.ramp_percent === undefined ? "temporary" : expiryOf(override, 0);
      about.append(element("span", { class: "badge override", text }));
    }
    const actions = [this.action("Remove", rule.name, this.remove)];
    // The form cannot show an invalid condition, so saving it could drop that one.
    if (!rule.problems?.length) actions.unshift(this.action("Edit", rule.name, this.edit));
    const meaning = element("div", { class: "meaning" }, ...linesOf(rule));
    const card = element("div", { class: "rule" }, meaning, about, element("div", { class: "row" }, ...actions));
    return element("li", { "data-rule": rule.name }, element("p", { class: "or", text: "or" }), card);
  }

  /**
   * A card that looks the same is reused, so its buttons look up the rule when they are pressed.
   * @param {string} label
   * @param {string} name
   * @param {(control: HTMLElement, rule?: StoredRule) => void} method
   */
  action(label, name, method) {
    const current = () => this.rules.find((rule) => rule.name === name);
    const attributes = { "aria-label": `${label} the rule ${name}` };
    /** @type {HTMLElement} */
    const control = button(label, () => method.call(this, control, current()), attributes);
    enable(control, this.view.mayChange(this.field, "rules", name));
    return control;
  }

  /**
   * @param {HTMLElement} control
   * @param {StoredRule} [rule] none for a new one
   */
  edit(control, rule) {
    const { field, keepsOut, view } = this;
    const { path } = view.data;
    const isInSegment = view.data.control === "segment";
    const fields = new RuleFields(view.board.suggestionsFor(path), { rule, keepsOut, isInSegment });
    const name = plainInput({ name: "rule-name", placeholder: "optional" });
    const naming = element("div", { class: "fields" }, element("label", {}, "Name of the rule", name));
    const read = () => {
      const { missing, rule: edited } = fields.read();
      const identity = { field, name: rule?.name ?? asKeyName(name.value), seen: rule?.seen };
      return { missing, path, text: JSON.stringify({ rule: { ...edited, ...identity } }) };
    };
    let heading = keepsOut ? "Keep users out of KEY" : "Add a rule to KEY";
    if (rule !== undefined) heading = rule.is_name_generated ? "Change a rule of KEY" : "Change the rule NAME of KEY";
    const nodes = rule === undefined ? [fields.node, naming] : [fields.node];
    view.act(control, { action: "rule", heading, name: rule?.name, form: { nodes, read } });
  }

  /**
   * Move the percentage of all users into a new rule.
   * @param {HTMLElement} control
   */
  restrict(control) {
    const { audience, path } = this.view.data;
    const fields = new RuleFields(this.view.board.suggestionsFor(path), { hasShare: false });
    const read = () => {
      const { missing, rule } = fields.read();
      return { missing, path, text: JSON.stringify({ rule: { ...rule, restricts: true } }) };
    };
    const form = { nodes: [fields.node], read };
    this.view.act(control, { action: "rule", heading: "Restrict the NAME% of KEY", name: audience.percent, form });
  }

  /**
   * @param {HTMLElement} control
   * @param {StoredRule} [rule]
   */
  remove(control, rule) {
    const text = JSON.stringify({ rule: { field: this.field, name: rule?.name, seen: rule?.seen } });
    const heading = rule?.is_name_generated ? "Remove a rule from KEY?" : undefined;
    this.view.act(control, { action: "remove_rule", heading, name: rule?.name, text });
  }
}

/** @param {StoredRule} rule */
function linesOf({ conditions, percent, percent_by: by, problems }) {
  const share = element("p", {}, element("strong", { text: percent ? `${percent} of users` : "Users" }));
  if (by !== undefined) share.append(", chosen by ", element("b", { text: by }));
  const lines = conditions.map(conditionLine);
  if (problems === undefined) return [share, ...lines];
  const text = problems.length > 0 ? `invalid: ${problems[0]}` : "incomplete, so it matches nobody";
  return [element("p", { class: "fault", text: sentence(text) }), ...lines];
}

/**
 * @param {import("./rule_fields.js").Condition} condition
 * @param {number} at its position in the rule
 */
function conditionLine({ attribute, operator, values }, at) {
  const chips = values.slice(0, VALUES_SHOWN_MAX).map((value) => element("code", { text: brief(value) }));
  if (values.length > chips.length) chips.push(`${values.length - chips.length} more`);
  const listed = chips.flatMap((chip) => [operator === "not" ? " nor " : " or ", chip]).slice(1);
  const subject = element("b", { text: BUILT_IN.get(attribute) ?? attribute });
  const [before, after] = AROUND_VERSION.get(operator) ?? [OPERATORS[operator].words, ""];
  const clause = element("span", {}, subject, ` ${before} `, ...listed, after);
  return element(
    "p",
    { class: "clause" },
    element("span", { class: "muted", text: at === 0 ? "whose" : "and" }),
    " ",
    clause,
  );
}
