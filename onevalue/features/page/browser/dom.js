// Elements, made and changed without ever turning text into markup: names, tags and values come from strangers.

import { harmless } from "./words.js";

/** The element with this id. */
export const byId = (id) => document.getElementById(id);

/** A new element; `attributes` with "text" for its text, and children, elements or texts. */
export function element(tag, attributes = {}, ...children) {
  const node = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (name === "text") node.textContent = harmless(String(value));
    else if (value !== null && value !== undefined && value !== false)
      node.setAttribute(name, value === true ? "" : value);
  }
  node.append(...children.map((each) => (typeof each === "string" ? harmless(each) : each)));
  return node;
}

/** A button that calls `press`. */
export function button(text, press, attributes = {}) {
  const node = element("button", { type: "button", text, ...attributes });
  node.addEventListener("click", press);
  return node;
}

/** The element has this text; without one it is not there. Equal text is not touched, so that nobody hears it twice. */
export function say(id, words) {
  const [node, text] = [byId(id), harmless(words)];
  if (node.textContent !== text) node.textContent = text;
  node.hidden = text === "";
}

/** The button can be used, or not. `disabled` would take the keyboard's focus away, so whoever hears it looks. */
export function enable(node, usable) {
  if (usable) node.removeAttribute("aria-disabled");
  else node.setAttribute("aria-disabled", "true");
}

/** It can be used. */
export const enabled = (node) => node.getAttribute("aria-disabled") !== "true";
