// The scheduled steps in a flag's own view, each with the buttons that move and cancel it.

import { button, element, enabled, lock, setIfChanged } from "./dom.js";
import { endTime } from "./words.js";

const OVERDUE_AFTER_S = 5; // as in features/schedules/service.py

/** @typedef {{time: string, at: number, percent: number | null, title: string, will_be_dropped?: true}} Step */

export class StepList {
  /** @param {(request: object) => void} act opens the confirmation */
  constructor(act) {
    this.act = act;
    this.node = element("div", { class: "steps" });
    this.signature = "";
  }

  /**
   * @param {Step[]} steps
   * @param {{now: number, whyLocked: (step: Step) => string}} view
   */
  render(steps, { now, whyLocked }) {
    const signature = JSON.stringify(steps);
    if (signature !== this.signature) this.node.replaceChildren(...steps.map((step) => this.line(step)));
    this.signature = signature;
    steps.forEach((step, at) => {
      const [words, ...buttons] = this.node.children[at].children;
      const what = `${step.title} ${endTime(step.at, now)}`;
      const state = now > step.at + OVERDUE_AFTER_S ? "Overdue" : "Scheduled";
      setIfChanged(words, "text", `${step.will_be_dropped ? "Will be dropped" : state}: ${what}`);
      for (const control of buttons) {
        setIfChanged(control, "aria-label", `${control.textContent} ${what}`);
        lock(control, whyLocked(step));
      }
    });
  }

  /** @param {Step} step */
  line(step) {
    const { percent, time, title: name } = step;
    const move = { action: "move_step", name, step, text: percent === null ? undefined : `${percent}%` };
    const cancel = { action: "cancel_step", name, text: JSON.stringify({ time }) };
    const link = (/** @type {string} */ label, /** @type {object} */ request) =>
      button(label, (/** @type {Event} */ { target }) => enabled(target) && this.act(request), { class: "link" });
    return element("p", {}, element("span"), link("Move", move), link("Cancel", cancel));
  }
}
