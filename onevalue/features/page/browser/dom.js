// DOM helpers that never turn text into markup, because names, tags and values are untrusted.

import { escaped } from "./words.js";

/** The element with this id. */
export const byId = (id) => document.getElementById(id);

/** A new element; `attributes` with "text" for its text, and children, which are elements or strings. */
export function element(tag, attributes = {}, ...children) {
  const node = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (name === "text") node.textContent = escaped(String(value));
    else if (value !== null && value !== undefined && value !== false)
      node.setAttribute(name, value === true ? "" : value);
  }
  node.append(...children.map((each) => (typeof each === "string" ? escaped(each) : each)));
  return node;
}

/** A button that calls `press`. */
export function button(text, press, attributes = {}) {
  const node = element("button", { type: "button", text, ...attributes });
  node.addEventListener("click", press);
  return node;
}

/** Set an element's text, and hide it if empty. Unchanged text is left alone, so it is not announced twice. */
export function say(id, words) {
  const [node, text] = [byId(id), escaped(words)];
  if (node.textContent !== text) node.textContent = text;
  node.hidden = text === "";
}

/** Enable or disable a button. `disabled` would lose the keyboard focus, so handlers check `enabled` instead. */
export function enable(node, usable) {
  if (usable) node.removeAttribute("aria-disabled");
  else node.setAttribute("aria-disabled", "true");
}

/** Whether a button is enabled. */
export const enabled = (node) => node.getAttribute("aria-disabled") !== "true";
