// The confirmation's duration: a common one from a list, or any other that a node accepts.

import { byId, setText } from "./dom.js";
import { withDecimalPoint } from "./fields.js";

export const FOR_MAX_S = 31 * 86400; // the longest duration that a node accepts

export class DurationField {
  /** `onChange()` is called when the user has changed the duration. */
  constructor(onChange) {
    for (const id of ["change-count", "change-unit"]) byId(id).addEventListener("input", onChange);
    byId("change-for").addEventListener("change", () => {
      byId("change-other").hidden = !this.isOther;
      onChange();
    });
  }

  /** Start with a duration from the list, or with 0 for none. With `isRequired`, the change cannot be permanent. */
  reset({ isOffered, isRequired, label, initialS }) {
    byId("change-for-field").hidden = !isOffered;
    byId("change-forever").hidden = byId("change-forever").disabled = isRequired;
    setText("change-for-label", label);
    byId("change-for").value = initialS || "";
    byId("change-count").value = "";
    byId("change-other").hidden = true;
  }

  get isOther() {
    return byId("change-for").value === "other";
  }

  /** The duration; 0 if the change is permanent, and NaN if the input is invalid. */
  get seconds() {
    if (byId("change-for-field").hidden) return 0;
    if (!this.isOther) return Number(byId("change-for").value);
    const count = Number(withDecimalPoint(byId("change-count").value));
    const seconds = Math.round(count * Number(byId("change-unit").value));
    return seconds >= 1 && seconds <= FOR_MAX_S ? seconds : NaN;
  }
}
