// Signing in and out, and what the token allows. The node enforces scopes; the page only avoids offering a refusal.

import { byId, setText } from "./dom.js";
import { token } from "./requests.js";
import { followSignOuts, signOut } from "./sign_out.js";

export const READ_ONLY = "This node serves a file, and is read-only. To change a flag, edit that file";

/** Whether the key with these `names` is the key `prefix`, or is below it. */
export const startsWith = (names, prefix) => prefix.every((name, at) => names[at] === name);

/** Whether a key is in one of the scopes of a scoped token. */
export const inScope = ({ scope }, names) =>
  scope !== undefined && [...scope.write, ...scope.rollout].some((path) => startsWith(names, path));

/** Whether a key, or a key inside it, is in one of those scopes. */
export const touchesScope = (access, names) =>
  inScope(access, names) || (access.scope?.write.some((path) => startsWith(path, names)) ?? false);

/** The names in a path such as `.shop."nav.bar"`. */
export function namesOf(path) {
  const parts = path.matchAll(/\.(?:("(?:[^"\\]|\\.)*")|([^.[]+))/g);
  return [...parts].map(([, quoted, plain]) => plain ?? JSON.parse(quoted));
}

/** Why the client may not undo a change of these paths; "" if it may. The dialog checks the exact keys. */
export function whyNoUndo(access, paths) {
  if (!access.write || access.scope === undefined) return whyLocked(access, []);
  const outside = paths.map(namesOf).find((names) => !touchesScope(access, names));
  return outside === undefined ? "" : whyLocked(access, outside);
}

/** Why no client can write through this page now; "" if it can. */
export function whyUnavailable({ live, writable, servesFile }) {
  if (writable) return "";
  if (servesFile) return READ_ONLY;
  return live ? "This node is not accepting writes" : "The page is not connected";
}

/** Why the client may not change a key at once; "" if it may. */
export function whyLocked(access, names) {
  if (!access.write) return access.signed_in ? "Your token is read-only" : "Sign in to change this";
  if (access.scope === undefined) return "";
  if (!inScope(access, names)) return "Outside your token's scope";
  const staged = access.scope.rollout.some((path) => startsWith(names, path) || startsWith(path, names));
  return staged ? "Your token changes this only in a rollout" : "";
}

export class Session {
  /** `reconnect()` is called when the token has changed. */
  constructor(reconnect) {
    this.wanted = false; // whether the user has opened the form, although the node allows reading
    token.observe(reconnect);
    byId("gate").addEventListener("submit", (event) => {
      event.preventDefault();
      token.keep(byId("gate-token").value.trim(), byId("gate-stay").checked);
      byId("gate-token").value = "";
      this.submitted = true;
      reconnect();
    });
    byId("gate-cancel").addEventListener("click", () => {
      this.wanted = false;
      if (!this.page.access.signed_in) token.keep("");
      this.render(this.page);
      byId("sign-in").focus();
    });
    byId("sign-in").addEventListener("click", () => this.open());
    byId("sign-out").addEventListener("click", () => signOut(this.page.hosts));
    followSignOuts();
  }

  /** Show the form. */
  open() {
    this.wanted = true;
    this.render(this.page);
    byId("gate-token").focus();
  }

  render(page) {
    this.page = page;
    const { access, connection } = page;
    const denied = connection === "denied";
    byId("for-programs").hidden = token.text !== "" || denied; // a link sends no token
    if (!denied && !page.hasAccess) return;
    const isAnonymous = !access.write && !access.signed_in;
    const refused = token.text !== "" && (denied || isAnonymous);
    if (this.submitted && !refused) this.wanted = false;
    this.submitted = false;
    const shown = denied || refused || this.wanted;
    const opens = shown && byId("gate").hidden;
    byId("gate").hidden = !shown;
    byId("gate-cancel").hidden = denied;
    setText("gate-why", refused ? "This token is unknown, has expired or was revoked." : "Paste your token.");
    if (opens) byId("gate-token").focus();
    const known = access.signed_in && !denied;
    const user = (access.author || "Signed in") + (access.write ? "" : " (read-only)");
    if (known) byId("signed-out").hidden = true;
    setText("user", known ? user : "");
    byId("sign-in").hidden = shown || known || access.write;
    byId("sign-out").hidden = !known || token.text === ""; // a login proxy may have added the token
  }
}
