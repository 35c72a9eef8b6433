// The host list: unhealthy hosts first, each linking to its own page. In a large fleet, healthy hosts are dots.

import { button, byId, element, refresh, setText } from "./dom.js";
import { linkTo } from "./node_links.js";
import { renderPrograms } from "./programs.js";
import { fetchBody } from "./requests.js";
import { clock, duration } from "./words.js";

const ROWS_MAX = 16;
const IN_SYNC = "has it"; // the name of this condition in the API
// These are listed first. Other hosts keep their position while a change replicates.
const URGENT = ["down", "absent", "failed", "suspect", "leaving"];
const OTHERS = URGENT.length + 1;
const WORDS = {
  [IN_SYNC]: "in sync",
  absent: "missing",
  suspect: "not responding",
  behind: "behind",
  unknown: "unknown",
  other: "Serf agent",
};
const SLOW_S = 0.0005; // shorter round trips are not shown
const byName = new Intl.Collator("en", { numeric: true }).compare; // n2 before n10

/**
 * Whether the `hosts` event is about a state that includes a write. A load balancer may have sent the write to another
 * node. Then a higher generation proves nothing, because other writes raise it during a partition too.
 */
export function includesWrite({ hosts, state }, written) {
  if (hosts.generation < written.generation) return false;
  if (hosts.name === written.node) return true;
  if (hosts.generation === written.generation && state.tag === written.tag) return true;
  return hosts.members.some(({ name, condition }) => name === written.node && condition === IN_SYNC);
}

export class HostsView {
  constructor() {
    this.all = false;
    this.conditions = new Map(); // by name, as shown last
    this.forgetting = byId("forgetting");
    byId("hosts-all").addEventListener("click", () => {
      this.all = !this.all;
      this.rendered = null;
      this.render(this.page);
    });
    byId("forgetting-cancel").addEventListener("click", () => this.forgetting.close());
    byId("forgetting-form").addEventListener("submit", (event) => {
      event.preventDefault();
      this.forget(this.name);
    });
  }

  render(page) {
    this.page = page;
    if (page.hosts === null) return;
    setText("hosts-lag", page.hosts.generation < page.state?.generation ? "before the latest write" : "");
    if (page.hosts === this.rendered) return;
    this.rendered = page.hosts;
    const { members, name, count, programs } = this.rendered;
    renderPrograms(programs, members, this.rendered.faulty_programs, this.rendered.ended_programs);
    const rank = (host) => {
      const urgency = URGENT.indexOf(markOf(host));
      if (urgency >= 0) return urgency;
      return host.name === name ? URGENT.length : OTHERS;
    };
    const sorted = [...members].sort((a, b) => rank(a) - rank(b) || byName(a.name, b.name));
    const few = this.all || sorted.length <= ROWS_MAX;
    const firstOther = sorted.findIndex((host) => rank(host) === OTHERS);
    const rows = few ? sorted : sorted.slice(0, Math.min(ROWS_MAX, firstOther));
    const items = rows.map((host) => this.row(host));
    refresh(byId("hosts"), items);
    const dots = sorted.slice(rows.length).map((host) => element("li", {}, this.dot(host)));
    refresh(byId("dots"), dots);
    byId("dots").hidden = few;
    const toggle = this.all ? "Show fewer" : `List all ${count}`;
    setText("hosts-all", count <= ROWS_MAX ? "" : toggle);
    this.conditions = new Map(members.map((host) => [host.name, host.condition]));
    this.next(members, name);
  }

  /** A host's status icon. It pulses when the host receives the value. */
  mark(host) {
    const { name, condition } = host;
    const before = this.conditions.get(name);
    const arrived = condition === IN_SYNC && before !== undefined && before !== condition;
    return element("i", { class: `mark ${markOf(host)}${arrived ? " arrived" : ""}` });
  }

  hrefOf(host) {
    return host.http && `${linkTo(host, this.rendered) ?? host.http}/`;
  }

  dot(host) {
    const title = `${host.name}: ${statusOf(host, this.page.now())}`;
    const link = element(host.http ? "a" : "span", { title, href: this.hrefOf(host) }, this.mark(host));
    link.append(element("span", { class: "unseen", text: title }));
    return link;
  }

  row(host) {
    const here = host.name === this.rendered.name;
    const down = host.condition === "down";
    const href = !here && !down ? this.hrefOf(host) : null;
    const name = element(href ? "a" : "b", { href, text: host.name });
    const tags = Object.entries(host.tags).map(([key, text]) => `${key}=${text}`);
    const version = host.version ? [`runs ${host.version}`] : []; // only where it differs from that of this node
    const about = [host.address, ...tags, ...version, ...(here ? ["this\u00a0node"] : [])].join(" · ");
    const cell = element("div", {}, name, element("span", { class: "muted small", text: ` ${about}` }));
    const { access, writable } = this.page;
    const isAdministrator = access.write && access.scope === undefined;
    if (down && writable && isAdministrator) {
      const attributes = { class: "link small", "aria-label": `Remove ${host.name}` };
      cell.append(button("Remove", () => this.open(host.name), attributes));
    }
    const row = element("li", { class: markOf(host) }, this.mark(host), cell);
    row.append(element("span", { class: "condition small", text: statusOf(host, this.page.now()) }));
    for (const text of [host.failed, host.trouble])
      if (text) row.append(element("p", { class: "fault small", text }));
    return row;
  }

  /** On a single node, show how to add a second one. */
  next(members, name) {
    const alone = members.length === 1 && members[0].name === name && members[0].condition === IN_SYNC;
    byId("next-host").hidden = !alone || this.page.servesFile;
    if (!alone) return;
    const { address } = members[0];
    const local = address.startsWith("127.") || address.startsWith("[::1]") || address === "::1";
    const start = "Other hosts cannot reach this node yet. Restart it with its address:";
    setText("next-host-how", local ? start : "On the next host:");
    setText("next-host-command", local ? "onevalue run --advertise ADDRESS" : `onevalue run --join ${address}`);
  }

  open(name) {
    this.name = name;
    setText("forgetting-heading", `Remove ${name}?`);
    setText("forgetting-problem", "");
    this.forgetting.showModal();
  }

  async forget(name) {
    setText("forgetting-problem", "");
    const body = JSON.stringify({ name, prune: true });
    try {
      await fetchBody("v1/force-leave", { method: "POST", headers: { "Content-Type": "application/json" }, body });
      if (name === this.name) this.forgetting.close();
    } catch (error) {
      if (name === this.name) setText("forgetting-problem", `The node was not removed: ${error.message}.`);
    }
  }
}

/** A host's CSS class: "failed" if it has a problem and no more urgent condition. */
function markOf({ condition, failed, trouble }) {
  const hasProblem = (failed ?? trouble) !== undefined;
  if (hasProblem && !URGENT.includes(condition)) return "failed";
  return condition.replace(" ", "-");
}

function statusOf(host, now) {
  const { condition, since, rtt_s: rtt } = host;
  if (markOf(host) === "failed") return host.trouble ? "unhealthy" : "program failed";
  if (condition === "down") return since === null ? "down" : `down since ${clock(since, now)}`;
  let word = WORDS[condition] ?? condition;
  if (condition !== IN_SYNC) return word;
  if (host.in_stage !== undefined) word = host.in_stage ? "new value" : "old value";
  return rtt !== null && rtt > SLOW_S ? `${word} · ${duration(rtt)}` : word;
}
