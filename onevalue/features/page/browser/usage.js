// The line of code with which a program reads the key that is shown.

import { copy } from "./clipboard.js";
import { byId, setText } from "./dom.js";

export class UsageView {
  constructor() {
    byId("usage-copy").addEventListener("click", () => copy(this.code, byId("usage-copy")));
  }

  /** `data` is the key's row; undefined if the page shows several keys. */
  render(data) {
    this.code = data === undefined ? "" : codeFor(data);
    byId("usage").hidden = this.code === "";
    setText("usage-code", this.code);
  }
}

function codeFor(data) {
  const { audience, control, names, near_miss: isNearMiss, text, variants } = data;
  if (control === "segment" || isNearMiss || text === undefined) return "";
  const name = JSON.stringify(names.join(".")); // that is also a string in Python
  if (variants !== undefined) {
    const isBoolean = variants.every((variant) => ["true", "false"].includes(variant.text));
    const method = isBoolean ? "get_boolean_value" : `get_${typeOf(variants[0].text)}_value`;
    return `openfeature_client.${method}(${name}, default, context)`;
  }
  const context = ["user=user_id", ...(data.arguments ?? [])].join(", ");
  if (data.exceptions !== undefined) return `flags.get(${name}, default, ${context})`;
  if (control !== "switch") return `flags.get(${name}, default)`;
  if (audience?.split !== undefined) return `flags.variant(${name}, ${context})`;
  return audience === undefined ? `flags.enabled(${name}, default=False)` : `flags.enabled(${name}, ${context})`;
}

/** OpenFeature's name for the type of some JSON. */
function typeOf(json) {
  if (json.startsWith('"')) return "string";
  if (/^[{[]/.test(json)) return "object";
  return /[.e]/.test(json) ? "float" : "integer";
}
