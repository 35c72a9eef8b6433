// The list of keys: flags, segments and the other settings, each grouped by parent. Rows are updated in place.

import { showNotes } from "./check_notes.js";
import { Checks, loadAttributes } from "./checks.js";
import { arrange, byId, element, enable, enabled, refresh, retitleKeyLinks, setIfChanged, setText } from "./dom.js";
import { ExceptionsView } from "./exceptions.js";
import { withExpiries } from "./expiries.js";
import { FlagView } from "./flag.js";
import { CopyButton, PasteForm } from "./flag_copies.js";
import { includesWrite } from "./hosts.js";
import { JsonForm } from "./json_form.js";
import { rememberTitles } from "./generated_names.js";
import { KeyList } from "./key_list.js";
import { ListTools, headingOf, isByName, isPlainSwitch, matcher, sorted } from "./listing.js";
import { NewFlagForm } from "./new_flag.js";
import { OffReasons } from "./off_reasons.js";
import { totalsOf } from "./programs.js";
import { isWithin, linkTo, navigate, overlap, route } from "./route.js";
import { Row } from "./row.js";
import { inScope, touchesScope, whyLocked, whyUnavailable } from "./session.js";
import { suggestionsFor } from "./suggestions.js";
import { UnknownNames } from "./unknown_names.js";
import { UsageView } from "./usage.js";
import { UserCheck } from "./user_check.js";
import { counted, quoted, sentence } from "./words.js";

const RETRY_MS = 2000;
const MANY_ROWS = 200; // beyond this, rows outside the window are not laid out
const ROWS_STEP = 400; // rows of a section that are drawn at first, and with each "Show more"
const ALL_POLLED_MAX = 100; // of more hosts, the node polls a sample
const RECEIPT_MS = 10 * 60_000; // how long a row offers to undo its change
const SECTIONS = { switch: "switches", segment: "segments" }; // by control; other rows are settings
const NOUNS = { switches: "flag", segments: "segment", settings: "setting" };
const SECTION_NAMES = Object.keys(NOUNS);

const idOf = ({ control, path }) => `${control} ${path}`;
const showKey = (key) => navigate(linkTo({ key }));
const sectionOf = ({ control }) => SECTIONS[control] ?? "settings";

export class Board {
  /** `actions` has `change(request)`, `switchTo(request)`, `undo(state)`, `signIn()` and `redraw()`. */
  constructor(page, actions) {
    this.page = page;
    this.actions = actions;
    this.list = new KeyList();
    this.keys = null; // the list's last snapshot
    this.allRows = []; // the data of each row in it
    this.shownMax = {}; // by section, if the user has asked for more rows
    this.rows = new Map(); // by control and path
    this.groups = new Map(); // by section and path
    this.receipts = new Map(); // by path
    this.touched = new Set(); // the paths of the rows that the user has acted on, since the URL has changed
    this.checks = new Checks(actions.redraw);
    this.offReasons = new OffReasons(actions.redraw);
    this.drawn = []; // the data of the rows that are shown
    this.unknownNames = new UnknownNames(byId("unknown-names"), this);
    this.flag = new FlagView(this);
    this.exceptions = new ExceptionsView(byId("exceptions"), this);
    this.userCheck = new UserCheck(byId("check"));
    this.usage = new UsageView(this);
    this.copyButton = new CopyButton();
    this.tools = new ListTools();
    this.newFlag = new NewFlagForm();
    const when = (id, press) => byId(id).addEventListener("click", () => this.pressed(byId(id), press));
    const add = () => this.change({ action: "add", path: this.prefix(), form: new JsonForm(this.prefix()) });
    for (const id of ["add", "key-add"]) when(id, add);
    for (const id of ["add-flag", "key-add-flag"]) when(id, () => this.create("create"));
    when("add-segment", () => this.create("create_segment"));
    when("new-first-segment", () => this.createSegmentFirst());
    when("paste-flag", () => this.change({ action: "paste", path: "", form: new PasteForm(), done: showKey }));
    when("key-edit", () => this.single.editJson());
    const isFlag = () => this.single.data.control === "switch"; // an override cannot remove a flag
    when("key-remove", () => this.change({ action: "remove", path: route.key, isPermanent: isFlag() }));
    for (const section of SECTION_NAMES) {
      byId(`${section}-more`).addEventListener("click", () => this.showMore(section));
    }
    byId("teams").addEventListener("change", ({ target }) => {
      const key = target.value;
      target.value = "";
      navigate(linkTo({ key }));
    });
  }

  showMore(section) {
    this.shownMax = { ...this.shownMax, [section]: (this.shownMax[section] ?? ROWS_STEP) + ROWS_STEP };
    this.actions.redraw();
  }

  pressed(control, press) {
    if (enabled(control)) press();
    else this.refuse();
  }

  /** Where a new key probably belongs. */
  prefix() {
    const { scope } = this.page.access;
    if (route.key !== "") return route.key.slice(1) + (this.isMissing ? "" : ".");
    if (scope?.write.length !== 1) return "";
    return scope.write[0].map((name) => `${quoted(name)}.`).join("");
  }

  /** Open the form for a new flag or segment, and afterwards its own view. A `path` fills in the group and the name. */
  create(action, path) {
    const { access } = this.page;
    this.newFlag.reset({ isSegment: action === "create_segment", rows: this.allRows, access, group: route.key, path });
    this.change({ action, path: "", form: this.newFlag, done: showKey });
    const { rule } = this.newFlag;
    loadAttributes(path ?? ".").then((passed) => rule.suggestPassed(passed));
  }

  /** Interrupt the form for a new flag with that for a segment. */
  createSegmentFirst() {
    const form = this.newFlag;
    const draft = form.draft;
    const { access } = this.page;
    const reset = (isSegment) => form.reset({ isSegment, rows: this.allRows, access, group: draft.group });
    const back = (segment) => {
      reset(false);
      form.restore(draft, segment);
      this.actions.switchTo({ action: "create", path: "", form, done: showKey });
    };
    reset(true);
    form.chooseGroup(draft.group);
    this.actions.switchTo({ action: "create_segment", path: "", form, back });
    const { rule } = form;
    loadAttributes(".").then((passed) => rule.suggestPassed(passed));
  }

  /** The suggestions for the forms of the key that the page shows. */
  suggestionsFor(path) {
    return suggestionsFor(this.allRows, path, this.checks.attributes);
  }

  /** The temporary overrides, as `withExpiries` returns them. */
  get overrides() {
    const temporary = this.page.state?.temporary ?? [];
    if (this.matched?.temporary !== temporary || this.matched.rows !== this.allRows) {
      this.matched = { temporary, rows: this.allRows, overrides: withExpiries(temporary, this.allRows) };
    }
    return this.matched.overrides;
  }

  change(request) {
    if (this.drawn.some(({ path }) => path === request.path)) this.touched.add(request.path);
    this.actions.change({ ...request, strict: this.keys?.strict });
  }

  undo(receipt) {
    this.actions.undo(receipt);
  }

  /** The user has pressed a control that is locked. */
  refuse() {
    const { access } = this.page;
    if (!access.write && !access.signed_in) this.actions.signIn();
  }

  /** This page has written a key. */
  onWritten(path, { tag, generation, node, superseded_by: winner, unfinished, isNew }) {
    let note = unfinished === undefined ? "" : `Saved, but ${unfinished}`;
    if (winner !== undefined) note = "Overwritten by a concurrent write";
    this.receipts.set(path, { tag, generation, node, note, isNew, have: 1, at: Date.now() });
    for (const row of this.rows.values()) {
      if (row.data.path === path && row.save !== undefined) row.reset();
    }
    this.isStale = true;
    this.actions.redraw();
  }

  async load(state) {
    this.loadedFor = state;
    this.isStale = false;
    this.isLoading = true;
    try {
      do {
        const keys = await this.list.load(route.key);
        // Draw the first batch at once. Drawing the others would only delay the last.
        if (keys.has_more && this.keys !== null) continue;
        this.keys = keys;
        this.allRows = keys.rows;
        rememberTitles(keys.rows);
        retitleKeyLinks();
        this.actions.redraw();
      } while (this.list.hasMore);
      this.problem = "";
    } catch (error) {
      this.problem = `Cannot load the keys: ${error.message}. Retrying.`;
      await new Promise((done) => setTimeout(done, RETRY_MS));
      this.isStale = true;
    }
    this.isLoading = false;
    this.actions.redraw();
  }

  render(page) {
    const shown = page.view === "keys" && page.state !== null;
    byId("board").hidden = !shown;
    const namesFlags = page.state?.has_keys && page.state.temporary.length > 0; // in the banners of every view
    const isOutdated = this.isStale || page.state !== this.loadedFor;
    const mayLoad = !this.isLoading && page.connection === "live" && !document.hidden;
    if ((shown || namesFlags) && isOutdated && mayLoad) this.load(page.state);
    if (!shown) {
      byId("key-remove").hidden = byId("teams").hidden = true;
      this.inputs = undefined;
      return;
    }
    setText("board-problem", this.problem ?? "");
    if (this.keys === null) return;
    this.count(page);
    // Each second only the countdowns change, and relative times at most every ten seconds.
    const now = page.now();
    const tick = Math.floor(now / (page.state.temporary.length > 0 ? 1 : 10));
    const { state, hosts, access, writable } = page;
    const inputs = [this.keys, this.shownMax, state, hosts, access, writable, JSON.stringify(route), tick];
    inputs.push(this.checks.overview, this.checks.ofKey, this.offReasons.revision);
    if (inputs.some((input, at) => input !== this.inputs?.[at])) {
      this.inputs = inputs;
      this.draw(page, now);
    }
    if (page.connection !== "live" || document.hidden) return;
    this.checks.poll();
    // A lookup calls every node, so a large fleet has one only for a flag's own view and its confirmation.
    const mayLookUp = this.drawn.length === 1 || hosts?.expected <= ALL_POLLED_MAX;
    if (mayLookUp) this.offReasons.follow(this.drawn);
    if (route.q !== "") this.offReasons.followSearch(state.tag);
  }

  /** Count the hosts that have each recent change. */
  count(page) {
    const { hosts } = page;
    for (const [path, receipt] of this.receipts) {
      if (Date.now() - receipt.at > RECEIPT_MS) this.receipts.delete(path);
      receipt.isSample = hosts.asked < hosts.expected && hosts.expected > ALL_POLLED_MAX;
      receipt.expected = receipt.isSample ? hosts.asked : hosts.expected;
      if (!includesWrite(page, receipt)) continue;
      receipt.have = Math.max(receipt.have, hosts.have);
      // The report is about the newest state. A program that had any state since this change has the change.
      const { total, have } = totalsOf(hosts.programs);
      const before = receipt.programs ?? { total: 0, have: 0 };
      const gone = Math.max(0, before.total - total);
      const isIncomplete = hosts.programs?.incomplete.length > 0;
      receipt.programs = { total, have: Math.max(have, before.have - gone), isIncomplete };
    }
  }

  draw(page, now) {
    const matches = matcher(page, now, (data) => this.overrideOf(data), this.checks, this.offReasons);
    // With a scoped token, the groups that it can change come first.
    const isMine = (group) => group.rows.some(({ names }) => touchesScope(page.access, names));
    const groups = new Set([...this.keys.groups.filter(isMine), ...this.keys.groups]);
    // A row that the user has changed stays with its receipt, even if it no longer matches the filter.
    if (this.drawnFor !== location.search) this.touched.clear();
    this.drawnFor = location.search;
    const isListed = (data) => matches(data) || this.touched.has(data.path);
    const found = [...groups].flatMap(({ rows }) => rows.filter(isListed));
    for (const section of SECTION_NAMES) {
      const members = found.filter((data) => sectionOf(data) === section);
      this.drawSection(section, members, page, now);
    }
    // A row that is not shown is kept only if it holds what the user has typed.
    for (const [id, row] of this.rows) {
      const isEdited = row.save !== undefined && this.list.has(row.data.path);
      if (!row.node.isConnected && !isEdited) this.rows.delete(id);
    }
    for (const [id, node] of this.groups) if (!node.isConnected) this.groups.delete(id);
    this.drawn = [...this.rows.values()].filter(({ node }) => node.isConnected).map(({ data }) => data);
    this.drawFrame(page, found);
    this.drawTeams();
  }

  drawSection(section, members, page, now) {
    const isSorted = section === "switches" && !isByName();
    const isFullyNamed = isSorted || (members.length === 1 && isWithin(route.key, members[0].path));
    const shown = (isSorted ? sorted(members) : members).slice(0, this.shownMax[section] ?? ROWS_STEP);
    const boxes = new Map(); // by path or title
    for (const data of shown) {
      const group = isSorted ? { title: headingOf(data) } : data.group;
      const id = group.path ?? group.title;
      if (!boxes.has(id)) boxes.set(id, { group, nodes: [] });
      boxes.get(id).nodes.push(this.drawRow(data, page, now, isFullyNamed).node);
    }
    const kind = isSorted ? "sorted" : section;
    const nodes = [...boxes.values()].map(({ group, nodes }) => this.group(kind, group, nodes));
    arrange(byId(section), nodes);
    byId(`${section}-section`).hidden = nodes.length === 0;
    const rest = members.length - shown.length;
    setText(`${section}-more`, rest === 0 ? "" : `Show more (${rest.toLocaleString("en")} left)`);
  }

  drawRow(data, page, now, isFullyNamed) {
    const { access, state } = page;
    const id = idOf(data);
    if (!this.rows.has(id)) this.rows.set(id, new Row(data, this));
    const row = this.rows.get(id);
    const on = (list) => list.some(({ path }) => overlap(path, data.path));
    const badges = { override: this.overrideOf(data), conflict: on(state.lost), stale: on(state.left_off) };
    const unavailable = whyUnavailable(page);
    const locked = whyLocked(access, data.names) || unavailable;
    // A token may be limited to the switch of a flag with an audience.
    const controlLocked = data.audience ? whyLocked(access, [...data.names, "enabled"]) || unavailable : locked;
    const owner = data.path === route.key ? undefined : data.group.owner;
    const dropped = state.dropped_raises.filter(({ path }) => path === data.path);
    row.render(data, { access, badges, locked, controlLocked, dropped, now, owner, isFullyNamed });
    const whyStepLocked = ({ time }) => whyLocked(access, [...data.names, "schedule", time]) || unavailable;
    row.showSteps(isWithin(route.key, data.path), { now, whyLocked: whyStepLocked });
    row.showReceipt(this.receiptFor(data), page);
    return row;
  }

  /** The override that a row shows. That of a flag's switch comes before those of its audience. */
  overrideOf({ audience, path }) {
    const at = (key) => this.overrides.find((override) => overlap(override.path, key));
    const ofException = () => this.overrides.find(({ expiry }) => expiry?.flag === path);
    return (audience ? at(`${path}.enabled`) : undefined) ?? at(path) ?? ofException();
  }

  /** This page's last change of a key, until the key changes again. */
  receiptFor({ path, text: value, exceptions }) {
    const receipt = this.receipts.get(path);
    if (receipt === undefined || this.keys.generation < receipt.generation) return undefined;
    const text = JSON.stringify([value, exceptions]);
    if (!("text" in receipt)) receipt.text = text;
    if (receipt.text === text) return receipt;
    this.receipts.delete(path);
    return undefined;
  }

  /** The box around some rows: those of the object at `path`, or those that a sort order puts under a `title`. */
  group(section, { path, title, description, owner }, rows) {
    const id = `${section} ${path ?? title}`;
    if (!this.groups.has(id)) {
      const name = element("h3", {}, title ?? groupLink(path));
      const heading = element("div", { class: "group-head" }, name, element("p"));
      this.groups.set(id, element("div", { class: "group" }, heading, element("ul")));
    }
    const node = this.groups.get(id);
    const about = [section === "settings" && description, owner && `owner: ${owner}`].filter(Boolean).join(" · ");
    setIfChanged(node.firstChild.lastChild, "text", about);
    arrange(node.lastChild, rows);
    return node;
  }

  /** Offer the top-level objects, which usually are the teams. */
  drawTeams() {
    const grouped = this.keys.groups.filter(({ path }) => path !== ".");
    const names = [...new Set(grouped.map(({ rows }) => quoted(rows[0].names[0])))];
    const options = names.map((name) => element("option", { value: `.${name}`, text: name }));
    refresh(byId("teams"), [element("option", { value: "", text: "Go to…" }), ...options]);
    byId("teams").hidden = names.length < 2;
  }

  /** What programs check: of the `row` that is shown alone, or else of the list. */
  drawChecks(row) {
    this.checks.follow(row);
    const isNew = this.receipts.get(row?.path)?.isNew; // no program can have checked it yet
    const notes = this.checks.notes.filter(({ code }) => !(isNew && code === "unchecked"));
    showNotes("key-notes", notes);
    const overview = row === undefined ? this.checks.overview : null;
    byId("board").classList.toggle("with-checks", Boolean(overview));
    this.unknownNames.render(overview?.unknown ?? []);
  }

  /** Everything around the rows: the counts, and the actions on the key that the URL names. */
  drawFrame(page, visible) {
    const { access, writable } = page;
    const only = visible.length === 1 ? this.rows.get(idOf(visible[0])) : undefined;
    this.single = only?.data.path === route.key ? only : undefined;
    // Overrides and the history link to the fields of a flag.
    const around = only !== undefined && route.key.startsWith(`${only.data.path}.`) ? only : undefined;
    this.drawChecks((this.single ?? around)?.data);
    this.flag.render((this.single ?? around)?.data, page);
    for (const view of [this.exceptions, this.userCheck, this.usage]) view.render((this.single ?? around)?.data);
    this.copyButton.render(this.single?.data);
    this.userCheck.suggest(this.checks.attributes);
    byId("board").classList.toggle("single", (this.single ?? around) !== undefined);
    byId("board").classList.toggle("many", visible.length > MANY_ROWS);
    const hasOwners = visible.some(({ control, owner }) => control === "switch" && owner !== undefined);
    byId("board").classList.toggle("without-owners", !hasOwners);
    this.isMissing = visible.length === 0;
    this.tools.render({
      isShown: (this.single ?? around) === undefined && this.allRows.length > 0,
      hasProblems: this.allRows.some(({ problems }) => problems !== undefined),
      overview: this.checks.overview,
    });
    const settings = visible.filter((data) => sectionOf(data) === "settings");
    setText("switches-count", this.keys.has_more ? "loading…" : flagCounts(visible));
    const removable = visible.filter((data) => this.checks.isRemovable(data, page.now()));
    const isOffered = removable.length > 0 && route.filter === "" && route.key === "" && route.q === "";
    setText("removable", isOffered ? removableCounts(removable) : "");
    setText("settings-count", String(settings.length));
    const isFiltered = route.key === "" || route.filter !== "" || route.state !== "";
    const missing = isFiltered ? "Nothing matches." : `There is no key ${route.key.slice(1)}.`;
    const isEmpty = this.keys.groups.length === 0 && route.key === "";
    const isOnItsWay = this.keys.generation < this.receipts.get(route.key)?.generation; // it has just been created
    let notice = "";
    if (visible.length === 0 && !isOnItsWay) notice = isEmpty ? "There are no flags yet." : missing;
    const awaitsChecks = route.filter === "silent" && this.checks.overview === undefined;
    if (visible.length === 0 && (this.keys.has_more || awaitsChecks)) notice = "Loading…";
    setText("board-empty", notice);
    byId("key-actions").hidden = route.key === "";
    for (const id of ["key-add", "key-add-flag"]) {
      byId(id).hidden = (this.single ?? around) !== undefined;
      enable(byId(id), writable && access.write);
    }
    if (this.single !== undefined) setText("key-remove", `Remove this ${NOUNS[sectionOf(this.single.data)]}`);
    for (const id of ["key-edit", "key-remove"]) {
      byId(id).hidden = this.single?.data.text === undefined;
      enable(byId(id), this.single?.locked === "");
    }
    const { data, locked = "" } = this.single ?? {};
    const isPartial = locked !== "" && writable && touchesScope(access, data.names) && !inScope(access, data.names);
    setText("key-locked", sentence(isPartial ? "Your token changes only a part of this key" : locked));
  }
}

function removableCounts(rows) {
  const plain = rows.filter(isPlainSwitch).length;
  const launches = rows.length > plain && `${rows.length - plain} ready to remove`;
  return [launches, plain > 0 && counted(plain, "old switch", "old switches")].filter(Boolean).join(", ");
}

function groupLink(path) {
  return path === "." ? "Top level" : element("a", { href: linkTo({ key: path }), text: path.slice(1) });
}

/** How many flags have each state: "12 on, 3 partly on, 1 off". */
function flagCounts(rows) {
  const statusOf = ({ on, status, why_off: whyOff }) => (on && status === "off" && !whyOff ? "on for nobody" : status);
  const count = (status) => rows.filter((data) => data.control === "switch" && statusOf(data) === status).length;
  const unlessNone = (status) => count(status) > 0 && `${count(status)} ${status}`;
  const between = ["partly on", "on for nobody"].map(unlessNone);
  const parts = [`${count("on")} on`, ...between, `${count("off")} off`, unlessNone("invalid")];
  return parts.filter(Boolean).join(", ");
}
