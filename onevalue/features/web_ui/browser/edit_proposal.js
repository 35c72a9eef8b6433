// Proposals whose JSON the user can edit. Concurrent changes are merged into it.

import { byId, element, setText } from "./dom.js";
import { fittedMessage } from "./fields.js";
import { indented, merged, parsed, syntaxErrorOf, withFloats, withKey } from "./json.js";
import { effectLines } from "./previews.js";
import { Proposal, writerOf } from "./proposal.js";
import { Trail } from "./trail.js";
import { foldDiff } from "./undoing.js";
import { reasonOf } from "./words.js";

const SEARCHED_MAX = 50; // writes of a key, among which those of its conflict are looked for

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

/** Restores an overwritten change, with its TTL and its reason. A key without a value is removed. */
export class Restoration extends Edit {
  heading = "Restore this change?";

  async start(conflict, who) {
    this.forS = conflict.for_s;
    if (!(await this.load())) return;
    this.source = this.base.text;
    const restored = conflict.restore.reduce((all, key) => withKey(all, key.names, key.value), parsed(this.source));
    this.text.value = indented(restored);
    byId("message").value = `restore the change by ${who}`;
    this.reasons = this.findReasons(conflict);
    this.review();
  }

  /** Only the audit trail has the messages of both writes. An urgent restore does not wait for it. */
  async findReasons(lost) {
    const proposed = byId("message").value;
    const writes = await new Trail({ path: lost.path }).read(SEARCHED_MAX).catch(() => []);
    const [own, other] = [lost, lost.by].map(({ origin, generation }) => {
      const isIt = ({ host, tag, event }) => host === origin && parseInt(tag) === generation && event !== "lost";
      return reasonOf(writes.flat().find(isIt) ?? {});
    });
    const isUntouched = this.isCurrent && byId("message").value === proposed;
    if (own && isUntouched) byId("message").value = fittedMessage(`${proposed}: ${own}`);
    return [own && `Restores ${writerOf(lost)}: ${own}`, other && `Overwrites ${writerOf(lost.by)}: ${other}`];
  }

  async describeEffects(review) {
    const reasons = (await this.reasons).filter(Boolean).map((text) => element("p", { text }));
    const lines = await this.inWords(review);
    const wordsSuffice = lines.length > 0 && lines.every((line) => line.matches(".story, .effect"));
    if (this.isCurrent && byId("diff-toggle").hidden === wordsSuffice) foldDiff(wordsSuffice);
    return wordsSuffice ? [...reasons, ...lines] : [...reasons, ...effectLines(review)];
  }

  send(query, attempt) {
    if (this.forS !== undefined) query.set("for", this.forS);
    return super.send(query, attempt);
  }
}
