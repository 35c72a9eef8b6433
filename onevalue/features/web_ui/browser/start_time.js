// The confirmation's choice between "Now" and "From" a date and time.

import { byId } from "./dom.js";
import { tomorrowMorning } from "./durations.js";

const OFFSET_LENGTH = "+01:00".length;

export class StartField {
  /**
   * @param {() => void} onChange
   * @param {() => number} now returns the node's time
   */
  constructor(onChange, now) {
    this.now = now;
    this.choice = /** @type {HTMLSelectElement} */ (byId("change-when"));
    this.date = /** @type {HTMLInputElement} */ (byId("change-from"));
    this.date.addEventListener("input", onChange);
    this.choice.addEventListener("change", () => {
      this.showDate();
      onChange();
    });
  }

  /**
   * @param {boolean} isOffered
   * @param {{time: string, at: number}} [moved] a step that gets another time
   */
  reset(isOffered, moved) {
    this.moved = moved;
    /** @type {HTMLElement} */ (byId("change-when-field")).hidden = !isOffered;
    this.choice.value = moved ? "from" : "now";
    this.date.value = moved
      ? withOffset(new Date(moved.at * 1000)).slice(0, -OFFSET_LENGTH)
      : tomorrowMorning(this.now());
    this.showDate();
  }

  showDate() {
    /** @type {HTMLElement} */ (byId("change-from-field")).hidden = !this.isLater;
  }

  get isLater() {
    return this.choice.value === "from";
  }

  /**
   * The change that schedules a percentage, or else the flag's end.
   * @param {string} path
   * @param {string} [percent]
   */
  scheduling(path, percent) {
    const date = new Date(this.date.value);
    if (Number.isNaN(date.getTime())) return { action: "schedule", missing: "Enter a date and time." };
    const form = { time: withOffset(date), percent, moves: this.moved?.time };
    return { action: "schedule", path, text: JSON.stringify(form) };
  }
}

/**
 * Spell a local time as in 2027-01-12T09:00+01:00. The offset is that of its own day, which may have summer time.
 * @param {Date} date
 */
export function withOffset(date) {
  const offsetMinutes = -date.getTimezoneOffset();
  const local = new Date(date.getTime() + offsetMinutes * 60_000).toISOString().replace(/(:00)?\.\d+Z$/, "");
  const offset = new Date(Math.abs(offsetMinutes) * 60_000).toISOString().slice(11, 16);
  return `${local}${offsetMinutes < 0 ? "-" : "+"}${offset}`;
}
