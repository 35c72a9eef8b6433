// The confirmation for a change of one key: before and after, a reason and a duration. The node turns the change into
// a merge patch of that key, so the write never touches another.

import { isDangerous, notesOf, showNotes } from "./check_notes.js";
import { leaveOnEscape } from "./discarding.js";
import { button, byId, element, enable, enabled, refresh, setText } from "./dom.js";
import { DurationField } from "./durations.js";
import { fittedAuthor, fittedMessage, limitAttribution } from "./fields.js";
import { warningLines } from "./forecast.js";
import { titleOf } from "./generated_names.js";
import { previewLines } from "./preview_lines.js";
import { REFRESH_MS, isSamePreview, previewOf, queryOf, writeReviewed } from "./previews.js";
import { Refusal } from "./requests.js";
import { StartField } from "./start_time.js";
import { AUTHOR, forDevice } from "./storage.js";
import { sentence, withLocalTimes } from "./words.js";
import { WriteAttempt, isRefused } from "./write_attempt.js";

const CONFIRM_DELAY_MS = 350; // so that a double tap on a switch cannot confirm it
const TYPING_PAUSE_MS = 250;
const RETRY_MS = 1000;
const CHANGED = "Someone has changed this key in the meantime.";
const RETRY_HINT = " Retrying.";
const DENIED = "Your token has expired or was revoked. Cancel, and sign in again.";

/** The heading, the button, and another word for Cancel, by kind of change. A request may have its own `heading`. */
const WORDS = {
  on: ["Turn on KEY?", "Turn on"],
  off: ["Turn off KEY?", "Turn off"],
  set: ["Change KEY", "Save"],
  add: ["Add a key", "Add"],
  remove: ["Remove KEY?", "Remove"],
  create: ["New flag", "Create"],
  create_segment: ["New segment", "Create"],
  paste: ["Paste a flag", "Paste"],
  label: ["Change the description or owner of KEY?", "Save"],
  percent: ["Set KEY to NAME?", "Save"],
  schedule: ["", "Schedule"], // it keeps the heading of the change that it schedules
  move_step: ["Move NAME of KEY?", "Move"],
  cancel_step: ["Cancel NAME of KEY?", "Cancel the step", "Keep it"],
  split: ["Change the variants of KEY?", "Save"],
  pin: ["Pin NAME in KEY?", "Pin"],
  unpin: ["Unpin NAME in KEY?", "Unpin"],
  add_parent: ["Add a parent to KEY", "Add"],
  remove_parent: ["Remove the parent NAME from KEY?", "Remove"],
  include: ["Add to KEY?", "Add"],
  exclude: ["Remove from KEY?", "Remove"],
  keep_out: ["Keep out of KEY?", "Keep out"],
  let_in: ["Stop keeping out of KEY?", "Stop keeping out"],
  rule: ["Change a rule of KEY", "Save"],
  remove_rule: ["Remove the rule NAME from KEY?", "Remove"],
  exception: ["Change an exception of KEY", "Save"],
  remove_exception: ["Remove the exception for NAME from KEY?", "Remove"],
  publish: ["Make KEY public?", "Make public"],
  unpublish: ["Make KEY private?", "Make private"],
  extend: ["Extend the temporary change of KEY?", "Extend"],
  keep: ["Make the temporary change of KEY permanent?", "Make permanent"],
  end: ["End the temporary change of KEY?", "Revert now", "Go back"],
};

const ALWAYS_PERMANENT = [
  "create",
  "create_segment",
  "paste",
  "keep",
  "end",
  "label",
  "split",
  "pin",
  "unpin",
  "add_parent",
  "remove_parent",
  "cancel_step",
  "move_step",
  "remove_exception",
  "publish",
  "unpublish",
];

/** These repeat values that the user has not typed. After a colleague's change, that could undo a kill unnoticed. */
const REVIEWED_AGAIN = ["paste", "keep", "extend"];

/** A new rule without a percentage is no mistake, so its button only says what it does. */
const isLaunch = ({ code }) => code === "unlimited_rule";

export class Change {
  /** `onWritten(path, state)` is called after each write. */
  constructor(page, onWritten) {
    this.page = page;
    this.onWritten = onWritten;
    this.dialog = byId("change");
    this.requestId = 0; // a counter, to ignore responses to earlier previews
    byId("change-form").addEventListener("submit", (event) => {
      event.preventDefault();
      if (enabled(byId("change-go"))) this.write();
    });
    byId("change-cancel").addEventListener("click", () => this.leave());
    leaveOnEscape(this.dialog, () => this.request.form?.isEdited === true, () => this.leave());
    for (const id of ["change-path", "change-text", "change-fields", "new-flag"]) {
      byId(id).addEventListener("input", () => this.typed());
    }
    this.warnings = element("div", { class: "warnings" });
    byId("change-author").addEventListener("input", () => this.forecastAgain());
    limitAttribution("change-reason", "change-author");
    this.duration = new DurationField(() => this.forecastAgain(), () => page.now());
    this.start = new StartField(() => this.startChanged(), () => page.now());
  }

  /**
   * `request` has `path`, `action`, and either a `text` or a `form` that supplies the path and the text. It may also
   * have a `name` for the heading, a `note`, a `summary` that replaces the JSON, an initial duration `forS`, and
   * `done(path)`, which is called after the write. A request that interrupts another has `back(path)` instead, which
   * shows the other again. It gets no path if the user has cancelled. With `maySchedule`, it offers "From", and with a
   * `step`, it moves that step. The buttons of an override pass their `label`. `isPermanent` offers no duration.
   * A form has `read()`, and its `nodes` or its `partIds` in dialogs.html. It may also have a `layout` and `isEdited`.
   */
  open(request) {
    const { action, forS, strict } = request;
    const isExtension = action === "extend";
    this.duration.reset({
      isOffered: !strict && !request.isPermanent && !ALWAYS_PERMANENT.includes(action),
      isRequired: isExtension || forS !== undefined,
      label: isExtension ? "Extend by" : "Duration",
      initialS: isExtension ? 3600 : forS,
    });
    this.start.reset(!strict && request.maySchedule === true, request.step);
    byId("change-author-field").hidden = this.page.access.author !== ""; // the token names the author
    byId("change-author").value = forDevice.get(AUTHOR);
    byId("change-reason").value = "";
    this.show(request);
  }

  /** Show a request, and keep the reason and the duration. */
  show(request) {
    const { action, form, path } = request;
    this.request = request;
    this.preview = this.firstReviewed = null;
    this.busy = false;
    this.unconfirmed = undefined; // the write whose outcome is unknown
    this.state = this.page.state;
    this.requestId += 1;
    clearTimeout(this.typing);
    const heading = request.heading ?? WORDS[action][0];
    const fill = (word) => (word === "KEY" ? titleOf(path) : request.name);
    setText("change-heading", heading.replace(/KEY|NAME/g, fill));
    setText("change-cancel", WORDS[action][2] ?? "Cancel");
    for (const part of this.dialog.querySelectorAll("[data-part]")) part.hidden = !form?.partIds?.includes(part.id);
    byId("change-fields").replaceChildren(...(form?.nodes ?? []));
    this.dialog.className = form === undefined ? "narrow" : (form.layout ?? "with-form");
    this.clear();
    this.ready();
    if (!this.dialog.open) this.dialog.showModal();
    const field = this.dialog.querySelector(":is([data-part]:not([hidden]), #change-fields) :is(input, textarea)");
    // On a phone, the keyboard would cover the button.
    (field ?? byId(matchMedia("(pointer: coarse)").matches ? "change-heading" : "change-reason")).focus();
    this.check();
  }

  /** `path` is that of the key that was written, if any. */
  leave(path) {
    if (this.request.back === undefined) this.dialog.close();
    else this.request.back(path);
  }

  clear() {
    for (const id of ["change-diff", "change-instead"]) byId(id).replaceChildren();
    for (const id of ["change-problem", "change-place", "change-news"]) setText(id, "");
    showNotes("change-notes");
  }

  typed() {
    this.preview = this.firstReviewed = null;
    this.requestId += 1;
    this.ready();
    clearTimeout(this.typing);
    this.typing = setTimeout(() => this.check(), TYPING_PAUSE_MS);
  }

  /** The duration or the author has changed. The button does not wait for the new forecast. */
  forecastAgain() {
    byId("change-diff").classList.add("outdated");
    this.ready();
    if (!this.busy) this.check();
  }

  /** A step has no duration. */
  startChanged() {
    this.duration.show(!this.start.isLater);
    this.typed();
  }

  /** The change that the dialog currently shows. */
  get current() {
    const { form, path, text } = this.request;
    if (this.start.isLater) return this.start.scheduling(path, text);
    const action = this.request.action === "extend" && this.duration.isDate ? "keep" : this.request.action;
    const query = queryOf({ author: this.author, for: this.forS || "" });
    return { action, query, ...(form?.read() ?? { path, text }) };
  }

  get author() {
    return byId("change-author-field").hidden ? "" : fittedAuthor(byId("change-author").value);
  }

  /** Get the preview, and show it. The button waits until the user has had a moment to see anything new. */
  async check() {
    const requestId = ++this.requestId;
    const { current } = this;
    this.retryAt = Infinity;
    if (current.missing !== undefined) {
      this.clear();
      return byId("change-diff").append(element("p", { class: "muted", text: current.missing }));
    }
    if (current.path.trim() === "" || current.text?.trim() === "") return this.clear();
    this.awaited = requestId;
    let preview = await previewOf(current).catch((error) => error);
    // Asked second, so that a preview never takes the dialog's own write for a colleague's.
    const { unconfirmed } = this;
    const hasArrived = await unconfirmed?.attempt.hasArrived().catch((error) => error);
    if (hasArrived === true && unconfirmed === this.unconfirmed && !this.busy) return this.send(unconfirmed);
    if (hasArrived instanceof Error) preview = hasArrived;
    if (requestId !== this.requestId) return;
    this.awaited = undefined;
    const failed = preview instanceof Error;
    const isSilent = failed && !(preview instanceof Refusal);
    if (isSilent) this.retryAt = performance.now() + RETRY_MS;
    else if (preview.forecasts?.length > 0) this.retryAt = performance.now() + REFRESH_MS;
    const coming = (each) => each?.forecasts?.flatMap(({ now }) => now.slice(1).map(({ text }) => text));
    const reviewed = (each) => JSON.stringify([each?.differences, each?.rules, coming(each)]);
    const isChanged = reviewed(this.preview) !== reviewed(preview);
    if (!failed && this.preview !== null && isChanged) setText("change-news", CHANGED);
    const isNew = failed || !isSamePreview(preview, this.preview);
    this.preview = failed ? null : preview;
    this.firstReviewed ??= this.preview;
    if (this.isOutdated) setText("change-news", `${CHANGED} Find out why before you press Review again.`);
    if (current.action === "paste") setText("change-heading", failed ? WORDS.paste[0] : this.pasteHeading());
    const diff = byId("change-diff");
    diff.classList.remove("outdated");
    const { note, reasons } = this.request;
    const ofRequest = [reasons, note && element("p", { class: "news", text: note })].filter(Boolean);
    refresh(this.warnings, failed ? [] : [...ofRequest, ...warningLines(preview, this.page.now())]);
    refresh(diff, failed ? [] : [this.warnings, ...previewLines(preview, this.request, this.page.now())]);
    // So that a keyboard can scroll them.
    for (const box of [diff, this.warnings]) box.tabIndex = box.scrollHeight > box.clientHeight ? 0 : -1;
    // Writes of other keys change nothing here, so they do not wipe out the error of a failed write.
    if (isNew) {
      const problem = withLocalTimes(failed ? preview.message : (preview.refusal ?? ""));
      const problems = [unconfirmed?.problem, sentence(problem) + (isSilent ? RETRY_HINT : "")];
      setText("change-problem", isSilent && unconfirmed ? unconfirmed.problem : problems.filter(Boolean).join(" "));
      setText("change-place", preview.response?.excerpt ?? "");
      byId("change-instead").replaceChildren(...this.alternatives(preview));
      this.shownAt = performance.now();
      setTimeout(() => this.ready(), CONFIRM_DELAY_MS + 10);
    }
    showNotes("change-notes", notesOf(this.preview));
    this.ready();
  }

  pasteHeading() {
    const cluster = byId("cluster").textContent;
    return `Paste ${titleOf(this.preview.path)} into ${cluster || "this cluster"}?`;
  }

  /** Whether the change would now overwrite something else than when the user first saw it. */
  get isOutdated() {
    const { firstReviewed, preview, request } = this;
    if (preview === null || !REVIEWED_AGAIN.includes(request.action)) return false;
    const effect = ({ patch, differences, label }) => JSON.stringify([patch, differences, label]);
    return effect(preview) !== effect(firstReviewed);
  }

  /** A button for what the user has probably meant instead of a surprise, or one that accepts a colleague's change. */
  alternatives({ alternative }) {
    const again = () => this.busy || this.show({ ...this.request, heading: undefined });
    if (this.isOutdated) return [button("Review again", again)];
    if (alternative === undefined) return [];
    const { action, label, text } = alternative;
    let request = { ...this.request, form: undefined, heading: "NAME?", name: label, text };
    if (action !== undefined) request = { action, path: this.request.path };
    return [button(label, () => this.busy || this.show(request))];
  }

  /** The button works only when it does what it says. */
  ready() {
    const { busy, page, preview, request } = this;
    const forces = Boolean(preview?.refusal);
    const waited = performance.now() - this.shownAt >= CONFIRM_DELAY_MS;
    const allowed = !forces || page.access.scope === undefined;
    const hasEffect = preview !== null && preview.patch !== "{}";
    const canSend = !busy && page.live && !Number.isNaN(this.duration.seconds);
    enable(byId("change-go"), hasEffect && waited && allowed && canSend && !this.isOutdated);
    const action = this.start.isLater && request.step === undefined ? "schedule" : request.action;
    let label = preview?.label ?? request.label ?? WORDS[action][1];
    const surprises = preview?.findings?.filter(({ level }) => level === "surprise") ?? [];
    if ((forces && allowed) || !surprises.every(isLaunch) || isDangerous(preview)) label += " anyway";
    else if (surprises.length > 0) label = "Include them all";
    setText("change-go", busy ? "Saving" : label);
    const remedy = Number.isNaN(this.duration.seconds) ? this.duration.remedy : "";
    setText("change-obstacle", page.connection === "denied" ? DENIED : remedy);
  }

  /** The duration of the write in seconds; 0 if it is permanent. For an extension, it is the time to add. */
  get forS() {
    return this.duration.seconds;
  }

  /** Keep the preview up to date while the dialog is open. */
  render(page) {
    if (!this.dialog.open) return;
    // One request at a time: on a slow connection, a busy cluster would make each response obsolete.
    const isDue = page.state !== this.state || performance.now() > this.retryAt;
    const isWaiting = this.busy || this.awaited === this.requestId;
    if (isDue && page.live && !isWaiting) {
      this.state = page.state;
      this.check();
    }
    this.ready();
  }

  async write() {
    if (Number.isNaN(this.forS)) return this.ready(); // the date has just passed
    const { author, current, preview } = this;
    if (author !== "") forDevice.set(AUTHOR, author);
    const about = {
      author,
      message: fittedMessage(byId("change-reason").value),
      for: this.forS || "",
      force: preview.refusal ? "true" : "",
    };
    await this.send({ current, preview, about, attempt: new WriteAttempt(preview.generation, about) });
  }

  /** Send a write, or the rest of one whose lost request has turned out to be written. */
  async send(write) {
    const { current, preview, about, attempt } = write;
    const { request } = this;
    const isPreviewDropped = this.awaited === this.requestId; // it might show this write as a colleague's
    this.requestId += 1;
    this.unconfirmed = undefined;
    this.busy = true;
    setText("change-problem", ""); // so that a repeated error is announced again
    this.ready();
    try {
      const written = await writeReviewed(current, preview, about, attempt);
      const isStillOpen = request === this.request && this.dialog.open;
      if (isStillOpen) this.leave(preview.path);
      this.onWritten(preview.path, { unfinished: preview.unfinished, ...written, isNew: preview.is_new });
      if (isStillOpen) request.done?.(preview.path);
    } catch (error) {
      const outcome = isRefused(error) ? "Not saved" : "The outcome is unknown";
      const problem = sentence(`${outcome}: ${withLocalTimes(error.message)}`);
      if (request === this.request) setText("change-problem", problem);
      byId("change-problem").scrollIntoView({ block: "nearest" }); // the buttons stay in view above a long review
      if (request === this.request && attempt.lost !== undefined) this.unconfirmed = { ...write, problem };
    }
    if (request !== this.request) return;
    this.busy = false;
    if (isPreviewDropped) this.retryAt = 0;
    this.ready();
  }
}
