// The dialog for the whole document: review a proposal's diff, give a reason, and write it (proposal.js).
// The write is conditional on the reviewed state; if another change arrives, the diff is recomputed.

import { showNotes } from "./check_notes.js";
import { leaveOnEscape } from "./discarding.js";
import { byId, enable, enabled, setText } from "./dom.js";
import { Edit } from "./edit_proposal.js";
import { Editor, LINES_MAX } from "./editor.js";
import { fittedAuthor, fittedMessage, limitAttribution } from "./fields.js";
import { indented, parsed, syntaxErrorOf } from "./json.js";
import { writerOf } from "./proposal.js";
import { Refusal } from "./requests.js";
import { AUTHOR, forDevice } from "./storage.js";
import { foldDiff } from "./undoing.js";
import { WriteAttempt } from "./write_attempt.js";

const CONFIRM_DELAY_MS = 800; // so that a double click cannot skip the review
const MAY_END = "A rollout is in progress. This write ends it only if it changes one of the rollout's keys.";
const LOST = "The page is disconnected. Wait for it to reconnect.";

export class Writing {
  constructor(page) {
    this.page = page;
    this.dialog = byId("writing");
    this.text = byId("writing-text");
    this.submitButton = byId("writing-go");
    limitAttribution("message", "author");
    byId("writing-form").addEventListener("submit", (event) => {
      event.preventDefault();
      if (!enabled(this.submitButton)) return;
      if (this.step === "edit") this.proposal.finishEditing();
      else this.write();
    });
    this.editor = new Editor(this);
    byId("writing-back").addEventListener("click", () => this.enter("edit"));
    byId("writing-cancel").addEventListener("click", () => this.dialog.close());
    leaveOnEscape(this.dialog, () => this.proposal.isEdited, () => this.dialog.close());
  }

  get isOpen() {
    return this.dialog.open;
  }

  /** Open the dialog with a new proposal of this class, and return that for the caller to start. */
  open(kind) {
    this.text.value = byId("message").value = "";
    byId("author-field").hidden = this.page.access.author !== ""; // the token names the author
    byId("author").value = byId("author-field").hidden ? "" : forDevice.get(AUTHOR);
    byId("diff").replaceChildren();
    byId("undone").replaceChildren();
    if (!this.isOpen) this.dialog.showModal();
    return this.switchTo(kind);
  }

  /** Replace the proposal, and keep the author and reason that the user has typed. */
  switchTo(kind) {
    this.proposal = new kind(this);
    this.busy = this.delayed = this.forced = false;
    this.attempt = undefined;
    this.text.readOnly = false;
    for (const id of ["candidates", "writing-warnings", "writing-effects"]) byId(id).replaceChildren();
    showNotes("writing-notes");
    foldDiff(false);
    for (const id of ["writing-news", "writing-fault", "writing-problem", "undo-note", "as-text"]) setText(id, "");
    setText("writing-heading", this.proposal.heading);
    this.enter(this.proposal.isEditable ? "edit" : "review");
    return this.proposal;
  }

  enter(step) {
    this.step = step;
    byId("writing-edit").hidden = step !== "edit";
    this.editor.find.hidden = step !== "edit" || this.text.value.split("\n").length <= LINES_MAX;
    byId("writing-review").hidden = step !== "review";
    byId("writing-back").hidden = step !== "review" || !this.proposal.isEditable;
    (step === "edit" ? this.text : byId("message")).focus();
    this.editor.validate();
  }

  /** Disable the button briefly, so that the user can see what it now does. `forced` overrides the schema. */
  delayConfirm(forced = false) {
    this.forced = forced;
    this.delayed = true;
    this.ready();
    clearTimeout(this.delayTimer);
    this.delayTimer = setTimeout(() => {
      this.delayed = false;
      this.ready();
    }, CONFIRM_DELAY_MS);
  }

  /** The button works only when it does what it says. */
  ready() {
    const { busy, delayed, page, proposal, step } = this;
    const isReviewed = proposal.isWritable && !delayed;
    const fits = step === "edit" ? syntaxErrorOf(this.text.value) === "" : isReviewed;
    enable(this.submitButton, proposal.base !== null && !busy && page.live && fits);
    const mayEndRollout = step === "review" && proposal.mayEndRollout && page.state.rollout !== undefined;
    setText("writing-ends", mayEndRollout ? MAY_END : "");
    const label = this.label();
    if (this.submitButton.textContent !== label) this.submitButton.textContent = label;
  }

  /** The text of the submit button. */
  label() {
    if (this.busy) return "Saving";
    if (this.step === "edit") return "Review changes";
    if (this.forced) return "Save anyway";
    return this.proposal.isDangerous ? `${this.proposal.label} anyway` : this.proposal.label;
  }

  /** Handle changes that arrive while the dialog is open. */
  render(page) {
    if (!this.dialog.open) return;
    const problem = byId("writing-problem");
    if (!page.live) setText("writing-problem", LOST);
    else if (problem.textContent === LOST) setText("writing-problem", "");
    const { base } = this.proposal;
    // Ignore an older state that was in flight when the base was loaded.
    const newer = base !== null && page.state.tag !== base.tag && parseInt(page.state.tag) >= parseInt(base.tag);
    if (newer && !this.busy && page.live) this.follow(page.state);
    else if (page.live && this.proposal.wanted !== null && performance.now() > this.proposal.refreshAt)
      this.proposal.showEffects();
    this.ready();
  }

  /** A new state may be this dialog's own write, whose response was lost. */
  async follow(state) {
    const { attempt, proposal } = this;
    if (attempt?.lost !== undefined) {
      this.busy = true;
      const hasArrived = await attempt.hasArrived().catch(() => undefined);
      if (!proposal.isCurrent) return;
      this.busy = false;
      if (hasArrived) this.dialog.close();
      if (hasArrived !== false) return; // after an error, the next `render` asks again
    }
    await proposal.onConcurrentWrite(state);
  }

  async write() {
    const { proposal } = this;
    setText("writing-problem", ""); // so that a repeated error is announced again
    this.working(true);
    try {
      const query = this.query();
      const credit = { author: query.get("author") ?? "", message: query.get("message") ?? "" };
      this.attempt = new WriteAttempt(parseInt(proposal.base.tag), credit);
      const written = await proposal.send(query, this.attempt);
      if (proposal.isCurrent) this.written(written);
    } catch (error) {
      const isExplained = proposal.isCurrent && (await proposal.explain(error));
      if (proposal.isCurrent && !isExplained) this.refused(error);
    }
    if (proposal.isCurrent) this.working(false);
  }

  /** Close, unless a concurrent write has won. `render` compares with that one when it arrives. */
  written({ tag, superseded_by: winner, warnings }) {
    if (winner === undefined || winner.tag === tag) {
      if (warnings === undefined) this.dialog.close();
      else this.showWarnings(tag, warnings);
      return;
    }
    this.proposal.base = { tag, text: this.proposal.base.text };
    this.proposal.wanted = null;
    const what = `Your change was overwritten by a concurrent write by ${writerOf(winner)}.`;
    setText("writing-problem", `${what} Save again to reapply it.`);
  }

  /** The value was written, but programs cannot use it as it is: show why, and let the user fix it. */
  showWarnings(tag, warnings) {
    const text = indented(parsed(this.proposal.wanted));
    this.switchTo(Edit).startFrom({ tag, text });
    setText("writing-problem", `Saved, but ${warnings.join("; ")}.`);
  }

  working(busy) {
    this.busy = busy;
    this.ready();
  }

  query() {
    const author = fittedAuthor(byId("author").value);
    if (!byId("author-field").hidden) forDevice.set(AUTHOR, author);
    const message = fittedMessage(byId("message").value);
    const all = { author, message, force: this.forced ? "true" : "" };
    return new URLSearchParams(Object.entries(all).filter(([, text]) => text !== ""));
  }

  refused(error) {
    const { status } = error;
    if (!(error instanceof Refusal)) {
      setText("writing-problem", `The outcome is unknown: ${error.message}. Check the document before you retry.`);
    } else if (status === 412) {
      setText("writing-problem", "Not saved: the document changed in the meantime."); // the stream delivers that change
    } else {
      const problem = status === 504 ? error.message : `Not saved: ${error.response?.reason ?? error.message}`;
      setText("writing-problem", `${problem}.`);
      if (status === 422 && this.page.access.scope === undefined) this.delayConfirm(true);
    }
  }
}
