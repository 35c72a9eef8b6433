// Sign out in all tabs of this node. A browser keeps a token for each address, so the page then names the others.

import { byId, element } from "./dom.js";
import { isBehindProxy, linkTo } from "./node_links.js";
import { token } from "./requests.js";
import { forTab } from "./storage.js";

/** @typedef {import("./node_links.js").Hosts} Hosts */

const NODES_LISTED_MAX = 10;
const NOTICE = `onevalue.signed-out ${location.pathname}`;

const tabs = new BroadcastChannel(NOTICE);

/** The reload drops everything that the page has read with the token. */
function forgetToken() {
  token.keep("");
  location.reload();
}

/** @param {Hosts | null} hosts */
export function signOut(hosts) {
  if (hosts !== null) forTab.set(NOTICE, JSON.stringify(otherNodes(hosts)));
  token.signOut();
  tabs.postMessage("");
  forgetToken();
}

/**
 * The nodes to which the page may have linked.
 * @param {Hosts} hosts
 */
function otherNodes(hosts) {
  const others = hosts.members.filter(({ name }) => name !== hosts.name);
  const links = others.map((member) => ({
    name: member.name,
    url: linkTo(member, hosts) ?? (isBehindProxy(hosts) ? null : member.http),
  }));
  return links.filter(({ url }) => url);
}

/** Follow a sign-out in another tab, and show the notice about one in this tab. */
export function followSignOuts() {
  tabs.addEventListener("message", forgetToken);
  let hadToken = false; // when the browser put this page away, for its Back button
  window.addEventListener("pagehide", () => (hadToken = token.text !== ""));
  window.addEventListener("pageshow", () => hadToken && token.text === "" && location.reload());
  /** @type {{name: string, url: string}[]} */
  const nodes = JSON.parse(forTab.get(NOTICE) || "[]");
  forTab.set(NOTICE, "");
  if (nodes.length === 0) return;
  const listed = nodes.slice(0, NODES_LISTED_MAX);
  const links = listed.flatMap(({ name, url }) => [", ", element("a", { href: `${url}/`, text: name })]);
  const rest = nodes.length > listed.length ? `, and ${nodes.length - listed.length} more` : "";
  const notice = /** @type {HTMLElement} */ (byId("signed-out"));
  const text = "You are signed out of this node only. If you signed in at another, sign out there too: ";
  notice.replaceChildren(text, ...links.slice(1), `${rest}.`);
  notice.hidden = false;
}
