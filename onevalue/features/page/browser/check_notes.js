// The node's notes about what programs check. They only inform, so they look unlike warnings and hold nothing up.

import { byId, element, refresh } from "./dom.js";

/**
 * Show these notes in a list, or hide it if there are none. A note may begin with a name, so it is not capitalized.
 * @param {string} id
 * @param {string[]} [notes]
 */
export function showNotes(id, notes = []) {
  const list = /** @type {HTMLElement} */ (byId(id));
  const items = notes.map((text) => element("li", {}, element("b", { text: "Note:" }), ` ${text}`));
  refresh(list, items);
  list.hidden = notes.length === 0;
  list.tabIndex = !list.hidden && list.scrollHeight > list.clientHeight ? 0 : -1; // so that a keyboard can scroll it
}
