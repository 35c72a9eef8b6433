// The form for a flag's variants, their weights and their values. The node checks them, and says who a change moves.

import { button, byId, element, enable, refresh, setIfChanged } from "./dom.js";
import { BUILT_IN, attributeOptions } from "./suggestions.js";

const EMPTY = { name: "", weight: "1", share: "" };
const NO_OPTIONS = { by: "", type: "", values: [] };

export class SplitForm {
  /** `view` is the FlagView, which carries out changes. */
  constructor(view) {
    this.view = view;
    byId("split-add").addEventListener("click", () => this.add());
    byId("split-form").addEventListener("submit", (event) => {
      event.preventDefault();
      this.save();
    });
    for (const kind of ["input", "change"]) byId("split-fields").addEventListener(kind, () => this.edited());
    byId("split-by").addEventListener("focus", () => {
      const options = attributeOptions(view.board.suggestionsFor(view.data.path));
      refresh(byId("split-attributes"), options.filter(({ value }) => !BUILT_IN.has(value)));
    });
  }

  add() {
    const row = this.row(EMPTY);
    byId("split-rows").append(row);
    this.edited();
    row.querySelector("input").focus();
  }

  /** Follow the stored variants, unless the user has edited them. */
  render(audience, mayChange, isAnotherFlag) {
    const { split: variants = [], split_options: options = NO_OPTIONS } = audience;
    const stored = JSON.stringify([variants, options]);
    if (isAnotherFlag || (!this.isEdited && stored !== this.stored)) {
      const valueOf = (variant) => options.values.find(({ name }) => name === variant)?.text ?? "";
      byId("split-rows").replaceChildren(...variants.map((variant) => this.row(variant, valueOf(variant.name))));
      byId("split-by").value = options.by;
      byId("split-type").value = options.type;
      byId("split-off").value = valueOf("off");
      this.isEdited = false;
      this.seen = this.read();
    }
    this.stored = stored;
    this.audience = audience;
    this.mayChange = mayChange;
    byId("split-fields").disabled = !mayChange;
    setIfChanged(byId("split-add"), "disabled", mayChange ? undefined : "");
    enable(byId("split-go"), mayChange);
    byId("split-go").hidden = !this.isEdited;
  }

  row({ name, weight, share }, value = "") {
    const field = (label, attributes, kind = "short") =>
      element("label", { class: kind }, label, element("input", { autocapitalize: "off", ...attributes }));
    const remove = () => {
      row.remove();
      this.edited();
      byId("split-add").focus();
    };
    const row = element(
      "div",
      { class: "fields" },
      field("Variant", { name: "variant", value: name, required: true }),
      field("Weight", { name: "weight", value: weight, required: true, inputmode: "decimal" }),
      element("span", { class: "share muted", text: share }),
      button("Remove", remove, { "aria-label": `Remove the variant ${name}`.trim() }),
      field("Value", { name: "value", value }, "variant-value"),
    );
    return row;
  }

  edited() {
    this.isEdited = true;
    byId("split-go").hidden = false;
    for (const share of byId("split-rows").querySelectorAll(".share")) share.textContent = ""; // they are out of date
  }

  read() {
    const weights = [];
    const values = [{ name: "off", text: byId("split-off").value }];
    for (const row of byId("split-rows").children) {
      const [name, weight, value] = row.querySelectorAll("input");
      weights.push(`${name.value.trim()}=${weight.value.trim().replace(",", ".")}`);
      values.push({ name: name.value.trim(), text: value.value });
    }
    const options = { by: byId("split-by").value.trim(), type: byId("split-type").value, values };
    return { weights: weights.join(), options };
  }

  save() {
    const done = () => this.render(this.audience, this.mayChange, true);
    const text = JSON.stringify({ ...this.read(), seen: this.seen.weights, seen_options: this.seen.options });
    this.view.act(byId("split-go"), { action: "split", text, done });
  }
}
