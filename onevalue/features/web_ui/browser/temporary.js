// Temporary overrides, each with its countdown, the value that it reverts to, and the buttons that change it.

import { button, byId, element, enabled, keyLink, lock, setIfChanged, setText } from "./dom.js";
import { describePeriods } from "./forecast.js";
import { titleOf } from "./generated_names.js";
import { matchesSearch } from "./listing.js";
import { inView, route } from "./route.js";
import { whyLocked, whyUnavailable } from "./session.js";
import { brief, countdown, counted, endTime } from "./words.js";

const ROUTINE_SHOWN_MAX = 2; // more trials are folded into one line
const SHOWN_MAX = 3; // so are other overrides beyond this many, or they would push the switches off a phone's screen

export class TemporaryView {
  /** `change(request)` opens the confirmation. `board` knows the flags, and handles a button that is disabled. */
  constructor(change, board) {
    this.change = change;
    this.board = board;
    this.signatures = {}; // by list
  }

  render(page) {
    const overrides = this.overrides(page);
    const routine = overrides.filter((each) => each.routine);
    const urgent = routine.length > ROUTINE_SHOWN_MAX ? overrides.filter((each) => !each.routine) : overrides;
    let shown = urgent.length > SHOWN_MAX + 1 ? urgent.slice(0, SHOWN_MAX) : urgent;
    if (page.view === "history" && route.key === "") shown = [];
    const folded = overrides.filter((override) => !shown.includes(override));
    this.list("temporary", shown, page);
    this.list("routine-list", folded, page);
    byId("temporary").hidden = shown.length === 0;
    byId("routine").hidden = folded.length === 0;
    setText("routine-count", folded.length === 0 ? "" : summaryOf(folded, shown.length > 0, page.now()));
  }

  list(id, overrides, page) {
    const drawn = (each) => [each.path, each.timer, each.expiry, each.ramp_percent, labelsOf(each)];
    const signature = JSON.stringify(overrides.map(drawn));
    if (signature !== this.signatures[id]) byId(id).replaceChildren(...overrides.map((each) => this.row(each)));
    this.signatures[id] = signature;
    overrides.forEach((override, at) => {
      const row = byId(id).children[at];
      setIfChanged(row.querySelector(".badge"), "text", badgeOf(override, page.now()));
      setIfChanged(row.querySelector(".what"), "text", sentence(override, page.now()));
      const why = whyLocked(page.access, override.names) || whyUnavailable(page);
      for (const control of row.querySelectorAll("button")) lock(control, why);
    });
  }

  /** The overrides to list. Those inside a flag have an `expiry` in words. */
  overrides({ state, view }) {
    const pending = state?.temporary ?? [];
    const all = view === "json" ? pending : [...this.board.overrides, ...pending.filter(({ covered }) => covered)];
    const isFound = ({ path, author }) => view !== "keys" || matchesSearch([path, author]);
    const isShown = ({ path, expiry }) => inView(path) || (expiry !== undefined && route.key === expiry.flag);
    return oncePerPart(all.filter((override) => isShown(override) && isFound(override)));
  }

  row(override) {
    const { path, expiry, ramp_percent: step } = override;
    const buttons = Object.entries(labelsOf(override)).map(([action, text]) => {
      const request = { action, path, label: text, ...wordsFor(action, override) };
      if (action === "end") request.text = override.timer; // if it expires meanwhile, the next one must not end
      const press = () => (enabled(control) ? this.change(request) : this.board.refuse());
      const control = button(text, press, { "aria-label": `${text}: ${path.slice(1)}` });
      return control;
    });
    const words = element("p", {}, keyLink(expiry?.flag ?? path), element("span", { class: "what" }));
    const actions = element("div", { class: "row" }, ...(path === "." || step !== undefined ? [] : buttons));
    return element("li", {}, element("span", { class: "badge override" }), words, actions);
  }
}

/** The buttons of an override, by action. The node's words assume that its end uncovers the permanent value. */
function labelsOf({ beneath, covered, expiry, words = expiry }) {
  if (covered) return { end: "End" };
  const usual = { extend: "Extend", keep: "Make permanent", end: "Revert now" };
  return { ...usual, ...(beneath === undefined ? words?.labels : { end: "End" }) };
}

/** One write of a rule or a switch may have several overrides. The node ends or extends them together. */
function oncePerPart(overrides) {
  const idOf = ({ path, expiry, timer }) => `${expiry?.part ?? path} ${timer}`;
  return [...new Map(overrides.map((override) => [idOf(override), override])).values()];
}

function summaryOf(overrides, isRest, now) {
  const next = overrides.reduce((one, other) => (other.until < one.until ? other : one));
  const count = counted(overrides.length, isRest ? "more temporary change" : "temporary change");
  return `${count}. The first ends in ${countdown(next, now)}`;
}

/** What the confirmation says about the override of a switch, or one inside a flag. */
function wordsFor(action, { beneath, covered, expiry, path, words = expiry }) {
  if (beneath !== undefined || covered) return {};
  const later = words?.turns;
  if (later !== undefined) {
    const now = later === "on" ? "off" : "on";
    const keep = `Keep NAME ${now}`;
    const headings = { extend: `${keep} longer?`, keep: `${keep} permanently?`, end: `Turn ${later} NAME now?` };
    return { heading: headings[action], name: titleOf(expiry?.flag ?? path) };
  }
  if (expiry === undefined) return {};
  const flag = titleOf(expiry.flag);
  const headings = { extend: "Extend NAME?", keep: "Make NAME permanent?", end: "End NAME?" };
  const summary = `${flag}: ${expiry.outcome} now.`;
  return { heading: headings[action], name: `${expiry.subject} in ${flag}`, summary };
}

/** A ramp's command renews its override, so the time that is left says nothing. */
const badgeOf = (override, now) => (override.ramp_percent === undefined ? `${countdown(override, now)} left` : "ramp");

function sentence(override, now) {
  const { back, covered, forecast, until, author, origin, expiry, ramp_percent: step } = override;
  if (step !== undefined) {
    const where = expiry?.rule ? ` in ${expiry.rule.title}` : "";
    const remedy = "To end the ramp, set that percentage or turn the flag off.";
    return ` is ramping up${where}, now at ${step}% (by ${author || origin}). ${remedy}`;
  }
  if (forecast?.length > 1) return ` is ${describePeriods(forecast, now)}.`;
  let then = back === undefined ? " will be removed" : ` reverts to ${brief(back)}`;
  if (expiry !== undefined) then = `: ${expiry.outcome}`;
  if (forecast !== undefined) then = ` stays ${forecast[0].text}, although its temporary change ends`;
  if (covered) then = " also has an earlier temporary change, hidden for now, which ends";
  return `${then} ${until > now ? endTime(until, now) : "now"} (set by ${author || origin || "someone"}).`;
}
