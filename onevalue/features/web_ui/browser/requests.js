// Requests to the node: the bearer token, and readable errors.

import { forDevice, forTab } from "./storage.js";

const KEY = `onevalue.token ${location.pathname}`; // a proxy may serve several clusters from one origin
const SIGNED_OUT = `onevalue.sign-out ${location.pathname}`; // when any tab last signed out
const PERSON = { "OneValue-Usage": "person" }; // or the node lists the page as a program that reports no checks
const RESPONSE_TIME_MAX_MS = 15_000;
const WORDS = {
  403: "forbidden",
  404: "not found",
  413: "too large",
  431: "headers or cookies too large",
  500: "internal error",
  502: "bad gateway",
  503: "service unavailable",
  504: "gateway timeout",
};

/** The token. It lasts until the user signs out, or else until the tab is closed. */
export const token = {
  get text() {
    const hasMissedSignOut = forTab.get(SIGNED_OUT) !== forDevice.get(SIGNED_OUT); // while it showed another page
    return (hasMissedSignOut ? "" : forTab.get(KEY)) || forDevice.get(KEY);
  },
  /** Delete the tokens of all tabs. */
  signOut() {
    forDevice.set(SIGNED_OUT, String(Date.now()));
    this.keep("");
  },
  /** Store a token, or delete it with "". `staySignedIn` shares it with other tabs, such as a runbook's links. */
  keep(text, staySignedIn = false) {
    forTab.set(SIGNED_OUT, forDevice.get(SIGNED_OUT));
    forTab.set(KEY, staySignedIn ? "" : text);
    forDevice.set(KEY, staySignedIn ? text : "");
  },
  /** Call `listener` when another tab has changed the token, or when the node has stopped accepting it. */
  observe(listener) {
    this.listener = listener;
    window.addEventListener("storage", ({ key }) => (key === KEY || key === null) && listener());
  },
  headers() {
    return this.text === "" ? {} : { Authorization: `Bearer ${this.text}` };
  },
};

/** The node refused. `response` is its problem document. */
export class Refusal extends Error {
  constructor(status, text, response) {
    super(response.detail);
    this.status = status;
    this.text = text;
    this.response = response;
  }
}

/** Return the response body. Throws a Refusal for a problem document, and a readable Error for anything else. */
export async function fetchBody(path, { method = "GET", headers = {}, body } = {}) {
  let response;
  try {
    const signal = AbortSignal.timeout(RESPONSE_TIME_MAX_MS);
    const all = { ...headers, ...PERSON, ...token.headers() };
    response = await fetch(path, { method, headers: all, body, signal, cache: "no-store", redirect: "manual" });
  } catch (error) {
    throw new Error(
      `the node ${error.name === "TimeoutError" ? "did not respond within 15 s" : "is not responding"}`,
    );
  }
  const text = await response.text();
  const found = readable(text);
  if (response.ok && found !== undefined) return text;
  if (typeof found?.detail !== "string") throw new Error(unexpected(response));
  if (response.status === 401) token.listener?.();
  throw new Refusal(response.status, text, found);
}

function readable(text) {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** The detail of an error response, or null if it is not a problem document. */
export async function detailOf(response) {
  const detail = readable(await response.text())?.detail;
  return typeof detail === "string" ? detail : null;
}

/** Describe a response that is not from a node. HTTP/2 has no reason phrases. */
export function unexpected({ status, type }) {
  // A login proxy redirects to its form. Following that would fail like a node that is down.
  if (type === "opaqueredirect" || status === 401) return "your session has expired; reload the page to sign in";
  const words = WORDS[status] ?? "";
  return `the response is not from a node: HTTP status ${status}${words && `, ${words}`}`;
}
