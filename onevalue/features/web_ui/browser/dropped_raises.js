// The raises that a flag has missed. The node reports them until someone writes the flag, or dismisses them.

import { dismiss } from "./conflicts.js";
import { button, element, enabled, lock, setIfChanged } from "./dom.js";
import { endTime, sentence } from "./words.js";

/** @typedef {{at: number}} DroppedRaise */

/**
 * "The raise scheduled for Sat 20 Mar at 09:00 was dropped."
 * @param {DroppedRaise[]} raises
 * @param {number} now
 */
export function describeDrops(raises, now) {
  const times = new Intl.ListFormat("en-GB").format(raises.map(({ at }) => endTime(at, now)));
  if (raises.length === 1) return `The raise scheduled for ${times} was dropped.`;
  return `The raises scheduled for ${times} were dropped.`;
}

export class DroppedRaises {
  /**
   * @param {string[]} names the flag's path
   * @param {() => void} refuse is called if the user presses the button while it is locked
   */
  constructor(names, refuse) {
    this.names = names;
    this.words = element("span");
    this.button = button("Dismiss", () => (enabled(this.button) ? this.dismiss() : refuse()), { class: "link" });
    this.problem = element("p", { class: "fault", role: "alert" });
    this.node = element("div", { class: "drops" }, element("p", {}, this.words, this.button));
  }

  /**
   * @param {DroppedRaise[]} raises
   * @param {{now: number, whyLocked: string}} view
   */
  render(raises, { now, whyLocked }) {
    setIfChanged(this.node, "hidden", raises.length === 0 ? "" : undefined);
    if (raises.length === 0) return this.problem.remove();
    setIfChanged(this.words, "text", describeDrops(raises, now));
    lock(this.button, whyLocked);
  }

  async dismiss() {
    this.problem.remove();
    try {
      await dismiss(this.names);
    } catch (error) {
      this.problem.textContent = sentence(/** @type {Error} */ (error).message);
      this.node.append(this.problem);
    }
  }
}
