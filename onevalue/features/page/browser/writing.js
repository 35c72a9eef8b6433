// The dialog for the whole document: edit it or choose a change to undo, then review the diff and give a reason.
// The write is conditional on the reviewed state; if another change arrives, the diff is recomputed.

import { diffLines } from "./diff.js";
import { button, byId, element, enable, enabled, setText } from "./dom.js";
import { Editor, LINES_MAX } from "./editor.js";
import { indented, member, merged, next, parsed, plain, syntaxErrorOf, withFloats, withKey } from "./json.js";
import { Refusal, fetchBody } from "./requests.js";
import { AUTHOR, forDevice } from "./storage.js";
import { endedBy, timerChange } from "./temporary.js";
import { changedKeys, foldDiff, otherKeysWarning, scopeProblem, unknownStateAdvice } from "./undoing.js";
import { clock, duration, sentence } from "./words.js";

const CONFIRM_DELAY_MS = 800; // so that a double click cannot skip the review
const ENDS = "A rollout is in progress. This write ends it, and applies to all hosts.";
const MAY_END = "A rollout is in progress. This write ends it only if it changes one of the rollout's keys.";

const SET_KEY_HINT = "Set the key in its row instead. Its name links to its earlier values.";
const LOST = "The page is disconnected. Wait for it to reconnect.";

/** A state's author, for display. */
const writerOf = ({ author, origin }) => author || (origin ? `a client of ${origin}` : "an unknown client");

export class Writing {
  constructor(page) {
    this.page = page;
    this.dialog = byId("writing");
    this.text = byId("writing-text");
    this.submitButton = byId("writing-go");
    this.opened = 0; // a counter, to ignore responses that belong to an earlier use of the dialog
    byId("writing-form").addEventListener("submit", (event) => {
      event.preventDefault();
      if (!enabled(this.submitButton)) return;
      if (this.step !== "edit") return this.write();
      this.text.value = withFloats(this.source, this.text.value);
      this.review();
    });
    this.editor = new Editor(this);
    byId("writing-back").addEventListener("click", () => this.enter("edit"));
    byId("writing-cancel").addEventListener("click", () => this.dialog.close());
  }

  // What to write ------------------------------------------------------------------------------------------------

  /** Open it with the value that is shown, the cursor at its start, or at what was searched for. */
  async edit() {
    this.open("Change the value", null);
    this.enter("edit");
    this.text.readOnly = true; // a large value takes a moment, and would replace what was typed
    if (!(await this.load())) return;
    this.text.readOnly = false;
    this.text.value = this.source = this.base.text;
    this.text.setSelectionRange(0, 0);
    this.text.scrollTop = 0;
    this.text.wrap = /^[{[]/.test(this.base.text) ? "off" : "soft"; // a string is one long line
    this.editor.find.value = byId("search").value;
    this.enter("edit");
    this.editor.show(0);
  }

  /** Open the dialog to restore an overwritten change. A key without a value is removed. */
  async restoreChange({ restore, for_s: forS }, who) {
    this.open("Restore this change?", null);
    this.forS = forS;
    this.enter("edit");
    if (!(await this.load())) return;
    this.source = this.base.text;
    const restored = restore.reduce((tree, { names, value }) => withKey(tree, names, value), parsed(this.source));
    this.text.value = indented(restored);
    byId("message").value = `restore the change by ${who}`;
    this.review();
  }

  /** Open the dialog to undo a change, by default the newest. It has a `tag`, and `lines` describe its `paths`. */
  async undo(change = {}, lines = []) {
    this.open("Undo this change?", change.tag ?? "");
    this.undone = change;
    byId("undone").replaceChildren(...lines);
    this.enter("review");
    await this.propose();
  }

  /** Open the dialog at once, and undo the change that the promise `search` finds. */
  async undoOnceFound(search) {
    this.open("Undo this change?", "");
    this.enter("review");
    const { opened } = this;
    const found = await search.catch((error) => error);
    if (opened !== this.opened || !this.dialog.open) return;
    if (found instanceof Error) setText("writing-problem", sentence(`cannot load the history: ${found.message}`));
    else if (found === null) setText("writing-news", "This key has no recent change to undo.");
    else await this.undo(found.change, found.lines);
  }

  async rollBack() {
    this.open("Roll back the rollout?", "");
    this.rollsBack = true;
    this.enter("review");
    await this.propose();
  }

  open(heading, undoes) {
    this.opened += 1;
    this.undoes = undoes; // the tag; null: the text is edited
    this.undone = undefined; // the change that `undo` was called with
    this.locked = ""; // why the token may not write what is shown
    this.base = null; // the state that is compared: {tag, text}
    this.wanted = null; // the JSON to write
    this.busy = false;
    this.delayed = false;
    this.forced = false;
    this.text.readOnly = false;
    this.rollsBack = false; // what is undone is a rollout
    this.forS = undefined; // the TTL of a change that is restored
    this.timers = undefined; // the effect of an undo on TTLs
    this.byNode = undefined; // if the node computes the undo: the request's body, and whether other keys may change
    this.text.value = byId("message").value = "";
    byId("author-field").hidden = this.page.access.author !== ""; // the token names the author
    byId("author").value = byId("author-field").hidden ? "" : forDevice.get(AUTHOR);
    byId("diff").replaceChildren();
    byId("candidates").replaceChildren();
    byId("undone").replaceChildren();
    foldDiff(false);
    for (const id of ["writing-news", "writing-fault", "writing-problem", "undo-note", "as-text"]) setText(id, "");
    setText("writing-heading", heading);
    if (!this.dialog.open) this.dialog.showModal();
  }

  /** Load the newest state as the base. Returns false on failure, or if the dialog has been reopened since. */
  async load() {
    const { opened } = this;
    const { state } = this.page;
    if (state.text !== undefined) this.base = { tag: state.tag, text: indented(parsed(state.text)) };
    else {
      const response = await this.fetchForDialog("v1/value");
      if (response === null || opened !== this.opened) return false;
      this.base = { tag: JSON.parse(response).tag, text: indented(plain(member(parsed(response), "value"))) };
    }
    return true;
  }

  /** Return the response body, or show the error and return null. */
  async fetchForDialog(path) {
    const { opened } = this;
    try {
      return await fetchBody(path);
    } catch (error) {
      if (opened !== this.opened) return null;
      if (error instanceof Refusal && error.response.candidates) await this.offer(error);
      else if (error.status === 404 && this.undone?.tag) this.explainUnknownState();
      else setText("writing-problem", `${error.message[0].toUpperCase()}${error.message.slice(1)}.`);
      return null;
    }
  }

  explainUnknownState() {
    setText("writing-news", unknownStateAdvice(this.undone.host, this.page.hosts.name));
  }

  async propose() {
    if (this.rollsBack) return this.proposeRollback();
    const { opened } = this;
    const target = this.undoes;
    const response = await this.fetchForDialog(`v1/undo${this.undoes && `?tag=${this.undoes}`}`);
    if (response === null || opened !== this.opened) return;
    const { before, current, undoes, timers } = JSON.parse(response);
    // A value alone cannot recreate a TTL, and it conflicts with every other write, so the node makes such undos.
    // The current tag may be that of a merge, for which the node picks another write later, so it stays conditional.
    const isFixed = target !== "" && target !== current.tag;
    this.timers = timers;
    this.byNode = undefined;
    if (timers || isFixed) this.byNode = { isFixed, body: JSON.stringify(target ? { tag: target } : {}) };
    const tree = parsed(response);
    // Only for a rollback does the node propose the current state without its stage as the one before.
    this.rollsBack = before.generation === current.generation && current.value?.$rollout !== undefined;
    if (this.rollsBack) return this.proposeRollback();
    this.undoes = undoes.tag;
    this.base = { tag: current.tag, text: indented(plain(member(member(tree, "current"), "value"))) };
    const what = undoes.message?.slice(0, 90) || `the change by ${undoes.author || undoes.origin}`;
    byId("message").value ||= `undo of ${what}`;
    this.compare(indented(member(tree, "value")));
  }

  async proposeRollback() {
    const { opened } = this;
    const response = await this.fetchForDialog("v1/value");
    if (response === null || opened !== this.opened) return;
    const { tag, value } = JSON.parse(response);
    const whole = member(parsed(response), "value");
    setText("writing-heading", "Roll back the rollout?");
    const newest = next(whole);
    if (newest === undefined) return setText("writing-news", "The rollout has already ended.");
    this.base = { tag, text: indented(newest), rollout: value.$rollout.id };
    byId("message").value ||= "undo of the rollout";
    this.compare(indented(plain(whole)));
  }

  /** The change cannot be undone on its own. List the earlier states, unless a revert would change other keys too. */
  async offer({ text, response }) {
    this.timers = this.byNode = undefined;
    if (this.page.state.has_keys)
      return setText("writing-news", `Cannot undo this change: ${response.detail}. ${SET_KEY_HINT}`);
    if (!(await this.load())) return;
    setText("writing-news", `Cannot undo this change: ${response.detail}. You can revert to an earlier value instead.`);
    const trees = member(parsed(text), "candidates").members;
    const rows = response.candidates.map((state, index) => {
      const value = indented(member(trees[index], "value"));
      const about = [state.author || state.origin, state.message, value.replace(/\s+/g, " ").slice(0, 80)];
      const choose = button("Revert to this", () => {
        byId("message").value = `back to ${state.message || state.tag}`;
        this.compare(value);
      });
      const when = element("time", { text: clock(state.time, this.page.now()) });
      return element("li", {}, when, element("p", { text: about.filter(Boolean).join(" · ") }), choose);
    });
    byId("candidates").replaceChildren(...rows);
  }

  // What changes -------------------------------------------------------------------------------------------------

  enter(step) {
    this.step = step;
    byId("writing-edit").hidden = step !== "edit";
    this.editor.find.hidden = step !== "edit" || this.text.value.split("\n").length <= LINES_MAX;
    byId("writing-review").hidden = step !== "review";
    byId("writing-back").hidden = step !== "review" || this.undoes !== null;
    (step === "edit" ? this.text : byId("message")).focus();
    this.editor.validate();
  }

  review() {
    this.join();
    this.enter("review");
    this.compare(this.text.value.trim());
  }

  /** Show the lines that change if this JSON is written. */
  compare(wanted) {
    this.wanted = wanted;
    this.forced = false; // whether to write what the schema of the node has refused
    const shown = diffLines(this.base.text, indented(parsed(wanted)));
    const changes = this.timers ?? endedBy(this.page.state.temporary ?? [], this.base.text, wanted);
    const timers = changes.map((change) => `${timerChange(change)}\n`);
    if (this.forS !== undefined) timers.push(`This change will expire in ${duration(this.forS)}.\n`);
    this.same = !shown.some((line) => line.matches("del, ins")) && this.timers === undefined;
    byId("diff").replaceChildren(...(this.same ? ["Nothing would change."] : [...timers, ...shown]));
    if (this.undone !== undefined) this.checkUndo(timers.length > 0);
    this.delayConfirm();
  }

  /** Say if an undo is outside the token's scope, or reverts more than its words describe. */
  checkUndo(changesTimers) {
    const { access, state } = this.page;
    const { paths } = this.undone;
    const keys = [...changedKeys(this.base.text, this.wanted), ...(this.timers ?? []).map(({ names }) => names)];
    const warning = paths === undefined ? "" : otherKeysWarning(keys, paths);
    this.locked = scopeProblem(access, keys, this.rollsBack);
    setText("undo-note", this.locked || warning);
    const wordsSuffice = paths !== undefined && warning === "" && !changesTimers && !this.same && !this.rollsBack;
    foldDiff(wordsSuffice && state.has_keys);
  }

  /** Disable the button briefly, so that the user can see what it now does. */
  delayConfirm() {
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
    const { base, busy, delayed, page, same, step, wanted } = this;
    const isReviewed = wanted !== null && !delayed && !same && this.locked === "";
    const fits = step === "edit" ? syntaxErrorOf(this.text.value) === "" : isReviewed;
    enable(this.submitButton, base !== null && !busy && page.live && fits);
    const rollout = step === "review" && !this.rollsBack ? page.state.rollout : undefined;
    const ends = rollout !== undefined && rollout.id === undefined;
    const warning = ends ? ENDS : MAY_END;
    setText("writing-ends", rollout ? warning : "");
    const label = this.label(ends);
    if (this.submitButton.textContent !== label) this.submitButton.textContent = label;
  }

  /** The text of the submit button. */
  label(endsRollout) {
    if (this.busy) return "Saving";
    if (this.step === "edit") return "Review changes";
    if (this.rollsBack) return "Roll back";
    if (this.forced) return "Save anyway";
    if (endsRollout) return "End the rollout and save";
    return this.undoes === null ? "Save" : "Undo";
  }

  /** Handle changes that arrive while the dialog is open. */
  render(page) {
    if (!this.dialog.open) return;
    const problem = byId("writing-problem");
    if (!page.live) setText("writing-problem", LOST);
    else if (problem.textContent === LOST) setText("writing-problem", "");
    const { base, busy } = this;
    // Ignore an older state that was in flight when the base was loaded.
    const newer = base !== null && page.state.tag !== base.tag && parseInt(page.state.tag) >= parseInt(base.tag);
    if (newer && !busy && page.live) this.onConcurrentWrite(page.state);
    this.ready();
  }

  async onConcurrentWrite(state) {
    const { base: old, opened } = this;
    if (old.rollout !== undefined && old.rollout === state.rollout?.id) return; // the rollback is still the same
    if (this.byNode?.isFixed && !this.rollsBack && state.has_keys) return; // the node checks the keys of the undo
    this.base = this.wanted = null; // nothing is written before it is compared with the new value
    if (this.rollsBack && state.rollout === undefined) {
      byId("diff").replaceChildren();
      setText("writing-news", `The rollout was ended by ${writerOf(state)} in the meantime.`);
      return;
    }
    await (this.undoes === null ? this.load() : this.propose());
    if (opened !== this.opened) return;
    if (this.base === null) {
      this.base = { ...old, unread: true }; // so that `render` tries again
      return;
    }
    if (old.unread) setText("writing-problem", "");
    const notice = `The value was changed by ${writerOf(state)} in the meantime.`;
    if (this.undoes !== null) {
      if (this.wanted !== null) setText("writing-news", `${notice} This is what would change now.`);
      return;
    }
    // The text is the same after a rollout stage.
    if (this.base.text !== old.text) {
      this.notice = notice;
      setText("writing-news", notice);
    }
    this.join();
    if (this.step === "review") this.compare(this.text.value.trim());
  }

  /** Merge concurrent changes into the edited text, as soon as it is valid JSON. */
  join() {
    const { base, source, text } = this;
    if (this.undoes !== null || source === base.text || syntaxErrorOf(text.value) !== "") return;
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

  // Writing ------------------------------------------------------------------------------------------------------

  async write() {
    const { opened } = this;
    setText("writing-problem", ""); // so that a repeated error is announced again
    this.working(true);
    try {
      const written = JSON.parse(await this.put());
      if (opened === this.opened) this.written(written);
    } catch (error) {
      if (opened === this.opened) this.refused(error);
    }
    if (opened === this.opened) this.working(false);
  }

  /** Close, unless a concurrent write has won. `render` compares with that one when it arrives. */
  written({ tag, superseded_by: winner, warnings }) {
    if (winner === undefined || winner.tag === tag) {
      if (warnings === undefined) this.dialog.close();
      else this.showWarnings(tag, warnings);
      return;
    }
    this.base = { tag, text: this.base.text };
    this.wanted = null;
    const what = `Your change was overwritten by a concurrent write by ${writerOf(winner)}.`;
    setText("writing-problem", `${what} Save again to reapply it.`);
  }

  /** The value was written, but programs cannot use it as it is: show why, and let the user fix it. */
  showWarnings(tag, warnings) {
    const text = indented(parsed(this.wanted));
    this.base = { tag, text };
    this.text.value = this.source = text;
    this.undoes = this.wanted = null;
    this.rollsBack = false;
    this.timers = this.byNode = this.undone = undefined;
    foldDiff(false);
    byId("candidates").replaceChildren();
    setText("writing-heading", "Change the value");
    setText("writing-news", "");
    this.enter("edit");
    setText("writing-problem", `Saved, but ${warnings.join("; ")}.`);
  }

  working(busy) {
    this.busy = busy;
    this.ready();
  }

  put() {
    const author = byId("author").value.trim();
    if (!byId("author-field").hidden) forDevice.set(AUTHOR, author);
    const force = this.forced || this.undoes !== null ? "true" : ""; // an undo bypasses the schema
    const all = { author, message: byId("message").value.trim(), force, for: this.forS ?? "" };
    const about = Object.entries(all).filter(([, text]) => text !== "");
    const query = new URLSearchParams(about);
    const headers = { "Content-Type": "application/json", "If-Match": `"${this.base.tag}"` };
    if (this.base.rollout !== undefined) {
      query.set("id", this.base.rollout);
      delete headers["If-Match"]; // writes to other keys do not matter
    }
    if (this.rollsBack) return fetchBody(`v1/rollout?${query}`, { method: "DELETE", headers });
    if (this.byNode) {
      if (this.byNode.isFixed) delete headers["If-Match"];
      return fetchBody(`v1/undo?${query}`, { method: "POST", headers, body: this.byNode.body });
    }
    return fetchBody(`v1/value?${query}`, { method: "PUT", headers, body: this.wanted });
  }

  refused(error) {
    const { status } = error;
    if (!(error instanceof Refusal)) {
      setText("writing-problem", `The outcome is unknown: ${error.message}. Check the value before you retry.`);
    } else if (status === 409 && error.response.candidates) {
      this.wanted = null;
      byId("diff").replaceChildren();
      this.offer(error);
    } else if (status === 404 && this.undone?.tag) {
      this.wanted = null;
      this.explainUnknownState();
    } else if (status === 412) {
      setText("writing-problem", "Not saved: the value changed in the meantime."); // the stream delivers that change
    } else {
      const problem = status === 504 ? error.message : `Not saved: ${error.response?.reason ?? error.message}`;
      setText("writing-problem", `${problem}.`);
      if (status === 422 && this.page.access.scope === undefined) {
        this.forced = true;
        this.delayConfirm();
      }
    }
  }
}
