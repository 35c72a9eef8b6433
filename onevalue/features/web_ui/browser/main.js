// The page's entry point: one event stream, the latest event of each kind, and views that render once per frame.

import { AuditView, newestChangeOf } from "./audit.js";
import { Board } from "./board.js";
import { Change } from "./change.js";
import { ConflictsView } from "./conflicts.js";
import { byId, element, refresh, setText } from "./dom.js";
import { HistoryView } from "./history.js";
import { HostsView } from "./hosts.js";
import { LockNote } from "./lock_note.js";
import { isBehindProxy, linkTo } from "./node_links.js";
import { token } from "./requests.js";
import { RolloutView } from "./rollout.js";
import { followRoute, restorePlace, route } from "./route.js";
import { Session, whyNoUndo } from "./session.js";
import { StaleView } from "./stale.js";
import { QUIET_MS, Stream } from "./stream.js";
import { TemporaryView } from "./temporary.js";
import { Toolbar } from "./toolbar.js";
import { ValueView } from "./value.js";
import { renderWarnings } from "./warnings.js";
import { counted, describeStage, duration, escaped } from "./words.js";
import { Edit, Restoration } from "./edit_proposal.js";
import { Rollback, Undo } from "./undo_proposal.js";
import { Writing } from "./writing.js";

const TRANSIENT_MS = 1500; // shorter states are neither shown as waiting nor announced
const TITLE_VALUE_MAX = 24;
const HOSTS_OFFERED_MAX = 3;

/** What the page knows: the newest of each kind of event, and the connection. */
const page = {
  state: null,
  hosts: null,
  history: null,
  connection: "connecting", // then "live", "lost" or "denied"
  detail: "", // why, if it is lost or denied
  clockOff: 0, // seconds by which the node's clock is ahead of this computer's
  access: { write: true, author: "" }, // what the token allows
  hasAccess: false, // whether `access` is that of the current connection
  isDenied: false, // whether the node has refused the token, and has sent nothing since

  /** "keys", "json" or "history". A value that is not an object has no keys. */
  get view() {
    if (route.view === "history" || route.view === "json") return route.view;
    return this.state?.has_keys === false ? "json" : "keys";
  },
  get live() {
    return this.connection === "live" && this.hosts !== null;
  },
  /** Seconds since 1970 by the node's clock. */
  now() {
    return Date.now() / 1000 + this.clockOff;
  },
  /** The node accepts writes, as far as the page knows. */
  get writable() {
    return this.live && this.hosts.not_ready === null && !this.servesFile;
  },
  /** The node was started with `--from`. Its cluster has the name in onevalue/common/protocol/file_cluster.py. */
  get servesFile() {
    return this.hosts?.cluster === "local/file";
  },
};

const stream = new Stream("v1/live", token, {
  opened(response) {
    page.clockOff = new Date(response.headers.get("Date")) / 1000 + 0.5 - Date.now() / 1000; // Date has whole seconds
  },
  event(name, object) {
    page[name] = object;
    page.hasAccess ||= name === "access";
    page.isDenied = false;
    draw();
  },
  state(word, detail = "") {
    const stillLost = word === "connecting" && page.connection === "lost";
    page.connection = stillLost ? "lost" : word;
    page.isDenied ||= word === "denied";
    if (word === "connecting") page.hasAccess = false;
    else page.detail = detail;
    draw();
  },
});
const session = new Session(() => stream.retryNow());
const writing = new Writing(page);

/** Wrap an action that writes, so that it asks for a token first if the client has none. */
const ifWritable =
  (action) =>
  (...details) => {
    if (page.access.write) return page.writable && action(...details);
    return page.access.signed_in || session.open();
  };
const edit = ifWritable(() => writing.open(Edit).start());
const undo = ifWritable((state) => writing.open(Undo).startOwn(state));
const undoListed = ifWritable((listed, lines) => {
  if (whyNoUndo(page.access, listed.paths) === "") writing.open(Undo).start(listed, lines);
});
const undoNewest = ifWritable(() => {
  const proposal = writing.open(Undo);
  proposal.mayRevive = (path) => path === route.key;
  if (route.key === "") return proposal.start();
  return proposal.startOnceFound(newestChangeOf(route.key, page.state.rollout !== undefined));
});
const onWritten = (path, written) => board.onWritten(path, written);
const change = new Change(page, onWritten);
let carriedReason = new URLSearchParams(location.hash.slice(1)).get("reason") ?? ""; // from another node's page
const changeKey = ifWritable((request) => {
  change.open(request);
  byId("change-reason").value = carriedReason;
  carriedReason = "";
});
const switchTo = (request) => change.show(request);
const board = new Board(page, { change: changeKey, switchTo, undo, signIn: () => session.open(), redraw: draw });
const views = [
  { render: frame },
  { render: renderWarnings },
  session,
  new Toolbar(edit, draw),
  new TemporaryView(changeKey, board),
  new ConflictsView(ifWritable((conflict, who) => writing.open(Restoration).start(conflict, who))),
  new StaleView(),
  new RolloutView(ifWritable(() => writing.open(Rollback).refresh())),
  board,
  new ValueView(),
  new AuditView(undoListed, draw, board),
  new HostsView(),
  new HistoryView(undoListed, draw),
  writing,
  change,
  new LockNote(page, () => session.open(), () => failoverAdvice(page.hosts)),
];

let drawing = null;

function draw() {
  if (document.hidden)
    drawAll(); // a hidden tab gets no frames, but its title must update
  else drawing ??= requestAnimationFrame(drawAll);
}

function drawAll() {
  drawing = null;
  for (const view of views) view.render(page);
}

// The frame: the cluster's name and health, and whether the page is up to date -------------------------------------

let loaded = null; // the version that these files came with
let waitsSince = null; // when the node began to wait for something that is usually transient

function frame() {
  const { connection, hosts, state } = page;
  document.body.dataset.connection = connection;
  byId("all").hidden = state === null || hosts === null || page.isDenied;
  const isSilent = connection === "live" && hosts !== null && Date.now() - stream.freshAt > QUIET_MS;
  const words = { live: isSilent ? "not responding" : "live", lost: "disconnected", denied: "no token" };
  setText("connection", words[connection] ?? connection);
  document.body.classList.toggle("silent", isSilent);
  const { level, text, more } = sentence();
  showFailover(isSilent || (connection === "lost" && hosts !== null), level);
  const remedies = connection === "live" ? (hosts?.health?.troubles ?? []).map(({ mend }) => mend) : [];
  const items = [...new Set(remedies)].filter(Boolean).map((text) => element("li", { text }));
  refresh(byId("remedies"), items);
  setText("headline", text);
  setText("more", more);
  byId("now").hidden = text === "";
  byId("now").dataset.level = level;
  document.body.classList.toggle("well", level === "good" && !hasNewsOfHosts());
  document.title = title(level, text, state?.text ?? "");
  if (hosts === null) return;
  loaded ??= hosts.version;
  setText("cluster", hosts.cluster);
  byId("cluster").style.setProperty("--hue", hueOf(hosts.cluster));
  document.body.style.setProperty("--band", hosts.cluster ? `hsl(${hueOf(hosts.cluster)} 65% 42%)` : "transparent");
  setText("count", counted(hosts.expected, "node"));
  setText("seen", `seen from ${hosts.name}`);
  setText("version", `OneValue ${hosts.version}`);
  byId("exposure-box").hidden = hosts.exposure.length === 0;
  setText("exposure", hosts.exposure.map((warning) => `${warning[0].toUpperCase()}${warning.slice(1)}.`).join(" "));
}

/** Whether the hosts show something that the headline does not. */
function hasNewsOfHosts() {
  return page.state?.rollout !== undefined || !byId("programs-lacking").hidden;
}

/** Say why this node is a bad place for a change, and where to go: below the headline, and in a confirmation. */
function showFailover(isSilent, level) {
  const fault = isSilent ? "is not responding." : faultOfNode();
  const advice = () => (fault === "" ? [] : failoverAdvice(page.hosts));
  const explained = () => [element("span", { text: `${page.hosts.name} ${fault}` }), ...advice()];
  byId("change-silence").hidden = fault === "";
  byId("failover").hidden = level === "good" || advice().length === 0; // the headline omits transient faults
  if (fault === "") return;
  refresh(byId("change-silence"), explained());
  refresh(byId("failover"), isSilent ? advice() : explained()); // the headline reports silence
}

function faultOfNode() {
  if (!page.live) return "";
  if (!page.writable) return "cannot save changes.";
  return page.hosts.lacks_majority ? "reaches no majority of the nodes, so a change here may miss most programs." : "";
}

/** Link to the same view on other nodes, or name them if no URL is known to work. */
function failoverAdvice(hosts) {
  const { members, name, lacks_majority: lacksMajority } = hosts;
  // The majority, if there is one, consists of the nodes that this one cannot reach.
  const isUnreachable = (host) => ["down", "suspect", "absent"].includes(host.condition);
  const isCandidate = (host) => (lacksMajority ? isUnreachable(host) : host.http && !isUnreachable(host));
  const candidates = members.filter((host) => host.name !== name && host.condition !== "left" && isCandidate(host));
  const others = candidates.slice(0, HOSTS_OFFERED_MAX);
  if (others.length === 0) return [];
  const mayBeLast = lacksMajority && page.writable;
  const lastResort = element("span", { text: mayBeLast ? " If none responds, continue here." : "" });
  const proxied = " Behind a load balancer, wait a few seconds instead.";
  if (!others.some((host) => linkTo(host, hosts))) {
    const names = others.map((host) => host.name).join(" or ");
    const text = ` Open the web UI of ${names}.${proxied}`;
    return [element("span", { text }), lastResort];
  }
  const reason = byId("change").open ? byId("change-reason").value : "";
  const fragment = reason && `#${new URLSearchParams({ reason })}`; // unlike a query, no proxy logs it
  const links = others.map((host, index) => {
    const url = linkTo(host, hosts);
    const link = url ? element("a", { href: `${url}/${location.search}${fragment}`, text: host.name }) : host.name;
    return element("span", {}, " ", link, index === others.length - 1 ? "." : ",");
  });
  const instead = element("span", { text: isBehindProxy(hosts) ? proxied : "" });
  return [element("span", { text: " Use another node:" }), ...links, instead, lastResort];
}

/** The headline. Problems of the page itself take precedence over the node's. */
function sentence() {
  const { connection, detail, hosts } = page;
  if (connection === "denied") return { level: "wait", text: "This node requires a token.", more: "" };
  const age = Date.now() - stream.freshAt;
  const since = duration(Math.max(1, Math.round(age / 1000))); // in whole seconds
  const old = hosts === null ? "" : `The data below is ${since} old. `;
  if (connection === "lost") {
    const who = hosts === null ? "Not connected." : `Disconnected from ${hosts.name}.`;
    const why = detail === "" ? "" : `${detail[0].toUpperCase()}${detail.slice(1)}. `;
    return { level: "bad", text: who, more: `${old}${why}Retrying.` };
  }
  if (hosts === null) return { level: "wait", text: "", more: "" };
  if (age > QUIET_MS) return { level: "wait", text: `Waiting for ${hosts.name}.`, more: old };
  if (loaded !== null && hosts.version !== loaded)
    return {
      level: "wait",
      text: "This page is outdated.",
      more: `The node runs ${hosts.version}. Reload the page.`,
    };
  if (hosts.headline.level === "wait") {
    waitsSince ??= performance.now();
    const isTransient = performance.now() - waitsSince < TRANSIENT_MS;
    if (isTransient && shown !== null) return shown;
  } else {
    waitsSince = null;
  }
  shown = hosts.headline;
  return shown;
}

let shown = null;

/** The tab's title: a problem, or else a short value, and the cluster's name. */
function title(level, problem, text) {
  const { connection, hosts } = page;
  const name = hosts?.cluster || hosts?.name || "OneValue";
  if (connection === "lost") return `Disconnected · ${name}`;
  if (level === "bad") return `⚠ ${problem} · ${name}`;
  if (route.key !== "") return `${route.key.slice(1)} · ${name}`;
  if (connection !== "live") return name; // a suspended tab does not know the value
  const isShortScalar = text !== "" && text.length <= TITLE_VALUE_MAX && !/^[{[]/.test(text);
  return isShortScalar ? `${text} · ${name}` : name;
}

const HUES = [20, 45, 190, 220, 262, 325]; // no red and no green, which indicate health

/** A colour for a name, as an angle: production, staging, dev, test and qa differ. */
export function hueOf(name) {
  let hash = 7;
  for (const character of name) hash = (hash * 1989 + character.codePointAt(0)) % 100_003;
  return HUES[hash % HUES.length];
}

// Shortcuts, the clock and screen readers --------------------------------------------------------------------------

document.addEventListener("keydown", (event) => {
  const typing = event.target.closest("input, select, textarea, dialog");
  const hasModifier = event.ctrlKey || event.metaKey || event.altKey;
  if (typing || hasModifier || event.repeat) return;
  const press = { e: edit, u: undoNewest, "/": () => byId("search").focus() }[event.key];
  if (press === undefined) return;
  event.preventDefault();
  press();
});

const announced = {};
let firstTag; // of the state with which the page opened

/** Announce important changes to screen readers, once they have settled. */
function announce() {
  const { connection, state } = page;
  if (connection === "connecting") return; // usually transient
  firstTag ??= state?.tag;
  const rollout =
    state?.rollout && `Rollout in progress: ${describeStage(state.rollout, page.hosts?.expected ?? 0)}`;
  const updates = { how: byId("headline").textContent, value: state === null ? "" : (rollout ?? announcementOf(page)) };
  for (const [kind, text] of Object.entries(updates)) {
    if (text === announced[kind] || text === "") continue;
    const first = kind === "value" ? state.tag === firstTag : !announced[kind]; // what was there is no news
    announced[kind] = text;
    clearTimeout(announced[`${kind} timer`]);
    if (!first)
      announced[`${kind} timer`] = setTimeout(() => (byId("announcer").textContent = escaped(text)), TRANSIENT_MS);
  }
}

function announcementOf({ history, state }) {
  const { author, origin, text = "" } = state;
  const who = author ? `by ${author}` : `at ${origin || "an unknown node"}`;
  const { tag, differences: [first] = [], differences_count: count } = history?.states[0] ?? {};
  if (state.has_keys && tag === state.tag && first !== undefined) {
    const what = count > 1 ? `${count} keys changed` : `${first.path.slice(1)} is now ${first.new ?? "removed"}`;
    const writer = count === 1 && first.by ? `by ${first.by}` : who;
    return `${what}, written ${writer}.`;
  }
  if (state.has_keys) return "";
  const value = text === "" || text.length > 120 ? "too long to read out" : text;
  return `The document is now ${value}, written ${who}.`;
}

views.push({ render: announce });
setInterval(draw, 1000);
document.addEventListener("visibilitychange", draw);
byId("change-reason").addEventListener("input", draw); // the links to other nodes carry it
followRoute((navigated) => {
  drawAll();
  if (!navigated) return;
  for (const dialog of document.querySelectorAll("dialog")) dialog.close();
  byId("content").focus({ preventScroll: true });
  restorePlace();
});
draw();
stream.start();
