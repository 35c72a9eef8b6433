// One key: its name, description and last change, and the switch, field or button that changes it.

import { button, element, enable, enabled, refresh, setIfChanged } from "./dom.js";
import { DroppedRaises, describeDrops } from "./dropped_raises.js";
import { endsWith } from "./expiries.js";
import { describePeriods } from "./forecast.js";
import { JsonForm } from "./json_form.js";
import { isSameWrite, turnedOff } from "./off_reasons.js";
import { previewOf } from "./previews.js";
import { linkTo } from "./route.js";
import { StepList } from "./steps.js";
import { ago, brief, capitalized, countdown, counted, quoted, reasonOf, sentence } from "./words.js";

const TYPING_PAUSE_MS = 250; // then the node validates what was typed
const EXCEPTIONS_NAMED_MAX = 2;

let ids = 0;

export class Row {
  /** `board` carries out changes. A row keeps its elements for as long as its key keeps its kind of control. */
  constructor(data, board) {
    this.board = board;
    this.data = data;
    this.id = `key-${++ids}`;
    this.name = element("a", { class: "name", href: linkTo({ key: data.path }) });
    this.badges = element("span", { class: "badges" });
    this.description = element("p", { class: "description", id: this.id });
    this.last = element("p", { class: "last" });
    this.control = this.makeControl();
    const about = element("div", { class: "about" }, element("p", {}, this.name, this.badges), this.description);
    this.cell = element("div", { class: "control" }, this.control);
    this.node = element("li", { class: "key", "data-path": data.path }, about, this.cell);
    if (data.control === "switch") {
      this.reach = element("p", { class: "reach" });
      this.why = element("p", { class: "why" });
      this.owner = element("p", { class: "owner" });
      this.future = element("p", { class: "future" });
      this.who = element("div", { class: "who" }, this.reach, this.why, this.future);
      this.node.append(this.who, this.owner);
      this.lastCheck = element("p", { class: "last-check" });
    }
    this.node.append(this.last);
    if (this.lastCheck !== undefined) this.node.append(this.lastCheck);
  }

  makeControl() {
    const { control, path } = this.data;
    const named = { "aria-label": path.slice(1), "aria-describedby": this.id };
    if (control === "switch") return button("", () => this.flip(), { role: "switch", ...named });
    if (control === "segment") return element("p");
    if (control === "json") return button("", () => this.editJson(), { class: "json", "aria-describedby": this.id });
    const options = { autocomplete: "off", autocapitalize: "off", spellcheck: "false" };
    const field = control === "select" ? element("select", named) : element("input", { ...named, ...options });
    field.addEventListener(control === "select" ? "change" : "input", () => this.typed());
    // There is no <form> per row, because browsers scan each one for autofill.
    field.addEventListener("keydown", ({ key, isComposing }) => {
      if (key === "Escape") this.reset();
      if (key === "Enter" && control !== "select" && !isComposing) this.submit();
    });
    return field;
  }

  /** Show a key's data. Nothing in the document changes unless something differs from the last call. */
  render(data, { access, badges, locked, controlLocked, dropped, now, owner, isFullyNamed }) {
    const isDirty = this.shown !== undefined && this.control.value !== this.shown;
    const isNew = data.text !== this.data.text || data.options?.join() !== this.data.options?.join();
    this.data = data;
    this.now = now;
    this.dropped = dropped;
    if (data.control === "switch") this.showFlag();
    else if (data.control === "segment") setIfChanged(this.control, "text", sentence(data.state));
    else if (data.control === "json") {
      setIfChanged(this.control, "text", data.text === undefined ? "not set" : brief(data.text));
      setIfChanged(this.control, "aria-label", `${this.control.textContent}: edit ${data.path.slice(1)}`);
    } else if (this.shown === undefined || isNew) this.showValue(isDirty);
    this.locked = locked;
    if (data.control !== "segment") this.lock(controlLocked, access);
    const name = isFullyNamed ? data.path.slice(1) : quoted(data.names.at(-1));
    setIfChanged(this.name, "text", data.title ?? name);
    const isOwnerNamed = this.owner === undefined && data.owner !== undefined && data.owner !== owner;
    const uses = data.used_by && `used by ${counted(data.used_by.length, "flag")}`;
    const about = [data.description, uses, ...exceptionsOf(data), isOwnerNamed && `owner: ${data.owner}`];
    setIfChanged(this.description, "text", about.filter(Boolean).join(" · "));
    const { by } = data;
    // The reason for turning it off is shown once.
    const kill = by && this.kills.find((each) => isSameWrite(each, by));
    const message = kill ? this.isKillLastChange && kill.reason : by && reasonOf(by);
    const last = by && [by.author, ago(Math.max(0, now - by.time)), message].filter(Boolean).join(" · ");
    setIfChanged(this.last, "text", last ?? "");
    setIfChanged(this.last, "title", last);
    this.showBadges(badgesOf(data, badges, now));
    if (data.control === "switch") this.showDrops(badges.conflict);
  }

  /** Most rows never have a dropped raise, and get no element for one. */
  showDrops(hasConflict) {
    if (this.dropped.length === 0 && this.drops === undefined) return;
    if (this.drops === undefined) {
      this.drops = new DroppedRaises(this.data.names, () => this.board.refuse());
      this.future.after(this.drops.node);
    }
    // The same request would dismiss the conflict.
    const whyLocked = this.locked || (hasConflict ? "Restore or dismiss this flag's conflict first" : "");
    this.drops.render(this.dropped, { now: this.now, whyLocked });
  }

  get kills() {
    return this.board.offReasons.of(this.data);
  }

  /** A plain switch has nothing else to change, so its last change usually says it all. */
  get isKillLastChange() {
    const { by, labels } = this.data;
    return labels === undefined && by !== undefined && this.kills.every((kill) => isSameWrite(kill, by));
  }

  showFlag() {
    const { audience, forecast = [], brief_forecast: brief, on, owner, status, steps, why_off: whyOff } = this.data;
    const needsForecast = forecast.length > ((steps ?? audience?.parents) ? 1 : 2); // a badge shows a single expiry
    const future = [describePeriods(brief?.periods ?? forecast, this.now), brief?.constant].filter(Boolean);
    setIfChanged(this.future, "text", needsForecast ? future.map(sentence).join(" ") : "");
    setIfChanged(this.control, "aria-label", this.data.title ?? this.data.path.slice(1));
    setIfChanged(this.control, "aria-checked", String(on));
    setIfChanged(this.node, "data-on", String(on && whyOff === undefined));
    setIfChanged(this.node, "data-status", status);
    setIfChanged(this.reach, "text", reachOf(this.data));
    const kills = this.isKillLastChange ? [] : this.kills;
    refresh(this.why, kills.map((kill) => element("span", { text: turnedOff(kill, this.now) })));
    this.showReasons();
    setIfChanged(this.owner, "text", owner ?? "");
    setIfChanged(this.lastCheck, "text", this.board.checks.lastCheckOf(this.data));
  }

  /** `view` is as for `StepList.render`. Most rows never have a step, and get no element for one. */
  showSteps(isOpened, view) {
    const steps = isOpened ? (this.data.steps ?? []) : [];
    if (steps.length === 0 && this.steps === undefined) return;
    if (this.steps === undefined) {
      this.steps = new StepList((request) => this.act(request, ""));
      this.who.append(this.steps.node);
    }
    this.steps.render(steps, view);
  }

  /** Before a flag is turned on again, the confirmation says why it is off, and which raises it has missed. */
  flip() {
    const { on } = this.data;
    this.reasons = on ? undefined : element("div", { class: "reasons" });
    this.showReasons();
    if (!on && this.controlLocked === "") this.board.offReasons.lookUp(this.data);
    const maySchedule = on && this.data.audience !== undefined;
    this.act({ action: on ? "off" : "on", reasons: this.reasons, maySchedule }, this.controlLocked);
  }

  /** The confirmation is open before the audit trail has responded, so its reasons are updated in place. */
  showReasons() {
    if (this.reasons === undefined) return;
    const explained = this.kills.filter(({ reason }) => reason !== "");
    const texts = explained.map((kill) => turnedOff(kill, this.now));
    if (this.dropped.length > 0) texts.push(describeDrops(this.dropped, this.now));
    refresh(this.reasons, texts.map((text) => element("p", { class: "news", text })));
  }

  lock(why, access) {
    this.controlLocked = why;
    const { control } = this;
    // A control that asks for a sign-in must still get the tap.
    const lockedAttribute = control.tagName === "INPUT" ? "readonly" : "disabled";
    if (control.tagName === "BUTTON") enable(control, why === "");
    else setIfChanged(control, lockedAttribute, why === "" ? undefined : "");
    setIfChanged(this.cell, "title", why || undefined);
    setIfChanged(this.node, "data-locked", why !== "" && access.signed_in ? "" : undefined);
  }

  showBadges(badges) {
    const signature = JSON.stringify(badges);
    if (signature === this.badgesShown) return;
    this.badgesShown = signature;
    this.badges.replaceChildren(...badges.map(([kind, text]) => element("span", { class: `badge ${kind}`, text })));
  }

  // Editing in place ---------------------------------------------------------------------------------------------

  /** Put the stored value into the field, unless the user is editing it. */
  showValue(isDirty) {
    const { control, options = [], text } = this.data;
    const typed = this.control.value;
    if (control === "select") {
      const label = (json) => (json.startsWith('"') ? JSON.parse(json) : json);
      const all = [...new Set([...options, text])];
      this.control.replaceChildren(...all.map((json) => element("option", { value: json, text: label(json) })));
    }
    this.shown = control === "string" ? JSON.parse(text) : text;
    this.control.value = isDirty ? typed : this.shown;
    if (this.control.value === this.shown) this.reset();
  }

  /** The JSON of what is in the field. */
  get text() {
    const { value } = this.control;
    return this.data.control === "string" ? JSON.stringify(value) : value.trim();
  }

  reset() {
    clearTimeout(this.validating);
    this.control.value = this.shown;
    if (this.save === document.activeElement) this.control.focus();
    this.save?.remove();
    this.save = undefined;
    this.showFault("");
  }

  typed() {
    if (this.control.value === this.shown) return this.reset();
    this.save ??= this.cell.appendChild(button("Save", () => this.submit(), { class: "primary" }));
    clearTimeout(this.validating);
    this.validating = setTimeout(() => this.validate(), TYPING_PAUSE_MS);
  }

  /** Show what is wrong with the field's content, and return whether it is valid. */
  async validate() {
    const { text } = this;
    let fault = "";
    if (this.data.control === "number" && !/^-?\d+(\.\d+)?(e[+-]?\d+)?$/i.test(text)) fault = "Enter a number.";
    else {
      const request = { path: this.data.path, action: "set", text };
      const { own_refusal: ownRefusal, error } = await previewOf(request).catch((error) => ({ error }));
      // A refusal about another key is no fault of this field. The confirmation shows it.
      if (error?.status === 400) fault = error.message;
      else fault = ownRefusal ?? "";
    }
    if (text === this.text && this.save !== undefined) this.showFault(sentence(fault));
    return fault === "";
  }

  showFault(text) {
    if (text !== "") this.fault ??= this.node.appendChild(element("p", { class: "fault", role: "alert" }));
    if (this.fault !== undefined) setIfChanged(this.fault, "text", text);
    setIfChanged(this.control, "aria-invalid", text === "" ? undefined : "true");
  }

  async submit() {
    clearTimeout(this.validating);
    if (this.save !== undefined && (await this.validate())) this.act({ action: "set", text: this.text });
  }

  editJson() {
    this.act({ action: "set", form: new JsonForm(this.data.path, this.data.text ?? "") });
  }

  act(change, locked = this.locked) {
    if (locked !== "") return this.board.refuse();
    this.board.change({ path: this.data.path, ...change });
  }

  // After a change -----------------------------------------------------------------------------------------------

  /** Show how far this page's last change of the key has spread, or nothing for `undefined`. */
  showReceipt(receipt, page) {
    if (receipt === undefined) {
      this.receipt?.remove();
      this.receipt = undefined;
      return;
    }
    if (this.receipt === undefined) {
      const undo = button("Undo", () => enabled(undo) && this.board.undo(this.written), { class: "link" });
      const parts = [element("i", { class: "mark" }), element("span", { role: "status" }), undo];
      this.receipt = this.node.appendChild(element("p", { class: "receipt" }, ...parts));
    }
    this.written = receipt;
    const [mark, words, undo] = this.receipt.children;
    const { have, expected, isSample, programs } = receipt;
    const hosts = counted(expected, isSample ? "sampled node" : "node");
    const spread = expected <= 1 ? "Saved" : `Saved on ${have} of ${hosts}`;
    const { total = 0, have: confirmed = 0, isIncomplete = false } = programs ?? {};
    let noun = isIncomplete ? "known program" : "program";
    if (isSample) noun = "sampled program";
    const reach = total > 0 ? `, received by ${confirmed} of ${counted(total, noun)}` : "";
    setIfChanged(mark, "class", have >= expected && confirmed >= total ? "mark has-it" : "mark suspect");
    setIfChanged(words, "text", receipt.note || spread + reach);
    enable(undo, page.writable);
  }
}

/** Who gets a flag, in a few words. */
function reachOf(data) {
  const { on, status, who = "everyone", is_disabled: isDisabled, who_begins_with_name: beginsWithName } = data;
  if (data.why_off !== undefined) return capitalized(data.why_off);
  if (status === "invalid") return "Programs use their default";
  if (isDisabled) return "Disabled";
  if (status === "off") return on ? "On, but for nobody yet" : "Off for everyone";
  return brief(beginsWithName ? who : capitalized(who), 160);
}

/** What a setting's row says about its exceptions, and a flag's row about the settings that it changes. */
function exceptionsOf({ exceptions = [], settings = [], title }) {
  if (title !== undefined) return ["exception"];
  if (exceptions.length > EXCEPTIONS_NAMED_MAX) return [counted(exceptions.length, "exception")];
  if (settings.length > EXCEPTIONS_NAMED_MAX) return [`changes ${counted(settings.length, "setting")}`];
  return [
    ...exceptions.map(({ text, who }) => `${brief(text, 24)} for ${brief(who, 60)}`),
    ...settings.map(([path, text]) => `sets ${path.slice(1)} to ${brief(text, 24)}`),
  ];
}

function badgesOf(data, { override, conflict, stale }, now) {
  const { pending } = data;
  const rollout = pending === null ? "rollout removes it" : `rollout to ${brief(pending ?? "", 16)}`;
  const followsParent = data.audience?.parents && data.forecast?.length > 1;
  return [
    (override ?? followsParent) && ["override", expiryOf(override ?? {}, now, data.forecast)],
    data.problems && ["invalid", problemOf(data)],
    conflict && ["conflict", "conflict"],
    pending !== undefined && ["rollout", pending?.startsWith("{") ? "rollout" : rollout],
    data.is_public && ["public", "public"],
    stale && ["stale", "still off"],
  ].filter(Boolean);
}

/** The next change of an overridden key: "turns on in 14 min", or "acme's trial ends in 14 days". */
export function expiryOf(override, now, [present = override, next] = []) {
  if (override.ramp_percent !== undefined) return `ramp at ${override.ramp_percent}%`;
  if (present.until === undefined) return "temporary";
  const isOwn = endsWith(override, present);
  const subject = override.expiry?.subject;
  let what = "changes";
  if (isOwn) what = subject === undefined ? "reverts" : `${brief(subject, 32)} ends`;
  if (next?.on === !present.on) what = `turns ${next.on ? "on" : "off"}`;
  return `${what} in ${countdown(isOwn ? override : { ...present, for_s: Infinity }, now)}`;
}

function problemOf({ near_miss: isNearMiss, status }) {
  if (isNearMiss) return "not a flag";
  return status === "invalid" ? "invalid" : "warning";
}
