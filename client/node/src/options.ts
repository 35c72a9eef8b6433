// The provider's options, with the defaults and environment variables of the Python client.
import { isIPv6 } from "node:net";
import { basename, resolve } from "node:path";
import { defaultDirectory, home } from "./default_directory";
import { warn } from "./log";

const DEFAULT_PORT = 8080;
const DEFAULT_URL = `http://127.0.0.1:${DEFAULT_PORT}`;
const SELECTOR_LENGTH_MAX = 256; // keeps the request's headers within the limits of proxies
const NAME_LENGTH_MAX = 64;
const QUOTES = "\"'`\u201c\u201d\u201e\u2018\u2019";
const QUOTED = new RegExp(`^[${QUOTES}](.*)[${QUOTES}]$`, "s");
const IN_HOME = /^~(?=\/|$)/;
const BETWEEN_URLS = new RegExp(`[\\s,;${QUOTES}]+`);

/** The route at the end of a pasted API URL. Any other path is a proxy's prefix, even if it contains /v1/. */
const ROUTE = new RegExp(
  "(?<!/)/v1(/|/(value|watch|live|history|audit|undo|dismiss|rollout|ramp|applied|heartbeat|status|members|fleet" +
    "|targets|query|event|force-leave|keys|tokens|backup|tasks|openapi|page)(\\.json)?([/?#](?!.*\\bv1/).*)?)?$",
);

export interface OneValueOptions {
  /** The nodes, separated by commas. Default: `ONEVALUE_URL`, or the node on this host. */
  url?: string | undefined;
  /** A token that may read. Default: `ONEVALUE_TOKEN`. */
  token?: string | undefined;
  /** The program's name in `status` and rollouts. Default: `ONEVALUE_PROGRAM`, `OTEL_SERVICE_NAME`, or the script. */
  name?: string | undefined;
  /** The groups of flags to receive, such as `shop,billing`. Default: `ONEVALUE_SELECT`, or all. */
  select?: string | undefined;
  /**
   * Where to save the flags for a start during an outage, or `false` for nowhere. Default: `ONEVALUE_CACHE_DIR`, or
   * else a directory in the user's cache, whose file only keeps flags off.
   */
  cacheDir?: string | false | undefined;
  /** The certificates to trust, as a PEM file. Default: `ONEVALUE_CA_FILE`, or those of Node.js. */
  caFile?: string | undefined;
}

/** An empty string means none. */
export interface Settings {
  urls: string[];
  token: string;
  name: string;
  entryPoint: string;
  select: string;
  cacheDir: string;
  /** Whether the program has named no directory, so that the file only keeps flags off. */
  isDefaultCache: boolean;
  caFile: string;
  /** Whether the program reports to its node which flags it checks. */
  isReporting: boolean;
}

const VARIABLES: Record<keyof OneValueOptions, string> = {
  url: "ONEVALUE_URL",
  token: "ONEVALUE_TOKEN",
  name: "ONEVALUE_PROGRAM",
  select: "ONEVALUE_SELECT",
  cacheDir: "ONEVALUE_CACHE_DIR",
  caFile: "ONEVALUE_CA_FILE",
};

/** Throws a TypeError for an option that could never work. */
export function settingsOf(options: OneValueOptions, environment = process.env): Settings {
  for (const [name, value] of Object.entries(options)) {
    if (!Object.hasOwn(VARIABLES, name)) {
      throw new TypeError(`unknown option ${name}; the options are ${Object.keys(VARIABLES).join(", ")}`);
    }
    const mayBeFalse = name === "cacheDir";
    if (value === undefined || typeof value === "string" || (mayBeFalse && value === false)) continue;
    throw new TypeError(`the option ${name} must be a string${mayBeFalse ? " or false" : ""}`);
  }
  const given = (name: keyof OneValueOptions) => String(options[name] ?? unquoted(environment[VARIABLES[name]]));
  const select = given("select");
  if (select.length > SELECTOR_LENGTH_MAX) {
    throw new TypeError(`select has ${select.length} characters (limit ${SELECTOR_LENGTH_MAX})`);
  }
  const entryPoint = entryPointOf(environment);
  const name = given("name") || unquoted(environment.OTEL_SERVICE_NAME) || entryPoint;
  return {
    urls: urlsIn(given("url")),
    token: tokenIn(given("token")),
    name: name.slice(0, NAME_LENGTH_MAX),
    entryPoint,
    select,
    ...cacheOf(given("cacheDir"), environment),
    caFile: absolute(given("caFile")),
    isReporting: /^(|yes|true|on|1)$/i.test(unquoted(environment.ONEVALUE_USAGE)), // a misspelt "no" sends nothing
  };
}

function cacheOf(given: string, environment: NodeJS.ProcessEnv): Pick<Settings, "cacheDir" | "isDefaultCache"> {
  if (/^(no|off|false|0)$/i.test(given)) return { cacheDir: "", isDefaultCache: false };
  if (IN_HOME.test(given) && !home()) {
    warn(`ignoring the cache directory ${given}, because this user has no home. Use an absolute path`);
  } else if (given) {
    return { cacheDir: absolute(given), isDefaultCache: false };
  }
  return { cacheDir: defaultDirectory(environment), isDefaultCache: true };
}

function entryPointOf(environment: NodeJS.ProcessEnv): string {
  const script = basename(process.argv[1] ?? "node");
  const isWrapperOfPm2 = script.startsWith("ProcessContainer"); // child processes inherit pm2's variable too
  return isWrapperOfPm2 ? basename(environment.pm_exec_path ?? script) : script;
}

function trimmed(text: string): string {
  return text.replace(/^[\s\u200b]+|[\s\u200b]+$/g, "");
}

function unquoted(text = ""): string {
  return trimmed(trimmed(text).replace(QUOTED, "$1"));
}

function absolute(path: string): string {
  return path && resolve(path.replace(IN_HOME, (tilde) => home() || tilde));
}

function urlsIn(text: string): string[] {
  const items = text.split(BETWEEN_URLS).filter(Boolean);
  const nodes = items.map((item) => item.replace(ROUTE, ""));
  if (nodes.some((node) => /[@?#]/.test(node))) {
    throw new TypeError("a node's URL cannot have a password or a query. Set ONEVALUE_TOKEN");
  }
  // In `https://a:8080,b:8080`, b takes the scheme too, which protects the token.
  const scheme = nodes.some((node) => /^https:/i.test(node)) ? "https" : "http";
  const urls = nodes.map((node) => urlOf(node, scheme));
  return urls.length ? urls : [DEFAULT_URL];
}

function urlOf(node: string, schemeOfList: string): string {
  let url = node.replace(/(?<![:/])\/+$/, "").replace(/^https?:\/\//i, (scheme) => scheme.toLowerCase());
  if (!url.includes("/")) {
    const host = isIPv6(url) ? `[${url}]` : url;
    url = /:[^\]:]*$/.test(host) ? `${schemeOfList}://${host}` : `${schemeOfList}://${host}:${DEFAULT_PORT}`;
  }
  if (!/^https?:\/\//.test(url) || !URL.canParse(url)) {
    throw new TypeError(`"${node}" is not a valid node address. Use HOST, HOST:PORT or a URL such as ${DEFAULT_URL}`);
  }
  return url;
}

/** Also accepts a line of the token file, and the value of a header. */
function tokenIn(text: string): string {
  const token = /^\s*(?:read|write|bearer)\s+(\S+)/i.exec(text)?.[1] ?? text.trim();
  if (/[^ -~]/.test(token)) throw new TypeError("the token must consist of printable ASCII characters");
  return token;
}
