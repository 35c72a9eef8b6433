// The users who always get one variant of an experiment.

import { element, refresh } from "./dom.js";
import { Members } from "./members.js";

/** @typedef {{variant: string, lists: [string, string[]][], rules: string[]}} Pin */

export class Pins extends Members {
  /**
   * @param {HTMLElement} parent
   * @param {any} view the FlagView, which carries out changes
   */
  constructor(parent, view) {
    super(parent, "split", view);
    /** @type {Pin[]} */
    this.pins = [];
    this.variant = element("select", { id: "pins-variant" });
    this.form.prepend(element("label", { class: "short" }, "Variant", this.variant));
  }

  /**
   * @param {{split: {name: string}[], pins: Pin[]}} audience
   * @param {string[]} segments the names to suggest
   */
  show({ split, pins }, segments) {
    this.pins = pins;
    const options = split.map(({ name }) => element("option", { value: name, text: name }));
    refresh(this.variant, options);
    this.render({ lists: [], segments, overrides: [], isSegment: false, hasTrials: false });
  }

  /** @param {string} typed */
  lines(typed) {
    return this.pins.map(({ variant, lists, rules }) => {
      const names = lists.flatMap(([list, listed]) => this.line(list, listed, typed, variant));
      const ofRules = rules.map((rule) => element("span", { text: `By a rule: ${rule}` }));
      const heading = element("strong", { text: `Always ${variant}` });
      return element("div", { class: "row" }, heading, ...names, ...ofRules);
    });
  }

  /** @param {string} entries */
  textOf(entries, variant = this.variant.value) {
    return JSON.stringify({ name: variant, value: entries });
  }

  mayChange() {
    return this.view.mayChange("split", "pinned");
  }
}
