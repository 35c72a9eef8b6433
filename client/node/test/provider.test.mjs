// The provider against scripted nodes. OneValue's end-to-end tests run it against real ones.
import assert from "node:assert/strict";
import { EventEmitter, on, once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import http, { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { afterEach, beforeEach, mock, test } from "node:test";
import { InMemoryProvider, MultiProvider, OpenFeature, ProviderEvents } from "@openfeature/server-sdk";
import { OneValueProvider } from "onevalue-provider";
import { CATCH_UP_MS } from "../dist/catching_up.js";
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
  const empty = { groups: {}, stage: {}, metadata: {}, shared: {}, overridden: [], behind: null };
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
 * A node that emits each stream's response as "stream" or "standby", and each receipt as "receipt". While `isFrozen` is
 * set, it emits each response as "unanswered" instead of sending it. Other responses have `body`.
 */
async function nodeWith(fitness) {
  const scripted = new EventEmitter();
  scripted.url = await node(async (response, request) => {
    if (fitness) response.setHeader("OneValue-Fitness", JSON.stringify(fitness));
    const isDeclined = fitness === PARTITIONED && request.headers["onevalue-fitness"] === "required";
    if (request.headers["onevalue-standby"]) return scripted.emit("standby", response, request);
    if (request.url === "/v1/flags" && !isDeclined) return scripted.emit("stream", response, request);
    if (scripted.isFrozen) return scripted.emit("unanswered", response, request);
    if (request.url === "/v1/heartbeat") scripted.emit("receipt", await json(request));
    if (request.method === "HEAD") scripted.emit("query");
    response.writeHead(isDeclined ? 412 : 200).end(scripted.body);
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

test("a stream moves once the new one delivers, and reads the old one meanwhile", async () => {
  const [first, older, good] = [await nodeWith(GOOD), await nodeWith(undefined), await nodeWith(GOOD)];
  const states = [];
  first.on("receipt", ({ state }) => states.push(state));
  const old = await startAt(first, older, good);
  const closed = once(old, "close");
  old.write(UNFIT);
  const [stream] = await once(good, "stream");
  send(old, 2);
  assert.equal(await nextLimit(), 2);
  assert.deepEqual(warnings, []);
  send(stream, 3);
  assert.equal(await nextLimit(), 3);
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

const PLACE = { member: "n1", replica_ids: [], is_remote: false };

/** Sends flags whose cursor has the last write of each of these writers. */
function sendWrites(response, value, writers, more = {}) {
  const definition = { state: "ENABLED", variants: { value }, defaultVariant: "value" };
  const flags = { limit: { definition, key: ["limit"], sources: [["limit"]], switches: [] } };
  const empty = { groups: {}, stage: {}, metadata: {}, shared: {}, overridden: [], behind: null };
  const cursor = { state: [value, 1, 1, ""], founded: 1, ...writers };
  const event = { tag: `${value}-a`, time: 1, is_written: true, flags, cursor, ...empty, ...more };
  response.write(`event: flags\ndata: ${JSON.stringify(event)}\n\n`);
}

async function startWithStandby(pauseS) {
  const [first, second] = [await nodeWith(GOOD), await nodeWith(GOOD)];
  first.body = JSON.stringify({ pause_s: pauseS });
  const started = start(first.url, second.url);
  const [own] = await once(first, "stream");
  own.write(`event: receipts\ndata: s1\n\nevent: place\ndata: ${JSON.stringify(PLACE)}\n\n`);
  sendWrites(own, 1, { "@a": 1 });
  await started;
  const [standby, request] = await once(second, "standby");
  sendWrites(standby, 1, { "@a": 1 });
  return { first, second, own, standby, request };
}

async function nextLimit() {
  await next(ProviderEvents.ConfigurationChanged);
  return client.getNumberValue("limit", 0);
}

async function unansweredFarewell(frozen) {
  for await (const [response, request] of on(frozen, "unanswered")) {
    if (request.url === "/v1/heartbeat" && (await json(request)).state === "moved") return response;
  }
}

test("a standby repeats the program's place and cursor, and does not name the program", async () => {
  const { request } = await startWithStandby();
  const { headers } = request;
  assert.equal((await json(request))["@a"], 1);
  assert.deepEqual(JSON.parse(decodeURIComponent(headers["onevalue-standby"])), PLACE);
  assert.equal(headers["onevalue-program"], undefined);
});

test("a node that catches up with the standby takes nothing back, and repeats no change", async () => {
  const { own, standby } = await startWithStandby();
  sendWrites(standby, 3, { "@a": 3 });
  assert.equal(await nextLimit(), 3);
  sendWrites(own, 2, { "@a": 2 });
  sendWrites(own, 3, { "@a": 3 });
  sendWrites(own, 4, { "@a": 4 });
  assert.equal(await nextLimit(), 4);
  assert.deepEqual(warnings, []);
});

test("a standby of another history gives nothing, even if it has had the same tag", async () => {
  const [first, second] = [await nodeWith(GOOD), await nodeWith(GOOD)];
  const started = start(first.url, second.url);
  const [own] = await once(first, "stream");
  own.write(`event: receipts\ndata: s1\n\nevent: place\ndata: ${JSON.stringify(PLACE)}\n\n`);
  sendWrites(own, 1, { "@a": 1 });
  await started;
  const [standby] = await once(second, "standby");
  standby.write('event: cursors\ndata: {"fast_heartbeat_s":0.5}\n\n');
  sendWrites(standby, 1, { "@b": 1, founded: 2 });
  sendWrites(standby, 9, { "@b": 9, founded: 2 });
  await once(second, "standby"); // so the program has read the first, and has then found it silent
  assert.equal(await client.getNumberValue("limit", 0), 1);
});

/** What a node sends with a state whose last write has set the limit. */
const writing = (dot) => ({ writes: [{ dot, time: 2, keys: [["limit"]] }] });

function streamsOf(...nodes) {
  const streams = [];
  for (const each of nodes) each.on("stream", (stream) => streams.push(stream));
  return streams;
}

test("a program merges the concurrent writes of its two streams without a connection", async () => {
  const { first, second, own, standby } = await startWithStandby();
  const streams = streamsOf(first, second);
  sendWrites(own, 2, { "@a": 2 }, writing([2, "a"]));
  await nextLimit();
  sendWrites(standby, 3, { "@a": 1, "@b": 3 }, writing([3, "b"]));
  assert.equal(await nextLimit(), 3);
  sendWrites(own, 4, { "@a": 4 }, writing([4, "a"]));
  assert.equal(await nextLimit(), 4);
  assert.deepEqual(streams, []);
  assert.deepEqual(warnings, []);
});

test("a node of 0.15 gets the cursor at once for a concurrent write", async () => {
  const { first, own, standby } = await startWithStandby();
  sendWrites(standby, 2, { "@a": 1, "@b": 2 });
  await nextLimit();
  sendWrites(own, 3, { "@a": 3 });
  const [stream, request] = await once(first, "stream", { signal: AbortSignal.timeout(CATCH_UP_MS - 100) });
  assert.equal((await json(request))["@b"], 2);
  const behind = { written: [["limit"]], stage: "drop", cursor: { "@b": 2 }, reaches_all: false };
  sendWrites(stream, 3, { "@a": 3 }, { behind });
  assert.equal(await nextLimit(), 3);
});

test("a program opens no connection while its node stalls and its standby delivers", async () => {
  const { first, second, own, standby } = await startWithStandby();
  const streams = streamsOf(first, second);
  const endMs = performance.now() + 3000;
  let value = 1;
  while (performance.now() < endMs) {
    sendWrites(standby, ++value, { "@a": value });
    assert.equal(await nextLimit(), value);
  }
  sendWrites(own, value + 1, { "@a": value + 1 });
  assert.equal(await nextLimit(), value + 1);
  assert.deepEqual(streams, []);
  assert.deepEqual(warnings, []);
});

test("a program reconnects to its own node if that responds without a write, and then sends a farewell", async () => {
  const { first, own, standby } = await startWithStandby();
  sendWrites(standby, 2, { "@a": 2 });
  assert.equal(await nextLimit(), 2);
  const respondedMs = performance.now();
  own.write(":\n\n");
  const [stream, request] = await once(first, "stream");
  assert.ok(performance.now() - respondedMs > CATCH_UP_MS - 50);
  assert.equal((await json(request))["@a"], 2);
  first.isFrozen = true;
  const farewell = unansweredFarewell(first);
  sendWrites(stream, 2, { "@a": 2 });
  (await farewell).writeHead(503).end();
  assert.match(warnings.join(), /reconnected to .* lacks a write of another node/);

  sendWrites(own, 3, { "@a": 3 });
  const repeated = await unansweredFarewell(first);
  assert.equal(own.destroyed, false);
  assert.equal(await client.getNumberValue("limit", 0), 2);
  repeated.end("{}");
  await once(own, "close");
});

/** Kills the program's crowded node, and returns once the standby has delivered alone for longer than a retry takes. */
async function loseCrowdedNode(context) {
  const { first, second, own, standby } = await startWithStandby(0.3);
  context.mock.method(Math, "random", () => 0.99);
  const streams = streamsOf(first, second);
  sendWrites(own, 2, { "@a": 2 });
  assert.equal(await nextLimit(), 2);
  own.destroy();
  const lostMs = performance.now();
  for (let value = 3; performance.now() < lostMs + 500; value++) {
    sendWrites(standby, value, { "@a": value });
    assert.equal(await nextLimit(), value);
  }
  assert.deepEqual(streams, []);
  return { second, standby };
}

const ENDS_OF_COVER = {
  "is lost": (standby) => standby.destroy(),
  "lacks a majority": (standby) => standby.write(UNFIT),
  "has a concurrent write that only its node can merge": (standby) =>
    sendWrites(standby, 1, { "@a": 1, "@b": 1 }, { tag: "1-b" }),
};

for (const [name, end] of Object.entries(ENDS_OF_COVER)) {
  test(`a program of a crowded node waits for its turn to reconnect, until its standby ${name}`, async (context) => {
    const { second, standby } = await loseCrowdedNode(context);
    end(standby);
    await once(second, "stream", { signal: AbortSignal.timeout(5000) }); // its turn would come after 9.9 s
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

test("a flag outside the selector is not found, without a warning", async () => {
  await startWithSelector("limit,shop");
  assert.equal((await client.getBooleanDetails("billing.pay", true)).errorCode, "FLAG_NOT_FOUND");
  assert.deepEqual(warnings, []);
});

/** The other service has both flags, so its value shows that it was asked. */
async function startBesideAnotherService(respond) {
  const ours = new OneValueProvider({ url: await node(respond), select: "limit", cacheDir: false });
  const flag = { variants: { old: 7 }, defaultVariant: "old", disabled: false };
  const theirs = new InMemoryProvider({ limit: flag, unmoved: flag });
  await OpenFeature.setProviderAndWait(new MultiProvider([{ provider: ours }, { provider: theirs }]));
}

test("a multi-provider takes only the flags outside the selector from its next provider", async () => {
  await startBesideAnotherService((response) => send(response, 1));
  assert.equal(await client.getNumberValue("limit", 0), 1);
  assert.equal(await client.getNumberValue("unmoved", 0), 7);
  assert.deepEqual(warnings, []);
});

test("it does so during an outage too", async () => {
  await startBesideAnotherService((response) => response.writeHead(401).end("{}"));
  await next(ProviderEvents.Error);
  assert.equal(await client.getNumberValue("limit", 0), 0);
  assert.equal(await client.getNumberValue("unmoved", 0), 7);
});

test("a check of the wrong type is logged", async () => {
  await startWithSelector("limit");
  assert.equal(await client.getBooleanValue("limit", true), true);
  assert.match(warnings.join(), /"limit" is not of type boolean/);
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
