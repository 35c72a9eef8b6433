// "Check a user": a field for each attribute that a flag or a setting reads. The node evaluates it, and says why.

import { element, refresh, setIfChanged, setText } from "./dom.js";
import { previewOf } from "./previews.js";
import { plainInput } from "./rule_fields.js";
import { brief, sentence } from "./words.js";

const TYPING_PAUSE_MS = 250;
const RESULTS = new Map([
  ["true", "Gets it"],
  ["false", "Does not get it"],
]);

export class UserCheck {
  /** @param {HTMLElement} node */
  constructor(node) {
    this.node = node;
    /** @type {any} */
    this.row = undefined;
    this.requestId = 0; // a counter, to ignore responses to earlier evaluations
    this.typing = 0;
    this.user = plainInput({ id: "check-user" });
    this.lines = element("textarea", {
      id: "check-attributes",
      rows: 1,
      autocapitalize: "off",
      placeholder: "plan=pro",
    });
    this.linesLabel = element("label", {}, "Attributes, one per line", this.lines);
    this.attributes = element("div", { id: "check-fields" });
    this.result = element("p", { id: "check-result", hidden: true });
    const fields = [element("label", {}, "User ID", this.user), this.attributes, this.linesLabel];
    node.append(element("div", { class: "fields", spellcheck: "false" }, ...fields));
    this.passed = element("p", { id: "check-passed", class: "hint", hidden: true });
    node.append(this.passed, element("div", { role: "status" }, this.result));
    node.addEventListener("input", () => {
      this.clear();
      this.typing = setTimeout(() => this.evaluate(), TYPING_PAUSE_MS);
    });
  }

  clear() {
    this.requestId += 1;
    clearTimeout(this.typing);
    setText(this.result.id, "");
  }

  /** @param {any} row that of the key that the page shows, if it shows only one */
  render(row) {
    this.node.hidden = row?.labels === undefined && row?.exceptions === undefined;
    if (row === this.row) return;
    if (row?.path !== this.row?.path) this.clear();
    this.row = row;
    if (this.node.hidden) return;
    /** @type {string[]} */
    const reads = row.reads ?? [];
    const fields = reads.map((name) => element("label", {}, name, plainInput({ name })));
    refresh(this.attributes, fields);
    this.linesLabel.hidden = row.variants === undefined; // the node does not list what flagd's rules read
    this.evaluate();
  }

  /** @param {string[]} passed the attributes that programs pass */
  suggest(passed) {
    const takesAttributes = !this.linesLabel.hidden || this.attributes.childElementCount > 0;
    setText(this.passed.id, takesAttributes && passed.length > 0 ? `Programs pass ${passed.join(", ")}.` : "");
  }

  /** The attributes, with a line such as `plan=pro` for each. */
  get text() {
    if (!this.linesLabel.hidden) return this.lines.value.trim();
    const filled = [...this.attributes.querySelectorAll("input")].filter(({ value }) => value.trim() !== "");
    return filled.map(({ name, value }) => `${name}=${value}`).join("\n");
  }

  async evaluate() {
    const requestId = ++this.requestId;
    const { text } = this;
    const user = this.user.value.trim();
    if (user === "" && text === "") return this.clear();
    const request = { path: this.row.path, action: "evaluate", user, text };
    const found = await previewOf(request).catch((error) => error);
    if (requestId !== this.requestId) return;
    setText(this.result.id, found instanceof Error ? sentence(found.message) : resultOf(found));
    setIfChanged(this.result, "data-gets", String(found.text === "true"));
  }
}

/** @param {{text?: string, reason: string, variant?: string, notes?: string[]}} evaluation */
function resultOf({ text, reason, variant, notes = [] }) {
  if (text === undefined) return sentence(reason);
  let result = RESULTS.get(text) ?? `Gets ${brief(text)}`;
  if (variant !== undefined) result = `Gets the variant ${variant}`;
  return [`${result}: ${reason}.`, ...notes.map(sentence)].join(" ");
}
