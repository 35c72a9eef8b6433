// Copy flag and Paste, which take a flag to another cluster. Only the nodes understand the text.

import { copy } from "./clipboard.js";
import { byId, element, setText } from "./dom.js";
import { previewOf } from "./previews.js";
import { sentence } from "./words.js";

const NEXT_STEP = "Open the other cluster's list of flags, and press Paste.";

export class CopyButton {
  /** @type {string | undefined} */
  path;

  constructor() {
    this.button = /** @type {HTMLElement} */ (byId("key-copy"));
    this.fallback = /** @type {HTMLTextAreaElement} */ (byId("key-copy-text"));
    this.button.addEventListener("click", () => this.press());
  }

  /** @param {{path: string, control: string}} [row] that of the key that the page shows */
  render(row) {
    this.button.hidden = row?.control !== "switch";
    if (row?.path === this.path) return;
    this.path = row?.path;
    this.report("");
  }

  async press() {
    let text = "";
    try {
      ({ text } = await previewOf(/** @type {any} */ ({ path: this.path, action: "copy" })));
      await copy(text, this.button);
      this.report(`Copied. ${NEXT_STEP}`);
    } catch (error) {
      // A browser may deny the clipboard once the click has had to wait for a response.
      if (text !== "") this.report(`Copy this text. ${NEXT_STEP}`, text);
      else this.report(sentence(`not copied: ${/** @type {Error} */ (error).message}`));
    }
  }

  /** @param {string} status */
  report(status, textToCopy = "") {
    setText("key-copied", status);
    this.fallback.value = textToCopy;
    this.fallback.hidden = textToCopy === "";
    if (textToCopy !== "") this.fallback.select();
  }
}

/** The user pastes into a field, because a script may read the clipboard only with a permission, and over HTTPS. */
export class PasteForm {
  layout = "narrow";

  constructor() {
    this.field = element("textarea", { id: "paste-text", rows: 1, wrap: "off", spellcheck: "false" });
    this.nodes = [element("div", { class: "fields" }, element("label", {}, "Copied flag", this.field))];
  }

  read() {
    const text = this.field.value.trim();
    if (text === "") return { missing: "Open the flag in the other cluster, press Copy flag, and paste here." };
    return { path: ".", text };
  }
}
