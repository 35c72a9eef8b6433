// Writes in the words of people who use flags: "25% → 50%", "added the user acme for 14 days". The node words them.

import { element, keyLink } from "./dom.js";
import { previewOf } from "./previews.js";
import { capitalized, endTime } from "./words.js";

/** The story of a write that has no words: all its changes are shown as JSON. */
export const untold = (changes) => ({ lines: [], others: [...changes.keys()] });

/**
 * Return a story for each write, which is a list of {key, old, new, event, ttl, message}. A story has `lines` about
 * flags, and the positions of the `others`. If the request fails, the history is still shown.
 */
export async function storiesOf(writes) {
  if (writes.flat().length === 0) return writes.map(untold);
  try {
    return (await previewOf({ path: ".", action: "narrate", text: JSON.stringify(writes) })).writes;
  } catch {
    return writes.map(untold);
  }
}

/** One line of a story. In a flag's own view, it does not repeat the flag's name. */
export function storyLine({ path, text: words, due }, isNamed = true) {
  const text = due === undefined ? words : `${words} ${endTime(due, Date.now() / 1000)}`;
  if (isNamed) return element("p", { class: "story" }, keyLink(path), `: ${text}`);
  const startsWithName = /^[^,]*?'s trial/.test(text);
  return element("p", { class: "story", text: startsWithName ? text : capitalized(text) });
}
