// A flag's scheduled steps, in the viewer's time zone: in its row, and in a confirmation.

import { button, element, enabled, lock, setIfChanged } from "./dom.js";
import { endTime } from "./words.js";

const OVERDUE_AFTER_S = 5; // as in features/schedules/service.py

/** @typedef {{time: string, at: number, percent: number | null}} Step `time` is its key. "Off" has no `percent`. */

/** @param {Step} step */
function titleOf({ percent }) {
  if (percent === null) return "the end";
  return percent === 0 ? "the return to 0%" : `the raise to ${percent}%`;
}

/**
 * "Goes to 100% Tue 12 Jan at 09:00".
 * @param {Step} step
 * @param {number} now
 */
function describeStep({ at, percent }, now) {
  const when = endTime(at, now);
  if (now > at + OVERDUE_AFTER_S)
    return `Overdue: was to ${percent === null ? "turn off" : `go to ${percent}%`} ${when}`;
  return `${percent === null ? "Turns off" : `Goes to ${percent}%`} ${when}`;
}

/** @param {Step} step */
function adviceFor({ percent }) {
  if (percent === null) return "To end a sale that may repeat, schedule 0% instead.";
  if (percent === 0) return "Its switch stays as it is, so a raise may follow.";
  return "Turning it off or lowering it before then cancels that.";
}

/**
 * What a confirmation says about the steps that its change adds and cancels.
 * @param {{added_steps?: Step[], cancelled_steps?: Step[]}} preview
 * @param {number} now
 */
export function stepLines({ added_steps: added = [], cancelled_steps: cancelled = [] }, now) {
  const scheduling = added.map((step) => {
    const what = step.percent === null ? "turns off" : `goes to ${step.percent}% of all users`;
    return element("p", { text: `The flag ${what} ${endTime(step.at, now)}, your local time. ${adviceFor(step)}` });
  });
  const cancelling = cancelled.map((step) => {
    const text = `This cancels ${titleOf(step)} that is scheduled for ${endTime(step.at, now)}.`;
    return element("p", { class: "news", text });
  });
  return [...scheduling, ...cancelling];
}

/** The steps in a row, each with a button that cancels it. */
export class StepList {
  /** @param {(request: object) => void} act opens the confirmation */
  constructor(act) {
    this.act = act;
    this.node = element("div", { class: "steps" });
    this.signature = "";
  }

  /**
   * @param {Step[]} steps
   * @param {{now: number, isComplete: boolean, whyLocked: (step: Step) => string}} view A list has only the next step.
   */
  render(steps, { now, isComplete, whyLocked }) {
    const shown = isComplete ? steps : steps.slice(0, 1);
    const signature = JSON.stringify(shown);
    if (signature !== this.signature) this.node.replaceChildren(...shown.map((step) => this.line(step)));
    this.signature = signature;
    const more = steps.length > shown.length ? `, and ${steps.length - shown.length} more` : "";
    shown.forEach((step, at) => {
      const [words, cancel] = this.node.children[at].children;
      setIfChanged(words, "text", describeStep(step, now) + more);
      setIfChanged(cancel, "aria-label", `Cancel ${titleOf(step)} of ${endTime(step.at, now)}`);
      lock(cancel, whyLocked(step));
    });
  }

  /** @param {Step} step */
  line(step) {
    const request = { action: "cancel_step", name: titleOf(step), text: JSON.stringify({ time: step.time }) };
    /** @type {HTMLElement} */
    const cancel = button("Cancel", () => enabled(cancel) && this.act(request), { class: "link" });
    return element("p", {}, element("span"), cancel);
  }
}
