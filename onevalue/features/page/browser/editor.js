// The JSON editor of the dialog that writes: searching in it, and reporting syntax errors while someone types.

import { byId, say } from "./dom.js";
import { faultOf } from "./json.js";
import { ask } from "./requests.js";

const TYPING_PAUSE_MS = 300; // then the node is asked to explain the error
export const LINES_MAX = 25; // visible at once; a longer text gets a search field

export class Editor {
  /** `dialog` has the state that is edited, and enables its button in `ready()`. */
  constructor(dialog) {
    this.dialog = dialog;
    this.text = byId("writing-text");
    this.text.addEventListener("input", () => this.judge());
    this.text.addEventListener("keydown", (event) => {
      if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) byId("writing-form").requestSubmit();
    });
    this.find = byId("find");
    this.find.addEventListener("input", () => this.show(0));
    this.find.addEventListener("keydown", (event) => {
      if (event.key !== "Enter") return;
      event.preventDefault(); // which would go on to what changes
      this.show(this.text.selectionEnd);
      this.text.focus();
    });
    byId("as-text").addEventListener("click", () => {
      this.text.value = JSON.stringify(this.text.value.trim());
      this.judge();
      this.text.focus();
    });
  }

  /** Select the next place with the words to find, and bring it into view. */
  show(from) {
    const words = this.find.value.trim().toLowerCase();
    const text = this.text.value.toLowerCase();
    const at = [text.indexOf(words, from), text.indexOf(words)].find((each) => each >= 0);
    if (words === "" || at === undefined) return;
    // Of a member that was found by its name, select the value: that is what people want to change.
    const [, name, value] = /^([^\n]*?": )([^\n{[]+?),?(?:\n|$)/.exec(this.text.value.slice(at)) ?? [];
    const start = at + (name?.length ?? 0);
    this.text.setSelectionRange(start, start + (value ?? words).length);
    const above = text.slice(0, at).split("\n").length - LINES_MAX / 3;
    this.text.scrollTop = above * parseFloat(getComputedStyle(this.text).lineHeight);
  }

  judge() {
    const typed = this.text.value.trim();
    const fault = this.dialog.base === null ? "" : faultOf(typed);
    say("writing-fault", fault);
    say("writing-place", "");
    say("as-text", fault !== "" && /^[^{["]/.test(typed) ? "Write it as a text" : "");
    this.text.setAttribute("aria-invalid", String(fault !== "" && typed !== ""));
    this.dialog.ready();
    clearTimeout(this.asking);
    if (fault !== "" && typed !== "") this.asking = setTimeout(() => this.explain(typed), TYPING_PAUSE_MS);
  }

  /** Have the node say what is wrong, in the words of the command. It writes nothing, as there always is a value. */
  async explain(typed) {
    const headers = { "Content-Type": "application/json", "If-None-Match": "*" };
    const error = await ask("v1/value", { method: "PUT", headers, body: typed }).catch((refusal) => refusal);
    if (error.status !== 400 || typed !== this.text.value.trim()) return;
    say("writing-fault", `${error.message}.`);
    say("writing-place", error.answer.excerpt ?? "");
    if (/ is no JSON: write [^"]+$/.test(error.message)) say("as-text", ""); // the text "False" counts as true
  }
}
