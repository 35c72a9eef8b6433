// The fields with which the confirmation adds a key, or edits one as JSON.

import { byId } from "./dom.js";
import { indented, parsed } from "./json.js";

const ROWS_MIN = 3;
const ROWS_MAX = 16;
const NARROW_LINES_MAX = 7;

export class JsonForm {
  /**
   * @param {string} path
   * @param {string} [base] the key's JSON. Without it, the key is new, and the user completes its path.
   */
  constructor(path, base) {
    this.base = base;
    this.path = /** @type {HTMLInputElement} */ (byId("change-path"));
    this.text = /** @type {HTMLTextAreaElement} */ (byId("change-text"));
    this.path.value = path;
    this.text.value = base ? indented(parsed(base)) : "";
    this.initialText = this.text.value;
    this.text.setSelectionRange(0, 0);
    const lineCount = this.text.value.split("\n").length;
    this.text.rows = Math.max(ROWS_MIN, Math.min(ROWS_MAX, lineCount + 1));
    this.layout = lineCount > NARROW_LINES_MAX ? "" : "narrow";
    this.partIds = base === undefined ? ["change-path-field", "change-text-field"] : ["change-text-field"];
  }

  get isEdited() {
    return this.text.value !== this.initialText;
  }

  /** With the `base`, the node writes only the user's own edits. */
  read() {
    return { path: this.path.value, text: this.text.value, base: this.base };
  }
}
