// Questions to the node, with the token that it may ask for, and why it refused, for people.

const KEY = "onevalue.token";
const ANSWER_TIME_MAX_MS = 15_000;
const WORDS = {
  401: "unauthorized",
  403: "forbidden",
  404: "not found",
  413: "too large",
  500: "internal error",
  502: "bad gateway",
  503: "service unavailable",
  504: "the gateway has waited too long",
};

/** The token: kept for this tab alone, until it is closed. */
export const token = {
  get text() {
    return sessionStorage.getItem(KEY) ?? "";
  },
  set text(text) {
    if (text === "") sessionStorage.removeItem(KEY);
    else sessionStorage.setItem(KEY, text);
  },
  headers() {
    return this.text === "" ? {} : { Authorization: `Bearer ${this.text}` };
  },
};

/** The node refused. `answer` is its problem document. */
export class Refusal extends Error {
  constructor(status, text, answer) {
    super(answer.detail);
    this.status = status;
    this.text = text;
    this.answer = answer;
  }
}

/** The text of the answer. Throws a Refusal of the node, or an Error that says for people what else went wrong. */
export async function ask(path, { method = "GET", headers = {}, body } = {}) {
  let answer;
  try {
    const signal = AbortSignal.timeout(ANSWER_TIME_MAX_MS);
    const all = { ...headers, ...token.headers() };
    answer = await fetch(path, { method, headers: all, body, signal, cache: "no-store" });
  } catch (error) {
    throw new Error(error.name === "TimeoutError" ? "the node has not answered for 15 s" : "the node does not answer");
  }
  const text = await answer.text();
  const found = readable(text);
  if (answer.ok && found !== undefined) return text;
  if (typeof found?.detail !== "string") throw new Error(strange(answer));
  throw new Refusal(answer.status, text, found);
}

function readable(text) {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** What the node says in an answer that is a refusal; null: it is no node that answers. */
export async function detailOf(answer) {
  const detail = readable(await answer.text())?.detail;
  return typeof detail === "string" ? detail : null;
}

/** An answer that is not of a node, in words; HTTP/2 brings none with the number. */
export function strange({ status }) {
  const words = WORDS[status] ?? "";
  return `something that is no node answers, with HTTP status ${status}${words && `, ${words}`}`;
}
