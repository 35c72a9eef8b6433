// The view of one flag or segment: who gets it, and its description. The node supplies every fact.

import { byId, element, enable, enabled, keyLink, refresh, setIfChanged, setText } from "./dom.js";
import { percentage } from "./fields.js";
import { Fold } from "./fold.js";
import { indented, parsed } from "./json.js";
import { Members } from "./members.js";
import { Parents } from "./parents.js";
import { Pins } from "./pins.js";
import { isWithin } from "./route.js";
import { Rules } from "./rules.js";
import { whyLocked } from "./session.js";
import { SplitForm } from "./split.js";
import { brief, counted, sentence } from "./words.js";

/** A plain switch is shown as a flag for everyone. Its first edit converts it. */
function withPlainSwitch(data) {
  if (data?.control !== "switch" || data.state !== undefined) return data;
  const state = data.on ? "on for everyone" : "off for everyone";
  const audience = { percent: data.on ? "100" : "0", lists: [], kept_out: [] };
  return { ...data, state, audience, labels: { description: "", owner: "" }, isPlain: true };
}

/** A field that follows the stored value, unless the user has typed something else. */
class Field {
  constructor(id) {
    this.input = byId(id);
  }

  get isEdited() {
    return this.input.value !== this.stored;
  }

  show(stored, isAnotherFlag) {
    const isFollowing = isAnotherFlag || !this.isEdited;
    this.stored = stored.replace(/[\r\n]/g, ""); // as the browser does
    if (isFollowing && this.input.value !== this.stored) this.input.value = this.stored;
  }
}

export class FlagView {
  /** `board` carries out changes. */
  constructor(board) {
    this.board = board;
    this.rules = new Rules(byId("rules"), "enabled_for", this);
    this.keptOutRules = new Rules(byId("kept-out-rules"), "disabled_for", this);
    this.included = new Members(byId("included"), "enabled_for", this);
    this.keptOut = new Members(byId("kept-out"), "disabled_for", this);
    this.split = new SplitForm(this);
    this.pins = new Pins(byId("pins"), this);
    this.parents = new Parents(this);
    this.folds = {
      parents: new Fold(byId("parents"), "Make it depend on another flag"),
      pins: new Fold(byId("pins"), "Pin users to a variant"),
      included: new Fold(byId("included"), "Add users, or give a trial"),
      keptOut: new Fold(byId("kept-out"), "Keep users out"),
      split: new Fold(byId("split-form"), "Add variants"),
      labels: new Fold(byId("labels"), "Edit the description or owner"),
    };
    byId("percent-restrict").addEventListener("click", ({ target }) => this.rules.restrict(target));
    this.percent = new Field("percent");
    this.labels = { description: new Field("flag-description"), owner: new Field("flag-owner") };
    const onSubmit = (id, submit) =>
      byId(id).addEventListener("submit", (event) => {
        event.preventDefault();
        submit();
      });
    onSubmit("percent-form", () => this.setPercent(byId("percent-go"), percentage(byId("percent").value)));
    onSubmit("labels", () => this.saveLabels());
    for (const step of byId("percent-steps").children) {
      step.addEventListener("click", () => this.setPercent(step, step.textContent));
    }
    byId("flag-more").addEventListener("click", () => {
      this.isExpanded = true;
      this.render(this.row, this.page);
      byId("flag-state").focus();
    });
    byId("percent-more").addEventListener("click", () => {
      this.wantsPercent = true;
      this.render(this.row, this.page);
      byId("percent").focus();
    });
  }

  act(control, request) {
    if (enabled(control)) this.board.change({ path: this.data.path, ...request });
    else this.board.refuse();
  }

  setPercent(control, text) {
    const done = () => this.percent.show(String(parseFloat(text)), true);
    const heading = this.data.audience.rules && "Give KEY to NAME of all users, besides its rules?";
    const maySchedule = this.data.control === "switch" && this.data.audience !== undefined;
    this.act(control, { action: "percent", heading, text, name: text, done, maySchedule });
  }

  /** Write only the labels that the user has edited, so that a colleague's edit of the other one stays. */
  saveLabels() {
    const edited = Object.entries(this.labels).filter(([, field]) => field.isEdited);
    for (const [, { input }] of edited) input.value = input.value.trim();
    const fields = Object.fromEntries(edited.map(([name, { input }]) => [name, input.value]));
    this.act(byId("labels-go"), { action: "label", text: JSON.stringify(fields) });
  }

  /** Whether the client may change a field of the flag. */
  mayChange(field, ...inner) {
    const { control, isPlain, names } = this.data;
    let key = [...names, field, ...inner];
    if (control === "segment") key = [...names, ...inner];
    if (isPlain) key = names;
    return this.page.writable && whyLocked(this.page.access, key) === "";
  }

  /** Show the flag or segment of a row, or nothing if `row` is undefined or another key. */
  render(row, page) {
    const before = this.row;
    const data = withPlainSwitch(row);
    this.row = row;
    this.data = data;
    this.page = page;
    byId("flag").hidden = data?.state === undefined;
    if (byId("flag").hidden) {
      byId("labels").hidden = true;
      return;
    }
    const isAnother = row.path !== before?.path || row.control !== before.control;
    if (isAnother) this.reset();
    const isFolded = data.isPlain === true && !this.isExpanded; // most plain switches are kill switches
    setText("flag-heading", data.control === "segment" ? "Members" : "Who gets it");
    setText("flag-state", sentence(data.state));
    setText("flag-problems", (data.problems ?? []).map(sentence).join(" "));
    byId("flag-more").hidden = !isFolded;
    byId("audience").hidden = isFolded || data.audience === undefined;
    byId("labels").hidden = isFolded || data.labels === undefined;
    if (data.audience !== undefined) this.drawAudience(isAnother || before.status === "invalid");
    if (data.labels !== undefined) this.drawLabels(isAnother || before.status === "invalid");
    this.parents.render(this.board.allRows);
    this.drawVariants();
    this.drawUses();
    this.drawSettings();
  }

  reset() {
    this.isExpanded = false;
    this.wantsPercent = false;
    this.included.reset();
    this.keptOut.reset();
    this.pins.reset();
  }

  drawAudience(isAnother) {
    const { audience, control, path } = this.data;
    const isSegment = control === "segment";
    const mayChangePercent = this.mayChange("enabled_for", "percent");
    this.percent.show(audience.percent, isAnother);
    // Beside rules, the buttons would be mistaken for those of a rule, and launch the flag to the world.
    const isFolded = audience.rules !== undefined && !this.wantsPercent;
    byId("percent-form").hidden = (isSegment || isFolded) && audience.percent === "0";
    byId("percent-folded").hidden = isSegment || !byId("percent-form").hidden;
    setIfChanged(byId("percent"), "readonly", mayChangePercent ? undefined : "");
    enable(byId("percent-go"), mayChangePercent);
    for (const step of byId("percent-steps").children) {
      enable(step, mayChangePercent);
      setIfChanged(step, "aria-current", step.textContent === `${audience.percent}%` ? "true" : undefined);
    }
    const restriction = `Restrict these ${audience.percent}% by a rule`;
    setText("percent-restrict", audience.percent === "0" ? "" : restriction);
    enable(byId("percent-restrict"), mayChangePercent && this.mayChange("enabled_for", "rules"));
    this.folds.included.render(isSegment || audience.lists.length > 0, isAnother);
    this.folds.keptOut.render(audience.kept_out?.length > 0 || audience.kept_out_rules !== undefined, isAnother);
    this.folds.split.render(audience.split !== undefined, isAnother);
    byId("split-form").hidden = isSegment;
    this.split.render(audience, this.mayChange("split"), isAnother);
    const usable = this.board.allRows.filter((row) => row.control === "segment" && isWithin(path, row.scope));
    const segments = [...new Set(usable.map(({ names }) => names.at(-1)))];
    this.folds.parents.render(audience.parents !== undefined, isAnother);
    this.folds.pins.render(audience.pins?.length > 0, isAnother);
    byId("pins").hidden = audience.pins === undefined;
    if (audience.pins !== undefined) this.pins.show(audience, segments);
    const overridesOf = (key) => this.board.overrides.filter((override) => isWithin(override.path, key));
    byId("included-heading").hidden = byId("kept-out").hidden = isSegment;
    const ofIncluded = overridesOf(isSegment ? path : `${path}.enabled_for`);
    this.rules.render(audience.rules ?? [], ofIncluded);
    this.included.render({
      lists: audience.lists,
      segments,
      overrides: ofIncluded,
      isSegment,
      hasTrials: !this.board.keys.strict,
    });
    const overrides = overridesOf(`${path}.disabled_for`);
    this.keptOutRules.render(audience.kept_out_rules ?? [], overrides);
    this.keptOut.render({ lists: audience.kept_out ?? [], segments, overrides, isSegment, hasTrials: false });
  }

  drawLabels(isAnother) {
    const { labels, variants } = this.data;
    const mayChange = (name) => (variants ? this.mayChange("metadata", name) : this.mayChange(name));
    for (const [name, field] of Object.entries(this.labels)) {
      field.show(labels[name], isAnother);
      setIfChanged(field.input, "readonly", mayChange(name) ? undefined : "");
    }
    this.folds.labels.render(false, isAnother);
    enable(byId("labels-go"), Object.keys(this.labels).some(mayChange));
  }

  /** The variants of a flag in flagd's format, and its rules unless the variants' shares say it all. */
  drawVariants() {
    const { variants, rules, is_split_only: isSplitOnly } = this.data;
    byId("variants").hidden = variants === undefined;
    byId("flag-rules-box").hidden = rules === undefined || isSplitOnly;
    setText("flag-rules", rules === undefined ? "" : indented(parsed(rules)));
    if (variants === undefined) return;
    const rows = variants.map((variant) => {
      const value = element("code", { text: brief(variant.text, 200) });
      const cells = [element("td", {}, value), element("td", { text: whoGets(variant, this.data) })];
      return element("tr", {}, element("th", { scope: "row", text: variant.name }), ...cells);
    });
    refresh(byId("variants").tBodies[0], rows);
  }

  /** The flags that use a segment. */
  drawUses() {
    const paths = this.data.used_by;
    byId("segment-uses").hidden = !(paths?.length > 0);
    if (paths === undefined || paths.join() === this.usesShown) return;
    this.usesShown = paths.join();
    setText("segment-uses-count", `Used by ${counted(paths.length, "flag")}`);
    byId("segment-flags").replaceChildren(...paths.map(keyLink));
  }

  /** The settings that have an exception for the flag. */
  drawSettings() {
    const line = ([path, text]) =>
      element("li", {}, element("p", {}, "For them, ", keyLink(path), ` is ${brief(text)}.`));
    refresh(byId("flag-settings"), (this.data.settings ?? []).map(line));
    byId("flag-settings").hidden = this.data.settings === undefined;
  }
}

/** Who gets a variant while its flag is on. */
function whoGets({ share, is_default: isDefault }, { rules, is_split_only: isSplitOnly }) {
  if (rules === undefined) return isDefault ? "everyone" : "nobody";
  if (isSplitOnly) return share === null ? "nobody" : `${share} of users`;
  const parts = [share !== null && `${share} of the rules' split`, isDefault && "the default, if no rule applies"];
  return parts.filter(Boolean).join(", and ") || "as the rules decide";
}
