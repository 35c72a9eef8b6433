// The provider against scripted nodes. OneValue's end-to-end tests run it against real ones.
import assert from "node:assert/strict";
import { EventEmitter, on, once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import http, { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { afterEach, beforeEach, mock, test } from "node:test";
import { OpenFeature, ProviderEvents } from "@openfeature/server-sdk";
import { OneValueProvider } from "onevalue-provider";
import { eventsOf } from "../dist/http.js";

const client = OpenFeature.getClient();
let servers, warnings;

beforeEach(() => {
  servers = [];
  warnings = [];
  mock.method(console, "warn", (line) => warnings.push(line));
});

afterEach(async () => {
  await OpenFeature.clearProviders();
  for (const server of servers) server.close().closeAllConnections();
});

async function node(respond) {
  const server = createServer((request, response) => {
    if (request.url === "/v1/usage") response.end("{}");
    else respond(response, request);
  }).listen(0, "127.0.0.1");
  servers.push(server);
  await once(server, "listening");
  return `127.0.0.1:${server.address().port}`;
}

function send(response, value, cluster = "") {
  const definition = { state: "ENABLED", variants: { value }, defaultVariant: "value" };
  const flags = { limit: { definition, key: ["limit"], sources: [["limit"]], switches: [] } };
  const empty = { groups: {}, stage: {}, metadata: {}, oversized: [], overridden: [], behind: null };
  const cursor = { state: [value, 1, 1, cluster] };
  const event = { tag: `${value}-a`, time: 1, is_written: true, flags, cursor, ...empty };
  response.write(`event: flags\ndata: ${JSON.stringify(event)}\n\n`);
}

function start(...urls) {
  return OpenFeature.setProviderAndWait(new OneValueProvider({ url: urls.join(), cacheDir: false }));
}

function next(event) {
  return new Promise((resolve) => client.addHandler(event, resolve));
}

const FAILURES = {
  "is silent": () => undefined,
  "is behind a proxy that blocks the route": (response) => response.writeHead(404).end(),
  redirects: (response) => response.writeHead(301, { Location: "http://127.0.0.1:1/" }).end(),
  "limits the rate": (response) => response.writeHead(429).end(),
  "does not know its name": (response) => response.writeHead(421).end('{"detail": "unknown name"}'),
  "holds back the body": (response) => response.flushHeaders(),
  "sends only comments": (response) => response.write(":\n\n"),
  "is a web server": (response) => response.end("<html>"),
  "sends a malformed event": (response) => response.write("event: flags\ndata: {}\n\n"),
};

for (const [name, fail] of Object.entries(FAILURES)) {
  test(`the next node is used if the first ${name}`, async () => {
    await start(await node(fail), await node((response) => send(response, 1)));
    assert.equal(await client.getNumberValue("limit", 0), 1);
  });
}

const GOOD = { can_write: true, has_majority: true, has_document: true, cluster_name: "", founded: 1 };
const PARTITIONED = { ...GOOD, has_majority: false };
const UNFIT = `event: unfit\ndata: ${JSON.stringify(PARTITIONED)}\n\n`;

/**
 * A node that emits each stream's response as "stream", and each receipt as "receipt". While `isFrozen` is set, it
 * emits each response as "unanswered" instead of sending it.
 */
async function nodeWith(fitness) {
  const scripted = new EventEmitter();
  scripted.url = await node(async (response, request) => {
    if (fitness) response.setHeader("OneValue-Fitness", JSON.stringify(fitness));
    const isDeclined = fitness === PARTITIONED && request.headers["onevalue-fitness"] === "required";
    if (request.url === "/v1/flags" && !isDeclined) return scripted.emit("stream", response);
    if (scripted.isFrozen) return scripted.emit("unanswered", response, request);
    if (request.url === "/v1/heartbeat") scripted.emit("receipt", await json(request));
    if (request.method === "HEAD") scripted.emit("query");
    response.writeHead(isDeclined ? 412 : 200).end();
  });
  return scripted;
}

async function startAt(first, ...others) {
  const started = start(first.url, ...others.map(({ url }) => url));
  const [stream] = await once(first, "stream");
  stream.write("event: receipts\ndata: s1\n\n");
  send(stream, 1);
  await started;
  return stream;
}

test("a stream moves once the new one delivers, and takes nothing from the old one meanwhile", async () => {
  const [first, older, good] = [await nodeWith(GOOD), await nodeWith(undefined), await nodeWith(GOOD)];
  const states = [];
  first.on("receipt", ({ state }) => states.push(state));
  const old = await startAt(first, older, good);
  const closed = once(old, "close");
  const changed = next(ProviderEvents.ConfigurationChanged);
  old.write(UNFIT);
  const [stream] = await once(good, "stream");
  send(old, 3);
  send(stream, 2);
  await changed;
  assert.equal(await client.getNumberValue("limit", 0), 2);
  await closed;
  assert.ok(states.includes("moved"));
  assert.equal(warnings.length, 1);
});

test("the old stream goes on if the new one ends without flags", async () => {
  const good = await nodeWith(GOOD);
  const old = await startAt(await nodeWith(GOOD), good);
  old.write(UNFIT);
  const [stream] = await once(good, "stream");
  send(old, 3);
  stream.end(":\n\n");
  await next(ProviderEvents.ConfigurationChanged);
  assert.equal(await client.getNumberValue("limit", 0), 3);
  assert.deepEqual(warnings, []);
});

test("a program starts past a partitioned node", async () => {
  const partitioned = (await nodeWith(PARTITIONED)).on("stream", (stream) => send(stream, 1));
  const good = (await nodeWith(GOOD)).on("stream", (stream) => send(stream, 2));
  await start(partitioned.url, good.url);
  assert.equal(await client.getNumberValue("limit", 0), 2);
});

test("a program starts at the last survivor", async () => {
  await startAt(await nodeWith(PARTITIONED), { url: await node(() => undefined) });
  assert.equal(await client.getNumberValue("limit", 0), 1);
  assert.deepEqual(warnings, []);
});

const FAST_HEARTBEATS = 'event: cursors\ndata: {"fast_heartbeat_s":0.05}\n\n';

async function unansweredFarewell(frozen) {
  for await (const [response, request] of on(frozen, "unanswered")) {
    if (request.url === "/v1/heartbeat") return response;
  }
}

/** A usage report may also arrive, at a random time. */
async function unansweredQuery(frozen) {
  for await (const [, request] of on(frozen, "unanswered")) {
    if (request.method === "HEAD") return;
  }
}

test("a stream leaves a silent node, and keeps its connection until the farewell is confirmed", async () => {
  const [first, good] = [await nodeWith(GOOD), await nodeWith(GOOD)];
  const confirmed = once(first, "receipt");
  const old = await startAt(first, good);
  await confirmed;
  first.isFrozen = true;
  old.write(FAST_HEARTBEATS);
  const [stream] = await once(good, "stream");
  const farewell = unansweredFarewell(first);
  send(stream, 2);
  await next(ProviderEvents.ConfigurationChanged);
  assert.match(warnings.join(), /moved to .* does not respond/);

  (await farewell).writeHead(503).end();
  send(old, 3);
  const repeated = await unansweredFarewell(first);
  assert.equal(old.destroyed, false);
  assert.equal(await client.getNumberValue("limit", 0), 2);
  repeated.end("{}");
  await once(old, "close");
});

test("a silent node that responds to queries costs the others nothing", async () => {
  const [first, good] = [await nodeWith(GOOD), await nodeWith(GOOD)];
  const onQuery = mock.fn();
  good.on("query", onQuery);
  (await startAt(first, good)).write(FAST_HEARTBEATS);
  await once(first, "query");
  await once(first, "query");
  assert.equal(onQuery.mock.callCount(), 0);
});

test("searches back off while the stream stays silent", async () => {
  const first = await nodeWith(GOOD);
  (await startAt(first, await nodeWith(GOOD))).write(FAST_HEARTBEATS);
  for (let count = 0; count < 3; count++) await once(first, "query");
  const startMs = performance.now();
  await once(first, "query");
  assert.ok(performance.now() - startMs > 500); // the first pause was at least 70 ms
});

test("data from a silent node ends the search, and the node gets time to recover", async () => {
  const [first, good] = [await nodeWith(GOOD), await nodeWith(GOOD)];
  const onQuery = mock.fn();
  good.on("query", onQuery);
  const confirmed = once(first, "receipt");
  const old = await startAt(first, good);
  await confirmed;
  first.isFrozen = true;
  old.write(FAST_HEARTBEATS);
  await unansweredQuery(first);
  old.write(":\n\n");
  const resumedMs = performance.now();
  await unansweredQuery(first);
  assert.ok(performance.now() - resumedMs > 2000);
  assert.equal(onQuery.mock.callCount(), 0);
});

test("a node that misses a quick query gets another after the other URLs", async () => {
  const [first, busy, last] = [await nodeWith(GOOD), await nodeWith(GOOD), await nodeWith(undefined)];
  const old = await startAt(first, busy, last);
  first.isFrozen = busy.isFrozen = true;
  let searchCount = 0;
  first.on("unanswered", (_, request) => (searchCount += Number(request.method === "HEAD")));
  last.on("query", () => (busy.isFrozen = false));
  old.write(FAST_HEARTBEATS);
  await once(busy, "stream");
  assert.equal(searchCount, 1);
});

const LAST_URLS = { "prefers a node with a majority": GOOD, "takes a node without a majority last": undefined };

for (const [name, fitness] of Object.entries(LAST_URLS)) {
  test(`a stream that leaves a silent node ${name}`, async () => {
    const [first, survivor, last] = [await nodeWith(GOOD), await nodeWith(PARTITIONED), await nodeWith(fitness)];
    const old = await startAt(first, survivor, last);
    first.isFrozen = true;
    first.on("unanswered", (response) => response.writeHead(502).end());
    old.write(FAST_HEARTBEATS);
    const [stream] = await once(fitness ? last : survivor, "stream");
    send(stream, 2);
    await next(ProviderEvents.ConfigurationChanged);
    assert.equal(await client.getNumberValue("limit", 0), 2);
  });
}

const NO_SUCCESSORS = {
  "is another cluster's survivor": { ...PARTITIONED, founded: 2 },
  "is of another cluster": { ...GOOD, founded: 2 },
  "is behind a proxy that removes its fitness": undefined,
};

for (const [name, fitness] of Object.entries(NO_SUCCESSORS)) {
  test(`a stream stays at a silent node if the other ${name}`, async () => {
    const [first, other] = [await nodeWith(GOOD), await nodeWith(fitness)];
    const onStream = mock.fn();
    other.on("stream", onStream);
    const old = await startAt(first, other);
    first.isFrozen = true;
    first.on("unanswered", (response) => response.writeHead(502).end());
    old.write(FAST_HEARTBEATS);
    await once(other, "query");
    await once(other, "query");
    assert.equal(onStream.mock.callCount(), 0);
  });
}

/** A node of a named cluster, whose fitness a proxy may remove. `stream` is its latest. */
async function nodeOf(cluster, value, hasFitness = true) {
  const scripted = { cluster };
  scripted.url = await node((response, request) => {
    const fitness = { ...GOOD, cluster_name: scripted.cluster };
    if (hasFitness) response.setHeader("OneValue-Fitness", JSON.stringify(fitness));
    if (request.method === "HEAD") response.end();
    else send((scripted.stream = response), value, scripted.cluster);
  });
  return scripted;
}

for (const hasFitness of [true, false]) {
  test(`a URL of another cluster is skipped ${hasFitness ? "by its fitness" : "by its flags"}`, async () => {
    const nodes = [await nodeOf("prod", 1), await nodeOf("staging", 2, hasFitness), await nodeOf("prod", 3)];
    await start(...nodes.map(({ url }) => url));
    nodes[0].stream.destroy();
    await next(ProviderEvents.ConfigurationChanged);
    assert.equal(await client.getNumberValue("limit", 0), 3);
    assert.deepEqual(warnings, [
      `onevalue: skipping http://${nodes[1].url}: it belongs to the cluster "staging", not to "prod"`,
    ]);
  });
}

test("a program follows a cluster that most of its URLs have renamed", async () => {
  const nodes = [await nodeOf("prod", 1), await nodeOf("prod", 2), await nodeOf("prod", 3)];
  await start(...nodes.map(({ url }) => url));
  for (const renamed of nodes) renamed.cluster = "live";
  nodes[0].stream.destroy();
  await next(ProviderEvents.ConfigurationChanged);
  assert.equal(await client.getNumberValue("limit", 0), 3);
});

test("a new program does not take the word of a first URL that the others outvote", async () => {
  const nodes = [await nodeOf("staging", 1), await nodeOf("prod", 2), await nodeOf("prod", 3)];
  await start(...nodes.map(({ url }) => url));
  assert.equal(await client.getNumberValue("limit", 0), 2);
  assert.equal(warnings.length, 1);
  assert.match(warnings[0], new RegExp(`skipping http://${nodes[0].url}`));
});

test("the cache file says which cluster is the program's own", async (context) => {
  const cacheDir = await mkdtemp(join(tmpdir(), "onevalue-"));
  context.after(() => rm(cacheDir, { recursive: true }));
  const nodes = [await nodeOf("prod", 1), await nodeOf("prod", 2)];
  const options = { url: nodes.map(({ url }) => url).join(), cacheDir };
  await OpenFeature.setProviderAndWait(new OneValueProvider(options));
  await OpenFeature.clearProviders();
  nodes[0].cluster = "staging";
  await OpenFeature.setProviderAndWait(new OneValueProvider(options));
  assert.equal(await client.getNumberValue("limit", 0), 2);
  await OpenFeature.clearProviders();
});

test("an outage names each URL with its failure", async () => {
  const urls = [await node(FAILURES.redirects), await node(FAILURES["is a web server"])];
  await start(...urls);
  assert.match(warnings[0], new RegExp(`${urls[0]}: status 301. The server is not a OneValue node`));
  assert.match(warnings[0], new RegExp(`${urls[1]}: .*may not be a OneValue node`));
});

test("a gateway that holds back the body is named as the cause", async () => {
  let onWarning;
  const explained = new Promise((resolve) => (onWarning = resolve));
  console.warn.mock.mockImplementation((line) => line.includes("buffering") && onWarning());
  await start(await node(FAILURES["holds back the body"]));
  await explained;
});

async function startWithSelector(select) {
  const url = await node((response) => send(response, 1));
  await OpenFeature.setProviderAndWait(new OneValueProvider({ url, select, cacheDir: false }));
}

test("a check outside the selector is logged once", async () => {
  await startWithSelector("limit,shop");
  for (const name of ["billing.pay", "billing.pay", "shop.not_created_yet"]) await client.getBooleanValue(name, true);
  assert.deepEqual(warnings, [
    'onevalue: flag "billing.pay" is outside select "limit,shop", so this program gets its default',
  ]);
});

test("a check of the wrong type is logged", async () => {
  await startWithSelector("limit");
  assert.equal(await client.getBooleanValue("limit", true), true);
  assert.match(warnings.join(), /"limit" is not of type boolean/);
});

test("names that are built from users cannot flood the log", async () => {
  await startWithSelector("limit");
  for (let user = 0; user < 500; user++) await client.getBooleanValue(`users.${user}`, false);
  assert.equal(warnings.length, 100);
});

test("many names outside the selector do not hide a wrong type", async () => {
  await startWithSelector("limit");
  for (let user = 0; user < 500; user++) await client.getBooleanValue(`users.${user}`, false);
  await client.getBooleanValue("limit", true);
  assert.match(warnings.at(-1), /"limit" is not of type boolean/);
});

test("a start without flags says why, and uses defaults", async () => {
  await start(await node((response) => response.writeHead(401).end('{"detail": "unknown token"}')));
  await next(ProviderEvents.Error);
  assert.match(warnings.join(), /defaults.*unknown token.*ONEVALUE_TOKEN/);
  assert.equal((await client.getNumberDetails("limit", 0)).errorCode, "PROVIDER_NOT_READY");
});

test("events report a change, an outage and its end", async () => {
  let stream;
  let respond = (response) => send((stream = response), 1);
  await start(await node((response) => respond(response)));
  send(stream, 2);
  assert.deepEqual((await next(ProviderEvents.ConfigurationChanged)).flagsChanged, ["limit"]);

  respond = (response) => response.writeHead(503).end();
  stream.destroy();
  await next(ProviderEvents.Stale);
  assert.equal(await client.getNumberValue("limit", 0), 2);

  respond = (response) => send(response, 3);
  await next(ProviderEvents.Ready);
  assert.equal(await client.getNumberValue("limit", 0), 3);
});

test("closing ends the stream", async () => {
  let stream;
  await start(await node((response) => send((stream = response), 1)));
  await Promise.all([once(stream, "close"), OpenFeature.close()]);
  assert.deepEqual(warnings, []);
});

test("events may arrive in any pieces", async () => {
  const events = [];
  for await (const event of eventsOf([..."event: a\ndata: 1\n\n:\n\nevent: b\ndata: unfinished"])) events.push(event);
  assert.deepEqual(events, [
    ["a", "1"],
    ["heartbeat", ""],
  ]);
});

test("the application's proxy agent is not used", async (context) => {
  class ProxyAgent extends http.Agent {
    constructor(url) {
      super();
      this.proxy = new URL(url);
    }
  }
  const { globalAgent } = http;
  context.after(() => (http.globalAgent = globalAgent));
  http.globalAgent = new ProxyAgent("http://127.0.0.1:1");
  await start(await node((response) => send(response, 7)));
  assert.equal(await client.getNumberValue("limit", 0), 7);
});
