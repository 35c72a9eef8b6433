// The tabs, the search field, the buttons beside it, and the path to the key that the URL names.

import { byId, element, enable, setIfChanged, setText } from "./dom.js";
import { adjust, linkTo, route } from "./route.js";
import { READ_ONLY } from "./session.js";
import { forDevice } from "./storage.js";

const DETAILS = "onevalue.details"; // whether the user has pressed More
const NAME = /\.(?:"(?:[^"\\]|\\.)*"|[^.]+)/g;

export class Toolbar {
  /** `edit()` opens the editor for the whole document. */
  constructor(edit, redraw) {
    byId("edit").addEventListener("click", edit);
    byId("tools-toggle").addEventListener("click", () => {
      forDevice.set(DETAILS, forDevice.get(DETAILS) === "" ? "shown" : "");
      redraw();
    });
    byId("search").addEventListener("input", ({ target }) => adjust({ q: target.value, key: "" }));
  }

  render({ access, live, state, view, writable, servesFile }) {
    const hasKeys = state?.has_keys ?? false;
    const isExpanded = forDevice.get(DETAILS) !== "";
    setIfChanged(byId("tools-toggle"), "aria-expanded", String(isExpanded));
    document.body.classList.toggle("calm", !isExpanded && view !== "json");
    const key = view === "keys" ? route.key : "";
    for (const tab of byId("tabs").children) {
      setIfChanged(tab, "aria-current", tab.dataset.view === view ? "page" : undefined);
    }
    setIfChanged(byId("tabs").children[1], "href", linkTo({ view: "history", q: route.q }));
    byId("tabs").firstElementChild.hidden = !hasKeys;
    byId("toolbar").hidden = key !== "";
    byId("search").hidden = view === "history" || (!hasKeys && (state?.size ?? 0) < 100);
    if (byId("search") !== document.activeElement) byId("search").value = route.q;
    byId("tools-toggle").hidden = view === "json";
    for (const id of ["add-flag", "paste-flag", "add-segment", "add"]) {
      byId(id).hidden = view !== "keys";
      enable(byId(id), writable && access.write);
    }
    // The first flag replaces the initial value.
    if (state?.generation === 0) byId("add-flag").hidden = byId("paste-flag").hidden = false;
    enable(byId("edit"), writable && (access.write || !access.signed_in));
    const whyNot = servesFile ? `${READ_ONLY}.` : "This node is not accepting writes right now.";
    setText("why-not", writable || !live ? "" : whyNot);
    byId("crumbs").hidden = key === "";
    if (key !== this.key) {
      this.key = key;
      byId("crumbs").replaceChildren(...crumbs(key));
    }
  }
}

/** A link to the whole list, and one to each parent of a key. */
function crumbs(path) {
  const names = path.match(NAME) ?? [];
  const links = names.map((name, at) => {
    const href = linkTo({ key: names.slice(0, at + 1).join("") });
    return element("a", { href, text: name.slice(1), "aria-current": at === names.length - 1 && "page" });
  });
  return [element("a", { href: "?", text: "All flags" }), ...links.flatMap((link) => [" / ", link])];
}
