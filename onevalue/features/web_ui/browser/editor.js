// The write dialog's JSON editor: search, and syntax errors as the user types.

import { byId, setText } from "./dom.js";
import { syntaxErrorOf } from "./json.js";
import { fetchBody } from "./requests.js";

const TYPING_PAUSE_MS = 300; // then the node is asked to explain the error
export const LINES_MAX = 25; // visible at once; a longer text gets a search field

export class Editor {
  /** `dialog` has the state that is edited, and enables its button in `ready()`. */
  constructor(dialog) {
    this.dialog = dialog;
    this.text = byId("writing-text");
    this.text.addEventListener("input", () => {
      dialog.proposal.isEdited = true;
      this.validate();
    });
    this.text.addEventListener("keydown", (event) => {
      if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) byId("writing-form").requestSubmit();
    });
    this.find = byId("find");
    this.find.addEventListener("input", () => this.show(0));
    this.find.addEventListener("keydown", (event) => {
      if (event.key !== "Enter") return;
      event.preventDefault(); // which would submit the form
      this.show(this.text.selectionEnd);
      this.text.focus();
    });
    byId("as-text").addEventListener("click", () => {
      this.text.value = JSON.stringify(this.text.value.trim());
      this.validate();
      this.text.focus();
    });
  }

  /** Select the next place with the words to find, and bring it into view. */
  show(from) {
    const words = this.find.value.trim().toLowerCase();
    const text = this.text.value.toLowerCase();
    const at = [text.indexOf(words, from), text.indexOf(words)].find((index) => index >= 0);
    if (words === "" || at === undefined) return;
    // If the match is a key, select its value, which is what the user wants to change.
    const [, name, value] = /^([^\n]*?": )([^\n{[]+?),?(?:\n|$)/.exec(this.text.value.slice(at)) ?? [];
    const start = at + (name?.length ?? 0);
    this.text.setSelectionRange(start, start + (value ?? words).length);
    const above = text.slice(0, at).split("\n").length - LINES_MAX / 3;
    this.text.scrollTop = above * parseFloat(getComputedStyle(this.text).lineHeight);
  }

  validate() {
    const typed = this.text.value.trim();
    const fault = this.dialog.proposal.base === null ? "" : syntaxErrorOf(typed);
    setText("writing-fault", fault);
    setText("writing-place", "");
    setText("as-text", fault !== "" && /^[^{["]/.test(typed) ? "Save as a string" : "");
    this.text.setAttribute("aria-invalid", String(fault !== "" && typed !== ""));
    this.dialog.ready();
    clearTimeout(this.explainTimer);
    if (fault !== "" && typed !== "") this.explainTimer = setTimeout(() => this.explain(typed), TYPING_PAUSE_MS);
  }

  /** Get the node's explanation of a syntax error. The request's precondition always fails, so nothing is written. */
  async explain(typed) {
    const headers = { "Content-Type": "application/json", "If-None-Match": "*" };
    const error = await fetchBody("v1/value", { method: "PUT", headers, body: typed }).catch((refusal) => refusal);
    if (error.status !== 400 || typed !== this.text.value.trim()) return;
    setText("writing-fault", `${error.message}.`);
    setText("writing-place", error.response.excerpt ?? "");
    if (/: use (true|false|null)$/.test(error.message)) setText("as-text", ""); // the string "False" is truthy
  }
}
