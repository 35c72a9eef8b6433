// Proposals that revert something: an earlier change, or the running rollout.

import { button, byId, element, setText } from "./dom.js";
import { titleOf } from "./generated_names.js";
import { indented, member, next, parsed, plain } from "./json.js";
import { Proposal, writerOf } from "./proposal.js";
import { Refusal } from "./requests.js";
import {
  changedKeys,
  creditLine,
  describeChange,
  foldDiff,
  keptKeysWarning,
  otherKeysWarning,
  scopeProblem,
  unknownStateAdvice,
} from "./undoing.js";
import { clock, reasonOf, sentence } from "./words.js";

const SET_KEY_HINT = "Set the key in its row instead. Its name links to its earlier values.";

export class Undo extends Proposal {
  heading = "Undo this change?";
  label = "Undo";
  locked = ""; // why the token may not write what is shown
  mayRevive = () => true; // whether the user has chosen this flag. The newest change may be a colleague's kill switch
  revives = []; // the flags that the undo may turn on
  timers; // the effect on TTLs, if there is any
  byNode; // if the node computes the undo: the request's body, and whether other keys may change meanwhile

  get isWritable() {
    return super.isWritable && this.locked === "";
  }

  /** Undo a change, by default the newest. It has a `tag`, and `lines` describe its `paths`. */
  start(change = {}, lines = []) {
    this.change = change;
    this.tag = change.tag ?? "";
    byId("undone").replaceChildren(...lines);
    return this.refresh();
  }

  /** Undo a write of this page, of which only the `tag` is known. Its words come from what the undo would write. */
  async startOwn({ tag }) {
    await this.start({ tag });
    if (!this.isCurrent || this.wanted === null || this.isSame) return;
    const lines = await describeChange(this.wanted, this.base.text, this.undone.message);
    if (!this.isCurrent) return;
    byId("undone").replaceChildren(...lines, creditLine(this.undone, this.page.now()));
    foldDiff(true);
  }

  /** Undo the change that the promise `search` finds. */
  async startOnceFound(search) {
    const found = await search.catch((error) => error);
    if (!this.isCurrent || !this.dialog.isOpen) return;
    if (found instanceof Error) setText("writing-problem", sentence(`cannot load the history: ${found.message}`));
    else if (found === null) setText("writing-news", "This key has no recent change to undo.");
    else await this.start(found.change, found.lines);
  }

  async refresh() {
    const target = this.tag;
    const response = await this.fetch(`v1/undo${target && `?tag=${target}`}`);
    if (response === null) return;
    const { before, current, undoes, timers, revives = [] } = JSON.parse(response);
    // A value alone cannot recreate a TTL, and it conflicts with every other write, so the node makes such undos.
    // The current tag may be that of a merge, for which the node picks another write later, so it stays conditional.
    const isFixed = target !== "" && target !== current.tag;
    this.timers = timers;
    this.revives = revives;
    this.byNode = undefined;
    if (timers || isFixed) this.byNode = { isFixed, body: JSON.stringify(target ? { tag: target } : {}) };
    const tree = parsed(response);
    // Only for a rollback does the node propose the current state without its stage as the one before.
    const isRollback = before.generation === current.generation && current.value?.$rollout !== undefined;
    if (isRollback) return this.dialog.switchTo(Rollback).refresh();
    this.tag = undoes.tag;
    this.undoneTag = timers && undoes.tag;
    this.undone = undoes;
    this.base = { tag: current.tag, text: indented(plain(member(member(tree, "current"), "value"))) };
    const what = reasonOf(undoes).slice(0, 90) || `the change by ${undoes.author || undoes.origin}`;
    byId("message").value ||= `undo of ${what}`;
    this.compare(indented(member(tree, "value")));
  }

  async explain(error) {
    const hasCandidates = error instanceof Refusal && error.response.candidates !== undefined;
    if (!hasCandidates && !(error.status === 404 && this.change.tag)) return false;
    this.wanted = null;
    byId("diff").replaceChildren();
    if (hasCandidates) await this.offer(error);
    else setText("writing-news", unknownStateAdvice(this.change.host, this.page.hosts.name));
    return true;
  }

  /** The change cannot be undone on its own. List the earlier states, unless a revert would change other keys too. */
  async offer({ text, response }) {
    this.timers = this.byNode = this.undoneTag = undefined;
    if (response.killed) return setText("writing-news", `Cannot undo this change: ${response.detail}.`);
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

  /** Also say if the undo is outside the token's scope, or reverts more than its words describe. */
  compare(wanted) {
    super.compare(wanted, this.timers !== undefined);
    const { access, state } = this.page;
    const { paths } = this.change;
    const keys = [...changedKeys(this.base.text, this.wanted), ...(this.timers ?? []).map(({ names }) => names)];
    const warning = paths === undefined ? "" : otherKeysWarning(keys, paths) || keptKeysWarning(keys, paths);
    this.locked = scopeProblem(access, keys, false) || this.revivalProblem();
    setText("undo-note", this.locked || warning);
    const wordsSuffice = paths !== undefined && warning === "" && !this.isSame;
    foldDiff(wordsSuffice && state.has_keys);
  }

  describeEffects(review) {
    return this.inWords(review);
  }

  revivalProblem() {
    const unchosen = this.revives.filter((path) => !this.mayRevive(path));
    if (unchosen.length === 0) return "";
    const names = unchosen.map(titleOf).join(", ");
    return `This would turn on ${names}. To do that, press Undo beside the change in History.`;
  }

  async onConcurrentWrite(state) {
    const isCheckedByNode = this.byNode?.isFixed && state.has_keys;
    if (!isCheckedByNode) await super.onConcurrentWrite(state);
  }

  send(query, attempt) {
    query.set("force", "true"); // an undo bypasses the schema
    query.set("kind", "undo");
    if (this.byNode === undefined) return super.send(query, attempt);
    const { isFixed, body } = this.byNode;
    return attempt.send(`v1/undo?${query}`, { method: "POST", headers: this.headers(!isFixed), body }, {});
  }
}

export class Rollback extends Proposal {
  heading = "Roll back the rollout?";
  label = "Roll back";
  mayEndRollout = false; // that goes without saying

  async refresh() {
    const response = await this.fetch("v1/value");
    if (response === null) return;
    const { tag, value } = JSON.parse(response);
    const whole = member(parsed(response), "value");
    const newest = next(whole);
    if (newest === undefined) return setText("writing-news", "The rollout has already ended.");
    this.base = { tag, text: indented(newest), rollout: value.$rollout.id };
    this.compare(indented(plain(whole)));
    // Only a note: the node lets any token that can write end an abandoned rollout.
    setText("undo-note", scopeProblem(this.page.access, changedKeys(this.base.text, this.wanted), true));
  }

  async onConcurrentWrite(state) {
    if (state.rollout === undefined) {
      this.base = this.wanted = null;
      byId("diff").replaceChildren();
      setText("writing-news", `The rollout was ended by ${writerOf(state)} in the meantime.`);
      return;
    }
    const isSameRollout = this.base.rollout !== undefined && this.base.rollout === state.rollout.id;
    if (!isSameRollout) await super.onConcurrentWrite(state);
  }

  send(query, attempt) {
    const id = this.base.rollout;
    if (id !== undefined) query.set("id", id); // then writes to other keys do not matter
    return attempt.send(`v1/rollout?${query}`, { method: "DELETE", headers: this.headers(id === undefined) }, {});
  }
}
