// Adapt what users type to what the node accepts.

import { byId } from "./dom.js";

const MESSAGE_SIZE_MAX = 200; // the node's limits, in bytes
const AUTHOR_SIZE_MAX = 64;

const encoder = new TextEncoder();

/** The longest start of `text` that fits in `size` bytes of UTF-8. */
function fitted(text, size) {
  const { read } = encoder.encodeInto(text, new Uint8Array(Math.max(0, size)));
  return text.slice(0, read);
}

/** Join the lines with spaces, and truncate the result, as writing/credit.py does. Pasted text may have tabs. */
function oneLine(text, size) {
  const lines = text.split(/[\p{Cc}\p{Zl}\p{Zp}]/u).map((line) => line.trim());
  return fitted(lines.filter(Boolean).join(" "), size);
}

export const fittedAuthor = (text) => oneLine(text, AUTHOR_SIZE_MAX);
export const fittedMessage = (text) => oneLine(text, MESSAGE_SIZE_MAX);

/** Keep a dialog's reason and author within the node's limits. */
export function limitAttribution(reasonId, authorId) {
  limitSize(byId(reasonId), MESSAGE_SIZE_MAX);
  limitSize(byId(authorId), AUTHOR_SIZE_MAX);
}

/** Like `maxlength`, but in bytes: drop the part of the newest input that does not fit. */
function limitSize(input, size) {
  const trim = ({ isComposing }) => {
    if (isComposing) return;
    const caret = input.selectionEnd;
    const room = size - encoder.encode(input.value.slice(caret)).length;
    const kept = fitted(input.value.slice(0, caret), room);
    if (kept.length < caret) input.setRangeText("", kept.length, caret, "end");
  };
  input.addEventListener("input", trim);
  input.addEventListener("compositionend", trim);
}

/** Turn 0,5 into 0.5, since many phones offer only a comma. 1,000 is ambiguous, so it stays invalid. */
export function withDecimalPoint(typed) {
  const text = typed.normalize("NFKC").trim(); // Japanese keyboards type full-width digits
  return /^[1-9]\d{0,2},\d{3}(?!\d)/.test(text) ? text : text.replace(/^(\d*),(?=\d)/, "$1.");
}

/** What was typed into a field for a percentage, with one percent sign. */
export const percentage = (typed) => `${withDecimalPoint(typed).replace(/\s*%$/, "")}%`;

/** A typed name, with underscores for its spaces. */
export const asKeyName = (typed) => typed.trim().replace(/\s+/g, "_");
