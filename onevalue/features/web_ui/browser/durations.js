// The confirmation's duration: a common one from a list, any other that a node accepts, or the time until a date.

import { byId, setText } from "./dom.js";
import { withDecimalPoint } from "./fields.js";

const FOR_MAX_S = 31 * 86400; // the longest duration that a node accepts
const CLOCK_ERROR_S = 1; // the page knows the node's time only roughly, and 09:00 must not become 08:59
const MORNING_HOUR = 9;

export class DurationField {
  /** `onChange()` is called when the user has changed the duration. `now()` returns the node's time. */
  constructor(onChange, now) {
    this.now = now;
    for (const id of ["change-count", "change-unit", "change-date"]) byId(id).addEventListener("input", onChange);
    byId("change-for").addEventListener("change", () => {
      this.show(true);
      onChange();
    });
  }

  /** Start with a duration from the list, or with 0 for none. With `isRequired`, the change cannot be permanent. */
  reset({ isOffered, isRequired, label, initialS }) {
    this.isOffered = isOffered;
    byId("change-forever").hidden = byId("change-forever").disabled = isRequired;
    setText("change-for-label", label);
    byId("change-for").value = initialS || "";
    byId("change-count").value = "";
    byId("change-date").value = tomorrowMorning(this.now());
    this.show(true);
  }

  /** Show or hide the fields. While they are hidden, the change is permanent. */
  show(isWanted) {
    const isShown = isWanted && this.isOffered;
    byId("change-for-field").hidden = !isShown;
    byId("change-other").hidden = !(isShown && this.isOther);
    byId("change-date-field").hidden = !(isShown && this.isDate);
  }

  get isDate() {
    return byId("change-for").value === "date";
  }

  /** What to do if `seconds` is NaN. */
  get remedy() {
    return this.isDate ? "Enter a date and time in the next 31 days." : "Enter a duration from 1 second to 31 days.";
  }

  get isOther() {
    return byId("change-for").value === "other";
  }

  /** The duration; 0 if the change is permanent, and NaN if the input is invalid. */
  get seconds() {
    if (byId("change-for-field").hidden) return 0;
    if (this.isDate) return valid(Math.ceil(new Date(byId("change-date").value) / 1000 - this.now()) + CLOCK_ERROR_S);
    if (!this.isOther) return Number(byId("change-for").value);
    const count = Number(withDecimalPoint(byId("change-count").value));
    return valid(Math.round(count * Number(byId("change-unit").value)));
  }
}

const valid = (seconds) => (seconds >= 1 && seconds <= FOR_MAX_S ? seconds : NaN);

/** The value of a `datetime-local` field, which has no time zone. */
export function tomorrowMorning(now) {
  const today = new Date(now * 1000);
  const tomorrow = Date.UTC(today.getFullYear(), today.getMonth(), today.getDate() + 1, MORNING_HOUR);
  return new Date(tomorrow).toISOString().slice(0, "2000-01-01T00:00".length);
}
