// One use of the dialog in writing.js: what would be written, compared with which state, and how to send it.

import { isDangerous, notesOf, showNotes } from "./check_notes.js";
import { diffLines } from "./diff.js";
import { byId, refresh, setText } from "./dom.js";
import { forecastTable, warningLines } from "./forecast.js";
import { indented, member, parsed, plain } from "./json.js";
import { REFRESH_MS, effectLines, previewOf, queryOf } from "./previews.js";
import { fetchBody } from "./requests.js";
import { describeChange } from "./undoing.js";
import { capitalized } from "./words.js";

/** A state's author, for display. */
export const writerOf = ({ author, origin }) => author || (origin ? `a client of ${origin}` : "an unknown client");

/** A subclass has a `heading`, a `label` for the button, and `refresh`, which follows the newest state. */
export class Proposal {
  base = null; // the state that is compared: {tag, text}
  wanted = null; // the JSON to write
  isSame = false;
  isEditable = false;
  isEdited = false; // whether the user has changed its JSON
  isDangerous = false;
  mayEndRollout = true;
  undoneTag; // of the write that it undoes, if that restores or ends overrides
  forS; // its duration, if it is temporary
  refreshAt = Infinity; // when its forecast is due again, by performance.now()

  constructor(dialog) {
    this.dialog = dialog;
    this.page = dialog.page;
  }

  /** False once the dialog has been reopened, so that late responses are ignored. */
  get isCurrent() {
    return this.dialog.proposal === this;
  }

  get isWritable() {
    return this.wanted !== null && !this.isSame;
  }

  /** Return the response body, or show the error and return null. */
  async fetch(path) {
    try {
      const body = await fetchBody(path);
      return this.isCurrent ? body : null;
    } catch (error) {
      if (this.isCurrent && !(await this.explain(error))) setText("writing-problem", `${capitalized(error.message)}.`);
      return null;
    }
  }

  /** Show an error that only this kind of proposal can meet, and return whether it was one. */
  async explain() {
    return false;
  }

  /** Load the newest state as the base, and return whether that worked. */
  async load() {
    const { state } = this.page;
    if (state.text !== undefined) {
      this.base = { tag: state.tag, text: indented(parsed(state.text)) };
      return true;
    }
    const response = await this.fetch("v1/value");
    if (response === null) return false;
    this.base = { tag: JSON.parse(response).tag, text: indented(plain(member(parsed(response), "value"))) };
    return true;
  }

  /** Show the lines that change if this JSON is written. */
  compare(wanted, changesTimers = false) {
    this.wanted = wanted;
    const lines = diffLines(this.base.text, indented(parsed(wanted)));
    this.isSame = !changesTimers && !lines.some((line) => line.matches("del, ins"));
    byId("diff").replaceChildren(...(this.isSame ? ["Nothing would change."] : lines));
    this.dialog.delayConfirm();
    for (const id of ["writing-warnings", "writing-effects"]) byId(id).replaceChildren();
    showNotes("writing-notes");
    this.isDangerous = false;
    this.showEffects();
  }

  /** Show what the write does to the users of flags. An urgent undo does not wait for this. */
  async showEffects() {
    const { base, wanted } = this;
    this.refreshAt = Infinity;
    const query = queryOf({ for: this.forS ?? "" });
    const question = { path: ".", action: "review", text: wanted, base: this.undoneTag, query };
    const review = await previewOf(question).catch((error) => ({
      warnings: [`the effects on flags are unknown: ${error.message}`],
    }));
    const effects = await this.describeEffects(review);
    if (!this.isCurrent || base !== this.base || wanted !== this.wanted) return;
    if (review.forecasts?.length > 0) this.refreshAt = performance.now() + REFRESH_MS;
    if (!this.isEditable) review.warnings = review.undo_warnings ?? review.warnings;
    refresh(byId("writing-warnings"), warningLines(review, this.page.now()));
    refresh(byId("writing-effects"), [...effects, ...forecastTable(review, this.page.now())]);
    showNotes("writing-notes", notesOf(review));
    if (isDangerous(review) && !this.isDangerous) this.dialog.delayConfirm(this.dialog.forced);
    this.isDangerous = isDangerous(review);
  }

  async describeEffects(review) {
    return effectLines(review);
  }

  /** The review omits what the JSON makes obvious, such as a flipped switch. These lines can replace the JSON. */
  async inWords(review) {
    const lines = effectLines(review);
    if (lines.length > 0 || !this.page.state.has_keys || this.wanted === null) return lines;
    return describeChange(this.base.text, this.wanted);
  }

  async onConcurrentWrite(state) {
    const old = this.base;
    this.base = this.wanted = null; // nothing is written before it is compared with the new value
    await this.refresh();
    if (!this.isCurrent) return;
    if (this.base === null) {
      this.base = { ...old, unread: true }; // so that the dialog tries again
      return;
    }
    if (old.unread) setText("writing-problem", "");
    this.announce(`The document was changed by ${writerOf(state)} in the meantime.`, old);
  }

  announce(notice) {
    if (this.wanted !== null) setText("writing-news", `${notice} This is what would change now.`);
  }

  headers(isConditional) {
    const condition = isConditional ? { "If-Match": `"${this.base.tag}"` } : {};
    return { "Content-Type": "application/json", ...condition };
  }

  send(query, attempt) {
    const options = { method: "PUT", headers: this.headers(true), body: this.wanted };
    return attempt.send(`v1/value?${query}`, options, { document: this.wanted });
  }
}
