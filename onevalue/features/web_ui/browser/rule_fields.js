// The fields of one rule: an attribute, an operator and values for each condition, and a percentage.
// They hold only strings. The node turns those into a rule, and says what is wrong with it.

import { button, element, refresh, setIfChanged } from "./dom.js";
import { percentage } from "./fields.js";
import { randomSuffix } from "./generated_names.js";
import { acceptPastedCells, asOneName, namesIn } from "./names.js";
import { attributeOptions, spellingHint } from "./suggestions.js";

/**
 * @typedef {{attribute: string, operator: string, values: string[]}} Condition
 * @typedef {{conditions: Condition[], percent?: string, percent_by?: string, suffix?: string}} Rule
 * @typedef {import("./suggestions.js").Suggestions} Suggestions
 */

/** @type {Record<string, {words: string, example: string}>} */
export const OPERATORS = {
  "": { words: "is", example: "pro, team" },
  not: { words: "is not", example: "free" },
  starts_with: { words: "starts with", example: "de-" },
  ends_with: { words: "ends with", example: "@shop.example" },
  contains: { words: "contains", example: "+test" },
  at_least: { words: "is at least", example: "50" },
  below: { words: "is below", example: "100" },
  version_at_least: { words: "is at least version", example: "2.10" },
  version_below: { words: "is below version", example: "3.0" },
};

const EMPTY = { attribute: "", operator: "", values: [] };
const VALUES_SUGGESTED_MAX = 50;

let ids = 0;

/**
 * A text field that the browser does not correct.
 * @param {Record<string, string>} attributes
 * @returns {HTMLInputElement}
 */
export const plainInput = (attributes) =>
  element("input", { autocapitalize: "off", autocomplete: "off", spellcheck: "false", ...attributes });

class ConditionFields {
  /**
   * @param {Condition} condition
   * @param {RuleFields} parent
   */
  constructor(condition, parent) {
    this.stored = condition.values;
    this.suggestions = parent.suggestions;
    this.known = element("datalist", { id: `values-${++ids}` });
    const value = condition.attribute;
    this.attribute = plainInput({ name: "attribute", value, list: parent.attributes.id, placeholder: "e.g. plan" });
    const options = Object.entries(OPERATORS).map(([value, { words }]) => element("option", { value, text: words }));
    this.operator = element("select", { name: "operator" }, ...options);
    this.operator.value = condition.operator;
    this.values = plainInput({ name: "values", value: this.stored.map(asOneName).join(", "), list: this.known.id });
    this.storedText = this.values.value;
    acceptPastedCells(this.values);
    this.spelling = element("p", { class: "news spelling", role: "status" });
    this.node = element(
      "div",
      { class: "condition fields" },
      element("b", { class: "and", text: "and" }),
      element("label", {}, element("span", { text: "Attribute" }), this.attribute),
      element("label", {}, element("span", { text: "Operator" }), this.operator),
      element("label", {}, element("span", { text: "Values, with commas" }), this.values),
      button("", () => parent.remove(this), { class: "cross", "aria-label": "Remove this condition" }),
      this.spelling,
      this.known,
    );
    for (const kind of ["input", "change"]) this.node.addEventListener(kind, () => this.suggest());
    this.suggest();
  }

  suggest() {
    const { attribute, operator, values: typed } = this.read();
    setIfChanged(this.spelling, "text", spellingHint(this.suggestions, attribute, typed));
    const values = [...(this.suggestions.used.get(attribute)?.keys() ?? [])].slice(0, VALUES_SUGGESTED_MAX);
    const options = values.map((value) => element("option", { value: asOneName(value) }));
    refresh(this.known, options);
    setIfChanged(this.values, "placeholder", `e.g. ${OPERATORS[operator].example}`);
  }

  /** @returns {Condition} */
  read() {
    // A stored name may have characters that a list cannot spell.
    const values = this.values.value === this.storedText ? this.stored : namesIn(this.values.value);
    return { attribute: this.attribute.value.trim(), operator: this.operator.value, values };
  }
}

export class RuleFields {
  /**
   * @param {Suggestions} suggestions
   * @param {{rule?: Rule, keepsOut?: boolean, isInSegment?: boolean, hasShare?: boolean}} options
   */
  constructor(
    suggestions,
    { rule = { conditions: [EMPTY] }, keepsOut = false, isInSegment, hasShare = !keepsOut } = {},
  ) {
    this.suggestions = suggestions;
    this.ifMissing = `Users without an attribute ${keepsOut ? "count as meeting" : "fail"} its condition.`;
    if (isInSegment) this.ifMissing += " But a flag that keeps this segment out keeps them out too.";
    this.suffix = randomSuffix();
    this.attributes = element("datalist", { id: `attributes-${++ids}` }, ...attributeOptions(suggestions));
    /** @type {ConditionFields[]} */
    this.conditions = rule.conditions.map((condition) => new ConditionFields(condition, this));
    this.list = element("div", { class: "conditions" }, ...this.conditions.map(({ node }) => node));
    this.more = button("Add a condition", () => this.add(), { name: "add-condition" });
    const { percent = "", percent_by: by = "" } = rule;
    this.percent = plainInput({ name: "percent", value: percent, inputmode: "decimal", placeholder: "100%" });
    this.by = plainInput({ name: "percent-by", value: by, list: this.attributes.id, placeholder: "user ID" });
    this.hint = element("p", { class: "hint" });
    const share = element(
      "div",
      { class: "fields portion", hidden: !hasShare },
      element("label", {}, "Percentage of them", this.percent),
      element("label", {}, "Chosen by", this.by),
      element("p", { class: "hint", text: "Choose by an attribute such as org to keep each organization together." }),
    );
    const legend = element("legend", { text: "Users who meet all of these conditions" });
    const parts = [legend, this.list, this.more, share, this.hint, this.attributes];
    this.node = element("fieldset", { class: "rule-fields" }, ...parts);
    this.node.addEventListener("input", () => this.showHint());
    this.showHint();
  }

  /** @param {string[]} passed the attributes that programs pass, if they become known after the form has opened */
  suggestPassed(passed) {
    this.suggestions.passed = passed;
    refresh(this.attributes, attributeOptions(this.suggestions));
    this.showHint();
  }

  add() {
    const fields = new ConditionFields(EMPTY, this);
    this.conditions.push(fields);
    this.list.append(fields.node);
    fields.attribute.focus();
  }

  /** @param {ConditionFields} fields */
  remove(fields) {
    this.conditions = this.conditions.filter((other) => other !== fields);
    fields.node.remove();
    this.more.focus();
    this.node.dispatchEvent(new Event("input", { bubbles: true }));
  }

  /** A misspelt attribute is valid, and no user has it. */
  showHint() {
    const named = [...this.conditions.map((fields) => fields.read().attribute), this.by.value.trim()];
    const { used, passed } = this.suggestions;
    const unknown = [...new Set(named)].filter((name) => name !== "" && !used.has(name) && !passed.includes(name));
    const hints = [this.ifMissing];
    if (unknown.length > 0)
      hints.push(`No flag uses ${unknown.join(" or ")} yet, so ask a developer for the spelling.`);
    setIfChanged(this.hint, "text", hints.join(" "));
  }

  /**
   * Skip only conditions that are entirely blank. Skipping half of one would widen the rule.
   * @returns {{rule?: Rule, missing?: string}}
   */
  read() {
    const all = this.conditions.map((fields) => fields.read());
    const conditions = all.filter(({ attribute, values }) => attribute !== "" || values.length > 0);
    for (const { attribute, values } of conditions) {
      if (attribute === "") return { missing: "Enter an attribute for each condition." };
      if (values.length === 0) return { missing: `Enter a value for ${attribute}.` };
    }
    /** @type {Rule} */
    const rule = { conditions, suffix: this.suffix };
    if (this.percent.value.trim() !== "") rule.percent = percentage(this.percent.value);
    if (this.by.value.trim() !== "") rule.percent_by = this.by.value.trim();
    if (rule.percent_by && !rule.percent) return { missing: "Enter a percentage." };
    if (conditions.length === 0 && !rule.percent_by) return { missing: "Enter a condition." };
    return { rule };
  }
}
