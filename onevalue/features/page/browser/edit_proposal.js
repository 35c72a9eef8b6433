// Proposals whose JSON the user can edit. Concurrent changes are merged into it.

import { byId, setText } from "./dom.js";
import { indented, merged, parsed, syntaxErrorOf, withFloats, withKey } from "./json.js";
import { Proposal } from "./proposal.js";
import { duration, endTime } from "./words.js";

export class Edit extends Proposal {
  heading = "Change the document";
  label = "Save";
  isEditable = true;
  text = byId("writing-text");
  source = ""; // the value from which the text was edited

  /** Start with the value that is shown, the cursor at its start, or at what was searched for. */
  async start() {
    const { dialog, text } = this;
    text.readOnly = true; // a large value takes a moment, and would replace what was typed
    if (!(await this.load())) return;
    text.readOnly = false;
    dialog.editor.find.value = byId("search").value;
    this.startFrom(this.base);
    dialog.editor.show(0);
  }

  startFrom(base) {
    const { text } = this;
    this.base = base;
    text.value = this.source = base.text;
    text.setSelectionRange(0, 0);
    text.scrollTop = 0;
    text.wrap = /^[{[]/.test(base.text) ? "off" : "soft"; // a string is one long line
    this.dialog.enter("edit");
  }

  finishEditing() {
    this.text.value = withFloats(this.source, this.text.value);
    this.review();
  }

  review() {
    this.join();
    this.dialog.enter("review");
    this.compare(this.text.value.trim());
  }

  refresh() {
    return this.load();
  }

  announce(notice, old) {
    // The text is the same after a rollout stage.
    if (this.base.text !== old.text) {
      this.notice = notice;
      setText("writing-news", notice);
    }
    this.join();
    if (this.dialog.step === "review") this.compare(this.text.value.trim());
  }

  /** Merge concurrent changes into the edited text, as soon as it is valid JSON. */
  join() {
    const { base, source, text } = this;
    if (source === base.text || syntaxErrorOf(text.value) !== "") return;
    const { text: both, hasConflict } = merged(source, text.value, base.text);
    const cursor = text.selectionStart;
    text.value = both;
    text.setSelectionRange(cursor, cursor);
    this.source = base.text;
    const how = hasConflict
      ? "You both changed the same key; check what you would overwrite."
      : "Both changes are kept.";
    setText("writing-news", `${this.notice} ${how}`);
  }
}

/** Restores an overwritten change, with its TTL. A key without a value is removed. */
export class Restoration extends Edit {
  heading = "Restore this change?";

  async start({ restore, for_s: forS }, who) {
    this.forS = forS;
    if (!(await this.load())) return;
    this.source = this.base.text;
    const restored = restore.reduce((tree, { names, value }) => withKey(tree, names, value), parsed(this.source));
    this.text.value = indented(restored);
    byId("message").value = `restore the change by ${who}`;
    this.review();
  }

  timerNotes() {
    const notes = super.timerNotes();
    const { forS } = this;
    const now = this.page.now();
    if (forS !== undefined) notes.push(`This change will expire in ${duration(forS)}, ${endTime(now + forS, now)}.`);
    return notes;
  }

  send(query, attempt) {
    if (this.forS !== undefined) query.set("for", this.forS);
    return super.send(query, attempt);
  }
}
