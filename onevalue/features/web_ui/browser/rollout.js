// The current rollout: which hosts have the new value, what changes, and the rollback button.

import { byId, enable, setText } from "./dom.js";
import { changes } from "./history.js";
import { inView, route } from "./route.js";
import { showAttribution } from "./value.js";
import { describeStage } from "./words.js";

/** Whether a rollout may change the key that the URL names, if any. The node lists only its first differences. */
function concernsView({ differences, differences_count: count }) {
  if (route.key === "" || count > differences.length) return true;
  return differences.some(({ path }) => inView(path));
}

export class RolloutView {
  /** `rollBack()` is called when the user wants to roll back. */
  constructor(rollBack) {
    this.rendered = null;
    byId("roll-back").addEventListener("click", () => rollBack());
  }

  render(page) {
    const { state, hosts, writable } = page;
    const rollout = state?.rollout;
    byId("rollout").hidden = rollout === undefined || hosts === null || !concernsView(rollout);
    if (byId("rollout").hidden) return;
    setText("rollout-where", describeStage(rollout, hosts.expected));
    showAttribution("rollout-by", "Started", rollout.started, page.now());
    enable(byId("roll-back"), writable && page.access.write);
    if (rollout === this.rendered) return;
    this.rendered = rollout;
    byId("rollout-changes").replaceChildren(...changes(rollout));
  }
}
