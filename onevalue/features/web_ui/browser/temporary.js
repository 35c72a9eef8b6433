// Temporary overrides, each with its countdown, the value that it reverts to, and the buttons that change it.

import { button, byId, element, enabled, keyLink, lock, setIfChanged, setText } from "./dom.js";
import { endsWith } from "./expiries.js";
import { describePeriods } from "./forecast.js";
import { titleOf } from "./generated_names.js";
import { matchesSearch } from "./listing.js";
import { inView, isWithin, route } from "./route.js";
import { whyLocked, whyUnavailable } from "./session.js";
import { brief, capitalized, countdown, counted, endTime } from "./words.js";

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
    const noun = shown.length > 0 ? "more temporary change" : "temporary change";
    setText("routine-count", folded.length === 0 ? "" : counted(folded.length, noun));
  }

  list(id, overrides, page) {
    const drawn = (each) => [each.path, each.timer, each.expiry, each.ramp_percent, each.words, labelsOf(each)];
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
  overrides({ view }) {
    const isListed = ({ path, routine }) => !routine && this.board.drawn.some((row) => isWithin(path, row.path));
    const isFound = (each) => view !== "keys" || matchesSearch([each.path, each.author]) || isListed(each);
    // A setting's own view also has the changes of the flags that hold the users of its exceptions.
    const related = [route.key, ...(this.board.single?.data.exceptions ?? []).map(({ flag }) => flag)];
    const isShown = ({ path, expiry }) => inView(path) || related.includes(expiry?.flag ?? path);
    return oncePerPart(this.board.overrides.filter((override) => isShown(override) && isFound(override)));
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

/** The buttons of an override, by action, the safest first. Only a switch's words know what lies beneath it. */
function labelsOf({ author, beneath, covered, words: { first = "extend", headings, labels } }) {
  const all = { extend: "Extend", keep: "Make permanent", end: "Revert now", ...labels };
  if ((beneath || covered) && headings === undefined) all.end = `Cancel ${author ? `${author}'s` : "the"} change`;
  return covered ? { end: all.end } : { [first]: all[first], ...all };
}

/** One write of a rule or a switch may have several overrides. The node ends or extends them together. */
function oncePerPart(overrides) {
  const idOf = ({ path, expiry, timer }) => `${expiry?.part ?? path} ${timer}`;
  return [...new Map(overrides.map((override) => [idOf(override), override])).values()];
}

/** The heading of the confirmation for the override of a switch, or for one inside a flag. */
function wordsFor(action, { beneath, covered, expiry, path, words }) {
  const flag = titleOf(expiry?.flag ?? path);
  if (words.headings?.[action]) return { heading: words.headings[action], name: flag };
  const headings = { extend: "Extend NAME?", keep: "Make NAME permanent?", end: "End NAME?" };
  if (words.subject === undefined) return {};
  const summary = words.outcome && !beneath && !covered ? `${flag}: ${words.outcome} now.` : undefined;
  return { heading: headings[action], name: `${words.subject} in ${flag}`, summary };
}

/** A trial or a rule is described by itself, unless the flag will be off when it ends. */
function forecastOf(override) {
  const { expiry, forecast, path } = override;
  const isOfFlag = expiry?.part === expiry?.flag || path === `${expiry.flag}.enabled_for.percent`;
  if (isOfFlag) return forecast;
  const last = forecast?.find((period) => endsWith(override, period) || (period.until ?? Infinity) > override.until);
  return last?.on === false && !endsWith(override, last) ? forecast : undefined;
}

function badgeOf(override, now) {
  if (override.ramp_percent !== undefined) return "ramp"; // its command renews the override
  if (override.covered) return "covered";
  const periods = forecastOf(override) ?? [override];
  const { until, for_s: forS = Infinity } = periods.find((period) => endsWith(override, period)) ?? periods[0];
  return until === undefined ? "temporary" : `${countdown({ until, for_s: forS }, now)} left`;
}

function sentence(override, now) {
  const { back, covered, until, expiry, ramp_percent: step } = override;
  const author = override.author || override.origin || "someone";
  const subject = override.words.subject ?? "the temporary change";
  if (step !== undefined) {
    const where = expiry?.rule ? ` in ${expiry.rule.title}` : "";
    const remedy = "To end the ramp, set that percentage or turn the flag off.";
    return ` is ramping up${where}, now at ${step}% (by ${author}). ${remedy}`;
  }
  if (covered) return `: ${subject} by ${author} applies again when the newer change ends.`;
  const forecast = forecastOf(override);
  if (forecast !== undefined) {
    const at = forecast.findIndex((period) => endsWith(override, period));
    const describe = (start, end) => describePeriods(forecast.slice(start, end), now);
    if (at > 0) return `: ${subject} by ${author} ends ${endTime(until, now)}, then ${describe(at + 1, at + 2)}.`;
    const future = ` ${forecast.length > 1 ? "is" : "stays"} ${describe(0, 2)}.`;
    return at === 0 ? future : `${future} ${capitalized(subject)} was set by ${author}.`;
  }
  let then = back === undefined ? " will be removed" : ` reverts to ${brief(back)}`;
  if (expiry !== undefined) then = `: ${expiry.outcome}`;
  return `${then} ${until > now ? endTime(until, now) : "now"} (set by ${author}).`;
}
