// The current rollout: which hosts have the new value, what changes, and the rollback button.

import { byId, element, enable, say } from "./dom.js";
import { changes } from "./history.js";
import { parsed } from "./json.js";
import { lines, sayWho } from "./value.js";
import { haveIt } from "./words.js";

export class RolloutView {
  /** `rollBack()` is called when the user wants to roll back. */
  constructor(rollBack) {
    this.rendered = null;
    byId("roll-back").addEventListener("click", () => rollBack());
  }

  render(page) {
    const { state, hosts, writable } = page;
    const rollout = state?.rollout;
    byId("rollout").hidden = rollout === undefined || hosts === null;
    if (byId("rollout").hidden) return;
    say("rollout-where", `Rollout in progress: ${haveIt(rollout.on, hosts.expected)}`);
    if (rollout.started) sayWho("rollout-by", "Started", rollout.started, page.now());
    else sayWho("rollout-by", "This stage was started", state, page.now());
    enable(byId("roll-back"), writable);
    if (rollout === this.rendered) return;
    this.rendered = rollout;
    byId("rollout-changes").replaceChildren(...changes(rollout));
    byId("rollout-all").hidden = rollout.text === undefined;
    byId("rollout-value").replaceChildren(...(rollout.text === undefined ? [] : lines(parsed(rollout.text), "", 2)));
  }
}
