// The node's notes about what programs check. They only inform, so they look unlike warnings and hold nothing up.

import { byId, element, refresh } from "./dom.js";

/** @typedef {{code: string, text: string}} Finding */

/** @param {{findings?: Finding[], notes?: string[]} | null} review */
export function notesOf(review) {
  return review?.findings?.filter(({ text }) => review.notes?.includes(text));
}

/**
 * Whether programs' reports show that a change does harm, such as removing a flag that is off, whose default is true.
 * @param {{dangers?: string[]} | null} review
 */
export const isDangerous = (review) => Boolean(review?.dangers?.length);

/** @param {Finding} finding */
function itemFor({ code, text }) {
  if (code === "checked") return element("li", { class: "muted", text });
  return element("li", {}, element("b", { text: "Note:" }), ` ${text}`);
}

/**
 * Show these notes in a list, or hide it if there are none. A note may begin with a name, so it is not capitalized.
 * @param {string} id
 * @param {Finding[]} [notes]
 */
export function showNotes(id, notes = []) {
  const list = /** @type {HTMLElement} */ (byId(id));
  refresh(list, notes.map(itemFor));
  list.hidden = notes.length === 0;
  list.tabIndex = !list.hidden && list.scrollHeight > list.clientHeight ? 0 : -1; // so that a keyboard can scroll it
}
