// DOM helpers that never turn text into markup, because names, tags and values are untrusted.

import { titleOf } from "./generated_names.js";
import { linkTo } from "./route.js";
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
  node.append(...children.map((child) => (typeof child === "string" ? escaped(child) : child)));
  return node;
}

/** A button that calls `press`. */
export function button(text, press, attributes = {}) {
  const node = element("button", { type: "button", text, ...attributes });
  node.addEventListener("click", press);
  return node;
}

/** A link to a key's own view. The whole value, and a subject such as a token, have none. */
export function keyLink(path) {
  if (path === "." || !path.startsWith(".")) return element("b", { text: path === "." ? "The document" : path });
  return element("a", { class: "path", href: linkTo({ key: path }), "data-key": path, text: titleOf(path) });
}

/** Update the links that were drawn before the titles of their keys arrived or changed. */
export function retitleKeyLinks() {
  for (const link of document.querySelectorAll("a[data-key]")) setIfChanged(link, "text", titleOf(link.dataset.key));
}

/** Set an attribute, or with "text" the text, unless it has that value already. `undefined` removes an attribute. */
export function setIfChanged(node, name, value) {
  if (name === "text") {
    if (node.textContent !== escaped(value)) node.textContent = escaped(value);
  } else if (value === undefined) node.removeAttribute(name);
  else if (node.getAttribute(name) !== escaped(value)) node.setAttribute(name, escaped(value));
}

/** Set an element's text, and hide it if empty. Unchanged text is left alone, so it is not announced twice. */
export function setText(id, words) {
  const node = byId(id);
  const text = escaped(words);
  if (node.textContent !== text) node.textContent = text;
  node.hidden = text === "";
}

/** Enable or disable a button. `disabled` would lose the keyboard focus, so handlers check `enabled` instead. */
export function enable(node, usable) {
  setIfChanged(node, "aria-disabled", usable ? undefined : "true");
}

/** Disable a button for a reason, which lock_note.js shows when it is pressed. "" enables it. */
export function lock(node, why) {
  enable(node, why === "");
  setIfChanged(node, "title", why || undefined);
}

/** Whether a button is enabled. */
export const enabled = (node) => node.getAttribute("aria-disabled") !== "true";

/** Give a parent exactly these children, moving as few as possible: a moved element loses the focus. */
export function arrange(parent, children) {
  const wanted = new Set(children);
  for (const child of [...parent.children]) if (!wanted.has(child)) child.remove();
  let next = parent.firstElementChild;
  for (const child of children) {
    if (child === next) next = next.nextElementSibling;
    else parent.insertBefore(child, next);
  }
}

/** Show new children, but keep the old ones that look the same, and so the focus. Their handlers must match too. */
export function refresh(parent, children) {
  const old = [...parent.children];
  const reused = (child) => {
    const at = old.findIndex((node) => node.isEqualNode(child));
    return at < 0 ? child : old.splice(at, 1)[0];
  };
  arrange(parent, children.map(reused));
}
