// The names in one audience, each with a button that removes it, and a form that adds more.

import { button, element, enable, enabled, refresh, setIfChanged } from "./dom.js";
import { acceptPastedCells, describeNames, namesIn } from "./names.js";
import { BUILT_IN, attributeOptions, spellingHint } from "./suggestions.js";

const SHOWN_MAX = 24; // of each list; typing a name finds the others
const TRIAL_S = 14 * 86400;
const LIST_HEADINGS = new Map([
  ["users", "Users"],
  ["segments", "Segments"],
]);

/** The actions and the words of each field of a flag. KEY stands for the flag, and NAME for the name. */
const FIELDS = {
  enabled_for: {
    add: { action: "include", label: "Add", heading: "Add NAME to KEY?" },
    remove: { action: "exclude", heading: "Remove NAME from KEY?" },
    removal: (name, list) => `Remove ${name} from ${list}`,
    temporary: "trial",
  },
  disabled_for: {
    add: { action: "keep_out", label: "Keep out", heading: "Keep NAME out of KEY?" },
    remove: { action: "let_in", heading: "Stop keeping NAME out of KEY?" },
    removal: (name) => `Stop keeping ${name} out`,
    temporary: "temporary",
  },
  split: {
    add: { action: "pin", label: "Pin" },
    remove: { action: "unpin" },
    removal: (name) => `Unpin ${name}`,
  },
};

export class Members {
  /** Fill the element `parent` for a flag's `field`. `view` has `act(control, request)` and `mayChange(names)`. */
  constructor(parent, field, view) {
    this.field = field;
    this.words = FIELDS[field];
    this.view = view;
    const { id } = parent;
    const kinds = { users: "User", segments: "Segment", attribute: "Attribute" };
    const options = Object.entries(kinds).map(([value, text]) => element("option", { value, text }));
    this.kind = element("select", { id: `${id}-kind` }, ...options);
    this.attributes = element("datalist", { id: `${id}-attributes` });
    this.attribute = element("input", { id: `${id}-attribute`, list: this.attributes.id, placeholder: "e.g. plan" });
    this.name = element("input", { id: `${id}-name`, list: `${id}-segments`, required: true });
    acceptPastedCells(this.name);
    this.nameLabel = element("span");
    this.suggestions = element("datalist", { id: `${id}-segments` });
    this.add = element("button", { id: `${id}-add`, type: "submit", text: this.words.add.label });
    this.trial = button("Give a trial", () => this.submit(this.trial), { id: `${id}-trial` });
    this.form = element(
      "form",
      { class: "fields", autocapitalize: "off", autocomplete: "off", spellcheck: "false" },
      element("label", { class: "short" }, "Kind", this.kind),
      element("label", {}, "Attribute", this.attribute),
      element("label", {}, this.nameLabel, this.name),
      element("div", { class: "row" }, this.add, this.trial),
      this.suggestions,
      this.attributes,
    );
    this.chips = element("div", { class: "members row small" });
    parent.append(this.chips, this.form);
    this.form.addEventListener("input", () => this.draw());
    this.form.addEventListener("change", () => this.draw());
    this.form.addEventListener("submit", (event) => {
      event.preventDefault();
      this.submit(this.add);
    });
  }

  /** The list to add to: "users", "segments", or the name of an attribute. */
  get list() {
    return this.kind.value === "attribute" ? this.attribute.value.trim() : this.kind.value;
  }

  submit(control) {
    if (enabled(control) && !this.form.reportValidity()) return;
    const typed = this.name.value;
    const names = namesIn(typed);
    const name = names.length === 1 ? names[0] : `${names.length} names`;
    const entries = names.map((each) => `${this.list}=${each}`);
    const request = { ...this.words.add, text: this.textOf(entries.join("\n")), name };
    if (control === this.trial) Object.assign(request, { heading: "Give NAME a trial of KEY?", forS: TRIAL_S });
    const hint = spellingHint(this.view.board.suggestionsFor(this.view.data.path), this.list, names);
    request.note = [hint, names.length > 1 && describeNames(names)].filter(Boolean).join(" ");
    request.done = () => {
      if (this.name.value === typed) this.name.value = "";
    };
    this.view.act(control, request);
  }

  /** The text of a request that adds or removes these entries. */
  textOf(entries) {
    return entries;
  }

  mayChange(list, name) {
    return this.view.mayChange(this.field, list, name);
  }

  reset() {
    this.form.reset();
  }

  /** `lists` has pairs of a list and its names, `segments` the names to suggest, and `overrides` those of the field. */
  render({ lists, segments, overrides, isSegment, hasTrials }) {
    this.lists = lists;
    this.segments = segments;
    this.overrides = overrides;
    this.trial.hidden = !hasTrials;
    this.kind.options[1].hidden = this.kind.options[1].disabled = isSegment;
    this.draw();
  }

  draw() {
    const kind = this.kind.value;
    const typed = this.name.value.trim();
    this.attribute.parentNode.hidden = kind !== "attribute";
    this.attribute.required = kind === "attribute";
    const labels = { users: "User ID", segments: "Segment", attribute: "Value" };
    const examples = { users: "e.g. acme", segments: "e.g. staff", attribute: "e.g. pro" };
    setIfChanged(this.nameLabel, "text", labels[kind]);
    setIfChanged(this.name, "placeholder", examples[kind]);
    const suggested = kind === "segments" ? this.segments : [];
    const options = suggested.map((value) => element("option", { value }));
    refresh(this.suggestions, options);
    if (kind === "attribute") this.suggestAttributes();
    for (const control of [this.add, this.trial]) enable(control, this.mayChange(this.list, typed));
    const hadFocus = this.chips.contains(document.activeElement);
    refresh(this.chips, this.lines(typed));
    if (hadFocus && !this.chips.contains(document.activeElement)) this.kind.focus();
  }

  suggestAttributes() {
    const options = attributeOptions(this.view.board.suggestionsFor(this.view.data.path));
    refresh(this.attributes, options.filter(({ value }) => !BUILT_IN.has(value)));
  }

  lines(typed) {
    return this.lists.flatMap(([list, names]) => this.line(list, names, typed));
  }

  /** Only a pin has a `variant`. */
  line(list, names, typed, variant) {
    const found = names.length > SHOWN_MAX ? names.filter((name) => name.includes(typed)) : names;
    const chips = found.slice(0, SHOWN_MAX).map((name) => this.chip(list, name, variant));
    const more = names.length - chips.length;
    const rest = more > 0 ? [element("span", { class: "muted", text: `${more} more: type a name to find it` })] : [];
    return [element("b", { text: LIST_HEADINGS.get(list) ?? `With ${list}` }), ...chips, ...rest];
  }

  chip(list, name, variant) {
    const text = this.textOf(`${list}=${name}`, variant);
    const remove = () => this.view.act(chip, { ...this.words.remove, text, name });
    const isOwn = ({ expiry, names }) => !expiry?.rule && names.at(-2) === list && names.at(-1) === name;
    const isTemporary = this.overrides.some(isOwn);
    // People who control the page by voice say the visible text, so the label must contain all of it.
    const visible = isTemporary ? `${name} ${this.words.temporary}` : name;
    const chip = button(name, remove, { "aria-label": this.words.removal(visible, list), "data-list": list });
    if (isTemporary) chip.append(" ", element("span", { class: "badge override", text: this.words.temporary }));
    enable(chip, this.mayChange(list, name));
    return chip;
  }
}
