// A flag's own view: its rules, or the forms that edit its audience and evaluate it. The node supplies every fact.

import { previewOf } from "./change.js";
import { button, byId, element, enable, enabled, refresh, setIfChanged, setText } from "./dom.js";
import { indented, parsed } from "./json.js";
import { whyLocked } from "./session.js";
import { sentence } from "./words.js";

const TYPING_PAUSE_MS = 250;
const MEMBERS_SHOWN_MAX = 24; // of each list; typing a name finds the others

export class FlagView {
  /** `board` carries out changes. */
  constructor(board) {
    this.board = board;
    this.requestId = 0; // a counter, to ignore responses to earlier evaluations
    const submit = (id, action, text) =>
      byId(`${id}-form`).addEventListener("submit", (event) => {
        event.preventDefault();
        this.act(byId(`${id}-go`), action, text());
      });
    submit("percent", "percent", () => `${byId("percent").value.trim().replace(/\s*%$/, "")}%`);
    submit("member", "include", () => (this.adding = `${this.list}=${byId("member").value.trim()}`));
    for (const id of ["member", "member-list"]) byId(id).addEventListener("input", () => this.drawAudience());
    byId("trial").addEventListener("input", () => {
      this.requestId += 1;
      setText("trial-result", "");
      clearTimeout(this.typing);
      this.typing = setTimeout(() => this.evaluate(), TYPING_PAUSE_MS);
    });
  }

  /** The name of the list to add to. */
  get list() {
    return byId("member-list").value.trim();
  }

  act(control, action, text) {
    if (enabled(control)) this.board.change({ path: this.data.path, action, text });
    else this.board.refuse();
  }

  /** Show the flag of a row, or nothing if `data` is undefined or not a flag. */
  render(data, page) {
    const before = this.data;
    this.data = data;
    this.page = page;
    byId("flag").hidden = data?.state === undefined;
    byId("audience").hidden = byId("trial").hidden = data?.audience === undefined;
    if (byId("flag").hidden) return;
    setText("flag-state", sentence(data.state));
    setText("flag-problems", (data.problems ?? []).map(sentence).join(" "));
    setText("flag-rules", data.rules === undefined ? "" : indented(parsed(data.rules)));
    if (data.audience === undefined) return;
    const isAnother = data.path !== before?.path;
    if (isAnother) byId("member").value = "";
    if (isAnother || byId("percent").value === before.audience?.percent) byId("percent").value = data.audience.percent;
    this.drawAudience();
    if (isAnother) setText("trial-result", "");
    if (data !== before) this.evaluate(); // a segment may have changed, too
  }

  /** Whether the client may change a key inside the audience. */
  mayChange(...names) {
    return this.page.writable && whyLocked(this.page.access, [...this.data.names, "enabled_for", ...names]) === "";
  }

  drawAudience() {
    const { lists } = this.data.audience;
    if (lists.some(([list, members]) => members.some((name) => `${list}=${name}` === this.adding))) {
      byId("member").value = "";
      this.adding = undefined;
    }
    const typed = byId("member").value.trim();
    enable(byId("percent-go"), this.mayChange("percent"));
    setIfChanged(byId("percent"), "readonly", this.mayChange("percent") ? undefined : "");
    enable(byId("member-go"), this.mayChange(this.list, typed));
    const names = new Set(["users", "segments", ...lists.map(([list]) => list)]);
    refresh(
      byId("member-lists"),
      [...names].map((value) => element("option", { value })),
    );
    const hadFocus = byId("members").contains(document.activeElement);
    const lines = lists.flatMap(([list, members]) => this.line(list, members, typed));
    refresh(byId("members"), lines);
    if (hadFocus && !byId("members").contains(document.activeElement)) byId("flag-state").focus();
  }

  line(list, members, typed) {
    const found = members.length > MEMBERS_SHOWN_MAX ? members.filter((name) => name.includes(typed)) : members;
    const chips = found.slice(0, MEMBERS_SHOWN_MAX).map((name) => {
      const chip = button(name, () => this.act(chip, "exclude", `${list}=${name}`), {
        "aria-label": `Remove ${name} from ${list}`,
      });
      enable(chip, this.mayChange(list, name));
      return chip;
    });
    const more = members.length - chips.length;
    const rest = more > 0 ? [element("span", { class: "muted", text: `${more} more: type a name to find it` })] : [];
    return [element("h3", { text: list }), ...chips, ...rest];
  }

  async evaluate() {
    const requestId = ++this.requestId;
    const user = byId("trial-user").value.trim();
    const text = byId("trial-attributes").value.trim();
    if (user === "" && text === "") return setText("trial-result", "");
    const found = await previewOf({ path: this.data.path, action: "evaluate", user, text }).catch((error) => error);
    if (requestId !== this.requestId) return;
    setText("trial-result", found instanceof Error ? sentence(found.message) : `${found.value}: ${found.reason}`);
    setIfChanged(byId("trial-result"), "data-value", String(found.value));
  }
}
