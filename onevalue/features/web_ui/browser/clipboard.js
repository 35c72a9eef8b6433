// Copy text for the user.

import { element } from "./dom.js";

const CONFIRMATION_MS = 1500;

/** Copy a text, and confirm that on the button that was pressed. */
export async function copy(text, button) {
  if (navigator.clipboard) await navigator.clipboard.writeText(text);
  else copyBySelection(text, button); // over plain HTTP browsers have no clipboard for scripts
  button.dataset.label ??= button.textContent;
  button.textContent = "Copied";
  setTimeout(() => (button.textContent = button.dataset.label), CONFIRMATION_MS);
}

function copyBySelection(text, button) {
  const area = element("textarea", { class: "unseen" });
  area.value = text;
  document.body.append(area);
  area.select();
  const isCopied = document.execCommand("copy");
  area.remove();
  button.focus();
  if (!isCopied) throw new Error("the browser has denied the clipboard");
}
