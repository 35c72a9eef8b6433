// The form for a flag's variants and their weights. The node checks them, and says how many users a change moves.

import { button, byId, element, enable, setIfChanged } from "./dom.js";

const EMPTY = { name: "", weight: "1", share: "" };

export class SplitForm {
  /** `view` is the FlagView, which carries out changes. */
  constructor(view) {
    this.view = view;
    const hint = element("span", { text: "Divide the flag's users for an A/B test." });
    const save = element("button", { id: "split-go", type: "submit", text: "Save" });
    byId("split-form").append(
      element("h3", {}, "Variants ", hint),
      element("fieldset", { id: "split-rows", "aria-label": "Variants" }),
      element("div", { class: "fields" }, button("Add variant", this.add.bind(this), { id: "split-add" }), save),
    );
    byId("split-form").addEventListener("submit", (event) => {
      event.preventDefault();
      this.save();
    });
    byId("split-rows").addEventListener("input", () => this.edited());
  }

  add() {
    const row = this.row(EMPTY);
    byId("split-rows").append(row);
    this.edited();
    row.querySelector("input").focus();
  }

  /** Follow the stored variants, unless the user has edited them. */
  render(variants, mayChange, isAnotherFlag) {
    const stored = JSON.stringify(variants);
    if (isAnotherFlag || (!this.isEdited && stored !== this.stored)) {
      byId("split-rows").replaceChildren(...variants.map((variant) => this.row(variant)));
      this.isEdited = false;
      this.seen = variants.map(({ name, weight }) => `${name}=${weight}`).join();
    }
    this.stored = stored;
    this.variants = variants;
    this.mayChange = mayChange;
    byId("split-rows").disabled = !mayChange;
    setIfChanged(byId("split-add"), "disabled", mayChange ? undefined : "");
    enable(byId("split-go"), mayChange);
    byId("split-go").hidden = !this.isEdited;
  }

  row({ name, weight, share }) {
    const field = (label, attributes) =>
      element("label", { class: "short" }, label, element("input", { required: true, ...attributes }));
    const remove = () => {
      row.remove();
      this.edited();
      byId("split-add").focus();
    };
    const row = element(
      "div",
      { class: "fields" },
      field("Variant", { name: "variant", value: name, autocapitalize: "off" }),
      field("Weight", { name: "weight", value: weight, inputmode: "decimal" }),
      element("span", { class: "share muted", text: share }),
      button("Remove", remove, { "aria-label": `Remove the variant ${name}`.trim() }),
    );
    return row;
  }

  edited() {
    this.isEdited = true;
    byId("split-go").hidden = false;
    for (const share of byId("split-rows").querySelectorAll(".share")) share.textContent = ""; // they are out of date
  }

  save() {
    const entries = [...byId("split-rows").children].map((row) => {
      const [name, weight] = row.querySelectorAll("input");
      return `${name.value.trim()}=${weight.value.trim().replace(",", ".")}`;
    });
    const done = () => this.render(this.variants, this.mayChange, true);
    const text = JSON.stringify({ weights: entries.join(), seen: this.seen });
    this.view.act(byId("split-go"), { action: "split", text, done });
  }
}
