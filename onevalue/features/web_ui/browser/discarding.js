// Ask before Escape closes a dialog with edited JSON. People also press that key to leave a field or a suggestion.

import { byId } from "./dom.js";

/**
 * @param {HTMLDialogElement} dialog
 * @param {() => boolean} isEdited
 * @param {() => void} leave
 */
export function leaveOnEscape(dialog, isEdited, leave) {
  const question = /** @type {HTMLDialogElement} */ (byId("discarding"));
  const onEscape = (/** @type {Event} */ event) => {
    if (!event.cancelable) return;
    event.preventDefault();
    if (!isEdited()) return leave();
    question.returnValue = "";
    question.addEventListener("close", () => question.returnValue === "discard" && leave(), { once: true });
    question.showModal();
  };
  dialog.addEventListener("cancel", onEscape);
  // A browser does not let a page prevent a second `cancel` in a row.
  dialog.addEventListener("keydown", (event) => {
    if (event.key === "Escape" && !event.isComposing && isEdited()) onEscape(event);
  });
}
