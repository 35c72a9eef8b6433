// The fields of "New flag" and "New segment". The confirmation previews and writes what they hold.

import { byId, element, setText } from "./dom.js";
import { asKeyName, percentage } from "./fields.js";
import { acceptPastedCells, namesIn } from "./names.js";
import { isWithin } from "./route.js";
import { RuleFields } from "./rule_fields.js";
import { namesOf, startsWith, whyLocked } from "./session.js";
import { suggestionsFor } from "./suggestions.js";
import { pathOf } from "./words.js";

const TOP_LEVEL = "";
const TEXT_FIELDS = ["new-name", "new-description", "new-owner", "new-users", "new-percent"];

const groupOption = (path) => element("option", { value: path, text: path.slice(1) || "None" });

/** Whether the form can hold the name of the flag at `path`. It would change a name with a space or a dot. */
export const canSpell = (path) => /^[^\s.]+$/.test(namesOf(path).at(-1) ?? "");

export class NewFlagForm {
  constructor() {
    this.partIds = ["new-flag"];
    acceptPastedCells(byId("new-users"));
    byId("new-group").addEventListener("change", () => this.offerSegments());
    byId("new-name").addEventListener("input", () => this.offerSegments());
    byId("new-who").addEventListener("change", () => {
      this.showChoice();
      byId(`new-${this.choice}-field`)?.scrollIntoView({ block: "nearest" });
    });
  }

  /**
   * Empty the form. `rows` are those of all keys, and `group` is the path of the group that the page shows.
   * `path` is that of the new flag, if it is known.
   */
  reset({ isSegment, rows, access, group, path }) {
    this.isSegment = isSegment;
    this.groups = rows.map(({ names }) => names.slice(0, -1));
    this.segments = rows.filter(({ control }) => control === "segment");
    for (const id of TEXT_FIELDS) byId(id).value = "";
    byId("new-percent").value = "10";
    byId("new-name").placeholder = isSegment ? "e.g. staff" : "e.g. new_menu";
    byId("new-labels").hidden = isSegment;
    setText("new-who-legend", isSegment ? "Members" : "Who gets it");
    for (const radio of byId("new-who").elements) {
      radio.parentNode.hidden = isSegment && !["users", "rule"].includes(radio.value);
    }
    byId("new-who").querySelector(`[value=${isSegment ? "users" : "nobody"}]`).checked = true;
    const groups = groupsFor(rows, access);
    byId("new-group").replaceChildren(...groups.map(groupOption));
    if (group !== TOP_LEVEL && groups.includes(group)) byId("new-group").value = group;
    if (path !== undefined) this.fillIn(namesOf(path));
    const owners = [...new Set(rows.map(({ owner }) => owner).filter(Boolean))];
    byId("new-owners").replaceChildren(...owners.map((value) => element("option", { value })));
    this.rule = new RuleFields(suggestionsFor(rows, byId("new-group").value || "."));
    byId("new-rule-field").replaceChildren(this.rule.node);
    this.offerSegments();
    this.showChoice();
  }

  fillIn(names) {
    this.chooseGroup(pathOf(names.slice(0, -1)));
    byId("new-name").value = names.at(-1);
  }

  chooseGroup(group) {
    const field = byId("new-group");
    if (![...field.options].some(({ value }) => value === group)) field.append(groupOption(group));
    field.value = group;
  }

  /** What the user has entered for a flag that needs a segment. */
  get draft() {
    const texts = TEXT_FIELDS.map((id) => byId(id).value);
    return { group: byId("new-group").value, texts, rule: this.rule, ticked: this.tickedSegments };
  }

  /** Fill in a `draft`, and tick the segment at the path `created`, if there is one. The rows may still lack it. */
  restore({ group, texts, rule, ticked }, created) {
    this.chooseGroup(group);
    TEXT_FIELDS.forEach((id, at) => (byId(id).value = texts[at]));
    this.rule = rule;
    byId("new-rule-field").replaceChildren(rule.node);
    byId("new-who").querySelector("[value=segments]").checked = true;
    const names = created === undefined ? [] : namesOf(created);
    if (created !== undefined) this.segments.push({ names, scope: pathOf(names.slice(0, -2)) || "." });
    this.offerSegments([...ticked, ...names.slice(-1)]);
    this.showChoice();
  }

  /** The names in the new key's path. `nav` and `menu.nav` add to the chosen group, unless only the top has `menu`. */
  get names() {
    const text = asKeyName(byId("new-name").value);
    const chosen = namesOf(byId("new-group").value);
    const typed = text.split(".");
    const name = typed.pop();
    const parents = typed.filter((parent) => parent !== "");
    if (this.isSegment && parents.at(-1) === "segments") parents.pop();
    const hasGroup = (above) => this.groups.some((names) => startsWith(names, [...above, parents[0]]));
    const isOtherGroup = parents.length > 0 && hasGroup([]) && !hasGroup(chosen);
    const isFullName = text.startsWith(".") || parents[0] === chosen[0] || isOtherGroup;
    return [...(isFullName ? [] : chosen), ...parents, name];
  }

  /** The path of the group that gets the new key. */
  get group() {
    return pathOf(this.names.slice(0, -1));
  }

  get choice() {
    return byId("new-who").querySelector(":checked").value;
  }

  showChoice() {
    for (const name of ["percent", "users", "segments", "rule"]) {
      byId(`new-${name}-field`).hidden = this.choice !== name;
    }
  }

  /** Offer the segments that flags of the chosen group can use. */
  offerSegments(ticked = this.tickedSegments) {
    const group = this.group || ".";
    const usable = this.segments.filter(({ scope }) => isWithin(group, scope));
    const boxes = [...new Set(usable.map(({ names }) => names.at(-1)))].map((name) => {
      const box = element("input", { type: "checkbox", value: name, checked: ticked.includes(name) });
      return element("label", { class: "choice" }, box, name);
    });
    byId("new-segments").replaceChildren(...boxes);
    byId("new-no-segments").hidden = boxes.length > 0;
  }

  get tickedSegments() {
    if (byId("new-flag").hidden || !byId("change").open) return []; // left from the last use
    return [...byId("new-segments").querySelectorAll(":checked")].map(({ value }) => value);
  }

  /** Return the `path` and `text` of the change, or else what is `missing`. */
  read() {
    const name = this.names.at(-1);
    if (name === "") return { missing: "Enter a name." };
    const audience = this.audience();
    if (audience.missing !== undefined) return audience;
    if (audience.entries?.length === 0) {
      return { missing: this.choice === "users" ? "Enter at least one user." : "Choose at least one segment." };
    }
    const labels = { description: byId("new-description").value.trim(), owner: byId("new-owner").value.trim() };
    const path = this.group + (this.isSegment ? ".segments" : "") + pathOf([name]);
    return { path, text: JSON.stringify({ ...labels, ...audience }) };
  }

  audience() {
    switch (this.choice) {
      case "everyone":
        return { percent: "100%" };
      case "percent":
        return { percent: percentage(byId("new-percent").value) };
      case "users":
        return { entries: namesIn(byId("new-users").value).map((name) => `users=${name}`) };
      case "segments":
        return { entries: this.tickedSegments.map((name) => `segments=${name}`) };
      case "rule":
        return this.rule.read();
      default:
        return {};
    }
  }
}

/** The groups in which the client may create a flag: the teams, those that have flags, and its token's scopes. */
function groupsFor(rows, access) {
  const teams = rows.map(({ names }) => names.slice(0, -1).slice(0, 1));
  const withFlags = rows.filter((row) => row.control === "switch" && !row.near_miss);
  const all = [...teams, ...withFlags.map(({ names }) => names.slice(0, -1)), ...(access.scope?.write ?? []), []];
  const isKey = (names) => rows.some(({ path }) => isWithin(pathOf(names), path));
  const allowed = all.filter((names) => whyLocked(access, names) === "" && names[0] !== "segments");
  const distinct = [...new Map(allowed.map((names) => [pathOf(names), names]))];
  const paths = distinct.filter(([, names]) => !isKey(names)).map(([path]) => path);
  return [...paths.filter((path) => path !== TOP_LEVEL).sort(), ...paths.filter((path) => path === TOP_LEVEL)];
}
