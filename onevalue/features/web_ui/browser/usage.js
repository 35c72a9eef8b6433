// The line of code with which a program reads the key that is shown, and whether browsers may.

import { copy } from "./clipboard.js";
import { byId, setText } from "./dom.js";
import { whyLocked } from "./session.js";

const IDENTIFIER = /^[A-Za-z_$][\w$]*$/;
const TYPES = { boolean: "Boolean", string: "String", object: "Object", float: "Number", integer: "Number" };
const LANGUAGES = { python: inPython, node: inNode, react: inReact };

export class UsageView {
  /** `board` carries out changes. */
  constructor(board) {
    this.board = board;
    byId("usage-copy").addEventListener("click", () => copy(this.code, byId("usage-copy")));
    byId("usage-language").addEventListener("change", () => this.render(this.data));
    byId("usage-public").addEventListener("click", (event) => {
      event.preventDefault(); // the box follows the document
      this.togglePublic();
    });
  }

  togglePublic() {
    const { is_public: isPublic, names, path } = this.data;
    if (whyLocked(this.board.page.access, names) !== "") return this.board.refuse();
    this.board.change({ path, action: isPublic ? "unpublish" : "publish" });
  }

  /** `data` is the key's row; undefined if the page shows several keys. */
  render(data) {
    this.data = data;
    byId("usage").hidden = data?.text === undefined || data.control === "segment" || data.near_miss === true;
    if (byId("usage").hidden) return;
    const language = byId("usage-language").value;
    this.code = LANGUAGES[language](data);
    setText("usage-code", this.code);
    setText("usage-hint", language === "react" ? hintForReact(data) : "");
    byId("usage-public").checked = data.is_public === true;
  }
}

function inPython(data) {
  const { audience, control, names, variants } = data;
  const name = JSON.stringify(names.join(".")); // that is also a string in Python
  if (variants !== undefined) {
    return `openfeature_client.get_${typeOf(variants[0].text)}_value(${name}, default, context)`;
  }
  const context = ["user=user_id", ...(data.arguments ?? [])].join(", ");
  if (data.exceptions !== undefined) return `flags.get(${name}, default, ${context})`;
  if (control !== "switch") return `flags.get(${name}, default)`;
  if (audience?.off_value !== undefined) return `flags.get(${variantName(names)}, default, ${context})`;
  if (audience?.split !== undefined) return `flags.variant(${name}, ${context})`;
  return audience === undefined ? `flags.enabled(${name}, default=False)` : `flags.enabled(${name}, ${context})`;
}

function inNode(data) {
  const [type, nameAndDefault] = callOf(data, data.names);
  return `await client.get${type}Value(${[nameAndDefault, contextOf(data)].filter(Boolean).join(", ")})`;
}

/** Browsers get an entry of `flags` only without that prefix. */
function inReact(data) {
  const { names } = data;
  const [type, nameAndDefault] = callOf(data, names[0] === "flags" && names.length > 1 ? names.slice(1) : names);
  return `use${type}FlagValue(${nameAndDefault})`;
}

function hintForReact(data) {
  const context = contextOf(data);
  const hints = [
    !data.is_public && "Until this key is public, the public port gives React the default.",
    context && `First call OpenFeature.setContext(${context}).`,
  ];
  return hints.filter(Boolean).join(" ");
}

/** The type in the name of a JavaScript SDK's function, and its first two arguments. */
function callOf({ audience, control, text, variants }, names) {
  if (audience?.off_value !== undefined) return [TYPES[typeOf(audience.off_value)], `${variantName(names)}, fallback`];
  if (audience?.split !== undefined) return ["String", `${variantName(names)}, "off"`];
  const type = typeOf(variants?.[0].text ?? (control === "switch" ? "true" : text));
  return [TYPES[type], `${JSON.stringify(names.join("."))}, ${type === "boolean" ? "false" : "fallback"}`];
}

const variantName = (names) => JSON.stringify(`${names.join(".")}.variant`);

/** The evaluation context in JavaScript; "" if the value is the same for everyone. */
function contextOf({ audience, exceptions, reads = [], variants }) {
  if (variants !== undefined) return "context";
  if (audience === undefined && exceptions === undefined) return "";
  const fields = [...new Set(reads.map((attribute) => attribute.split(".")[0]))].map((name) => {
    const quoted = JSON.stringify(name);
    return IDENTIFIER.test(name) ? `${name}: user.${name}` : `${quoted}: user[${quoted}]`;
  });
  return `{ ${["targetingKey: user.id", ...fields].join(", ")} }`;
}

/** OpenFeature's name for the type of some JSON. */
function typeOf(json) {
  if (json === "true" || json === "false") return "boolean";
  if (json.startsWith('"')) return "string";
  if (/^[{[]/.test(json)) return "object";
  return /[.e]/.test(json) ? "float" : "integer";
}
