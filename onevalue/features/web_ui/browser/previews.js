// Ask the node what a change of one key would do, and write the merge patch that it proposes.

import { element } from "./dom.js";
import { Refusal, fetchBody } from "./requests.js";
import { withLocalTimes } from "./words.js";

export const REFRESH_MS = 5000; // A duration counts from the write, so the times of a forecast move.

const JSON_BODY = { "Content-Type": "application/json" };
const ATTEMPTS_MAX = 8; // of a conditional write, while others write the same flag
const CHANGED = "someone else was writing at the same time. Check the change, and try again";

/**
 * Ask the node what a change would do. Throws like `fetchBody`.
 * @param {{path: string, action: string, text?: string, base?: string, user?: string, query?: string}} change
 *   The `query` has the write's `author` and duration, on which its forecast depends.
 */
export async function previewOf({ path, action, text, base, user, query }) {
  const body = JSON.stringify({ path, action, text, base, user });
  const route = query ? `v1/page/preview?${query}` : "v1/page/preview";
  return JSON.parse(await fetchBody(route, { method: "POST", headers: JSON_BODY, body }));
}

/** A paragraph for each flag whose users a change affects. */
export function effectLines({ effects = [] }) {
  return effects.map((text) => element("p", { class: "effect", text: withLocalTimes(text) }));
}

/** Whether two previews show the same. Their conditions are not shown, and notes and times change by themselves. */
export function isSamePreview(one, other) {
  const shown = (preview) => {
    const findings = preview?.findings?.filter(({ level }) => level !== "note");
    const conditions = { if_match: undefined, if_key: undefined, generation: undefined, until: undefined };
    const forecasts = preview?.forecasts?.flatMap(({ lost }) => lost.map(({ text }) => text));
    return JSON.stringify({ ...preview, findings, forecasts, notes: undefined, ...conditions });
  };
  return shown(one) === shown(other);
}

/**
 * Write a change that the user has reviewed, and return the new state. `parameters` are those of the write.
 * Most patches are unconditional. One that creates or converts a flag, or changes a rule, depends on what was read.
 * It is sent again only while its preview stays the same. A step that the `attempt` has made is not repeated.
 */
export async function writeReviewed(change, reviewed, parameters, attempt) {
  const about = { ...parameters, attempt };
  if (reviewed.ends !== undefined) {
    const body = JSON.stringify({ path: reviewed.path, timer: reviewed.ends });
    return send("v1/page/end", { method: "POST", headers: JSON_BODY, body }, about, { ends: reviewed.ends });
  }
  if (about.for && reviewed.temporary_patch !== undefined) return patch(reviewed.temporary_patch, about);
  if (reviewed.if_match === undefined) return patch(reviewed.patch, about);
  let preview = reviewed;
  for (let count = 1; ; count += 1) {
    try {
      return await (change.action === "extend" ? extend : writeConditionally)(preview, about);
    } catch (error) {
      if (error.status !== 412) throw error;
    }
    preview = await previewOf(change);
    if (count === ATTEMPTS_MAX || !isSamePreview(preview, reviewed)) throw new Refusal(412, "", { detail: CHANGED });
  }
}

/** The node adds the duration to the time that is left when the request arrives. */
function extend(preview, about) {
  const options = { method: "POST", headers: JSON_BODY, body: JSON.stringify({ path: preview.path }) };
  const effect = { patch: preview.patch, for: about.for, extends: true };
  return send("v1/page/end", options, { ...about, if_key: preview.if_key }, effect);
}

async function writeConditionally(preview, about) {
  const condition = { "If-Match": `"${preview.if_match}"` };
  const conditional = { ...about, if_key: preview.if_key, literal: "true" };
  if (!about.for || preview.steps === undefined) return patch(preview.patch, conditional, condition);
  // Only the change itself may expire, and the conversion must stay.
  const [conversion, change] = preview.steps;
  await patch(conversion, { ...conditional, for: "" }, condition);
  return patch(change, { ...about, if_key: preview.rules ?? "" });
}

function patch(body, about, condition = {}) {
  const options = { method: "PATCH", headers: { ...JSON_BODY, ...condition }, body };
  return send("v1/value", options, about, { patch: body, for: about.for || 0 });
}

function send(route, options, { attempt, ...about }, effect) {
  return attempt.send(`${route}?${queryOf(about)}`, options, effect);
}

/** A query without its empty parameters. A list repeats its name. */
export function queryOf(parameters) {
  const pairs = Object.entries(parameters).flatMap(([name, given]) => [given].flat().map((text) => [name, text]));
  return String(new URLSearchParams(pairs.filter(([, text]) => text !== "")));
}
