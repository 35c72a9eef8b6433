// Say why a control is locked, at the place where the user has pressed it. A phone shows no tooltips.

import { byId, element, refresh } from "./dom.js";
import { whyLocked, whyUnavailable } from "./session.js";
import { sentence } from "./words.js";

// A disabled list gets no clicks, so its cell stands in for it.
const LOCKED = "#content :is([aria-disabled=true]:not(#copy), input[readonly], .control[title])";
const GAP_PX = 6;

export class LockNote {
  /**
   * @param {any} page
   * @param {() => void} signIn
   * @param {() => Node[]} otherNodes returns the advice to use another node
   */
  constructor(page, signIn, otherNodes) {
    this.page = page;
    this.signIn = signIn;
    this.otherNodes = otherNodes;
    this.note = /** @type {HTMLElement} */ (byId("lock-note"));
    /** @type {Element | null} */
    this.control = null;
    document.addEventListener("click", ({ target }) => this.pressed(/** @type {Element} */ (target)));
    document.addEventListener("keydown", ({ key }) => key === "Escape" && this.showAt(null));
  }

  /** @param {Element} target */
  pressed(target) {
    if (this.note.contains(target)) return;
    const control = target.closest(LOCKED);
    const { access, writable } = this.page;
    if (control !== null && writable && !access.write && !access.signed_in) this.signIn();
    else this.showAt(control);
  }

  /** @param {Element | null} control */
  showAt(control) {
    this.control = control;
    this.render();
  }

  /** The reason why the control is locked; "" if it is not. */
  get why() {
    const { control, page } = this;
    if (control === null || !control.checkVisibility() || !control.matches(LOCKED)) return "";
    return whyUnavailable(page) || control.closest("[title]")?.getAttribute("title") || whyLocked(page.access, []);
  }

  render() {
    const { control, note, page, why } = this;
    note.hidden = why === "";
    if (control === null || why === "") {
      this.control = null;
      return;
    }
    refresh(note, [element("span", { text: sentence(why) }), ...(page.writable ? [] : this.otherNodes())]);
    const { top, bottom, right } = control.getBoundingClientRect();
    const fitsBelow = bottom + GAP_PX + note.offsetHeight <= innerHeight;
    note.style.top = `${scrollY + (fitsBelow ? bottom + GAP_PX : top - GAP_PX - note.offsetHeight)}px`;
    note.style.left = `${scrollX + Math.max(GAP_PX, right - note.offsetWidth)}px`;
  }
}
