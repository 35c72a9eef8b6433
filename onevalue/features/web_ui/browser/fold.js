// On a phone, a button stands in for a form that is not in use. Wider screens always show the form (flag.css).

import { button } from "./dom.js";

export class Fold {
  /**
   * @param {HTMLElement} section
   * @param {string} label
   */
  constructor(section, label) {
    this.section = section;
    this.isOpen = false;
    section.append(button(label, () => this.open(), { class: "unfold link" }));
  }

  open() {
    this.render(true, false);
    /** @type {HTMLElement | null} */ (this.section.querySelector("input, select, button"))?.focus();
  }

  /**
   * Once it is open, it stays so while the page shows the same flag.
   * @param {boolean} isInUse
   * @param {boolean} isAnotherFlag
   */
  render(isInUse, isAnotherFlag) {
    this.isOpen = isInUse || (this.isOpen && !isAnotherFlag);
    this.section.classList.toggle("folded", !this.isOpen);
  }
}
