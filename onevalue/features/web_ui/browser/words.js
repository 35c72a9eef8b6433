// Format times, durations and sizes.

/** `count` with its noun, pluralized. */
export const counted = (count, one, many = `${one}s`) => `${count} ${count === 1 ? one : many}`;

/** A duration in seconds, with about two digits: 41 ms, 1.2 s, 3 min, 5 h, 2 days. */
export function duration(seconds) {
  if (seconds < 0.9995) return `${Math.max(1, Math.round(seconds * 1000))} ms`;
  if (seconds < 9.95) return `${seconds.toFixed(1)} s`;
  if (seconds < 99.5) return `${Math.round(seconds)} s`;
  if (seconds < 99.5 * 60) return `${Math.round(seconds / 60)} min`;
  if (seconds < 47.5 * 3600) return `${Math.round(seconds / 3600)} h`;
  return `${Math.round(seconds / 86400)} days`;
}

/** The time until an override expires: 90 s, 59 min, 20 h 20 min, 2 days. 20:20 would read as a time of day. */
export function countdown({ until, for_s: forS }, now) {
  const left = Math.max(0, Math.floor(Math.min(forS, until - Math.floor(now))));
  if (left >= 48 * 3600) return duration(left);
  const hours = Math.floor(left / 3600);
  const minutes = Math.floor(left / 60) % 60;
  if (hours > 0) return `${hours} h ${minutes} min`;
  return minutes >= 2 ? `${minutes} min` : `${left} s`;
}

/** The beginning of a long value. */
export const brief = (text, length = 80) => (text.length > length ? `${text.slice(0, length)}…` : text);

/** A name as it is written in a path: quoted if it is empty, or has a dot, a space or the like. */
export const quoted = (name) => (/^[^\s."=[\]]+$/.test(name) ? name : JSON.stringify(name));

/** The path of the key with these names, such as `.shop.nav`. */
export const pathOf = (names) => names.map((name) => `.${quoted(name)}`).join("");

export const capitalized = (text) => text.replace(/^./, (first) => first.toUpperCase());

/** A clause as a sentence; "" stays "". A leading path keeps its spelling. */
export function sentence(text) {
  const clause = /^\w+[.\w]*\.\w/.test(text) ? text : capitalized(text);
  return text === "" || text.endsWith(".") ? clause : `${clause}.`;
}

const UNITS = [
  ["second", 1, 60],
  ["minute", 60, 3600],
  ["hour", 3600, 86400],
  ["day", 86400, Infinity],
];

/** How long ago, in words that do not change each second: just now, 40 seconds ago, 3 minutes ago. */
export function ago(seconds) {
  if (seconds < 10) return "just now";
  const [unit, length] = UNITS.find(([, , below]) => seconds < below);
  const whole = Math.floor(seconds / length);
  return `${counted(unit === "second" ? whole - (whole % 10) : whole, unit)} ago`;
}

/** The time of day, preceded by the date unless it is today. */
export function clock(unixSeconds, nowSeconds) {
  const date = new Date(unixSeconds * 1000);
  const time = date.toLocaleTimeString("en-GB", { hour: "2-digit", minute: "2-digit" });
  if (date.toDateString() === new Date(nowSeconds * 1000).toDateString()) return time;
  return `${date.toLocaleDateString("en-GB", { day: "numeric", month: "short" })}, ${time}`;
}

const YEAR_NAMED_AFTER_S = 180 * 86400;

/** When something ends or is due, in local time: "today at 22:35", "Mon 4 Jan at 09:00". */
export function endTime(unixSeconds, nowSeconds) {
  const date = new Date(unixSeconds * 1000);
  const isToday = date.toDateString() === new Date(nowSeconds * 1000).toDateString();
  const year = Math.abs(unixSeconds - nowSeconds) > YEAR_NAMED_AFTER_S ? "numeric" : undefined;
  const day = date.toLocaleDateString("en-GB", { weekday: "short", day: "numeric", month: "short", year });
  return `${isToday ? "today" : day.replace(",", "")} at ${clock(unixSeconds, unixSeconds)}`;
}

const STEP_TIME = /\b(?:at|(for|of)) (\d{4}-\d\d-\d\d[T ][\d:.]+(?:Z|[+-]\d\d(?::?\d\d)?))/g;

/** Messages and refusals name a step by its key, which has its author's offset. */
export function withLocalTimes(text) {
  return text.replace(STEP_TIME, (whole, word, time) => {
    const at = Date.parse(time) / 1000;
    return Number.isNaN(at) ? whole : `${word ?? "for"} ${endTime(at, Date.now() / 1000)}`;
  });
}

// The node ends a message with "(for 1 h)", or with "(.shop.nav for 1 h)" if only the TTL has changed.
const TTL_MARK = /\((\.[^()]* )?for [\d.]+ (?:d|h|min|s)\)$/; // as in writing/validation/validator.py

/** A write's message. If it has a `ttl`, the node's mark "(for 2403 min)" becomes "(until Mon 4 Jan at 09:00)". */
export function withEndTime({ message = "", time, ttl }, now) {
  if (ttl === undefined) return withLocalTimes(message);
  const until = (_, key) => `(${key ?? ""}until ${endTime(time + ttl, now)})`;
  return message.replace(TTL_MARK, until).replace(/^\((until [^()]*)\)$/, "$1");
}

/** A write's message without that mark, for a key's row. Someone may have moved or removed the end since. */
export const reasonOf = ({ message = "" }) => withLocalTimes(message.replace(TTL_MARK, "").trimEnd());

const NAMED_MAX = 3; // hosts; more are only counted

/** Which hosts have the new value: web-1 and web-9 have the new value, 2 of 12 nodes. */
export function describeHosts(names, count) {
  const have = `${names.length === 1 ? "has" : "have"} the new value`;
  if (names.length > NAMED_MAX) return `${names.length} of ${counted(count, "node")} ${have}.`;
  const who = new Intl.ListFormat("en-GB").format([...names].sort());
  return `${who} ${have}, ${names.length} of ${counted(count, "node")}.`;
}

/** The same for a rollout's stage, which may also name replicas. */
export function describeStage({ on, replicas = 0 }, count) {
  const hosts = describeHosts(on, count);
  if (replicas === 0) return hosts;
  return `${hosts} The stage also names ${counted(replicas, "replica")}.`;
}

const CODED = /[\0-\x08\x0b-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]/g;

/** Escape control characters and bidirectional overrides in untrusted text. */
export const escaped = (text) =>
  text.replace(CODED, (char) => `\\u${char.charCodeAt(0).toString(16).padStart(4, "0")}`);

/** A size: 312 bytes, 4.2 KiB. */
export const size = (bytes) => (bytes < 1024 ? counted(bytes, "byte") : `${(bytes / 1024).toFixed(1)} KiB`);
