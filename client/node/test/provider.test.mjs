// The provider against scripted nodes. OneValue's end-to-end tests run it against real ones.
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import http, { createServer } from "node:http";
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

function send(response, value) {
  const definition = { state: "ENABLED", variants: { value }, defaultVariant: "value" };
  const flags = { limit: { definition, key: ["limit"], sources: [["limit"]], switches: [] } };
  const empty = { groups: {}, cursor: {}, stage: {}, metadata: {}, oversized: [], overridden: [], behind: null };
  const event = { tag: `${value}-a`, time: 1, is_written: true, flags, ...empty };
  response.write(`event: flags\ndata: ${JSON.stringify(event)}\n\n`);
}

function start(...urls) {
  return OpenFeature.setProviderAndWait(new OneValueProvider({ url: urls.join(), cacheDir: "" }));
}

function next(event) {
  return new Promise((resolve) => client.addHandler(event, resolve));
}

const FAILURES = {
  "is silent": () => undefined,
  "is of an older release": (response) => response.writeHead(404).end(),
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

/** A node that emits each stream's response as "stream", and each receipt as "receipt". */
async function nodeWith(fitness) {
  const scripted = new EventEmitter();
  scripted.url = await node(async (response, request) => {
    if (fitness) response.setHeader("OneValue-Fitness", JSON.stringify(fitness));
    const isDeclined = fitness === PARTITIONED && request.headers["onevalue-fitness"] === "required";
    if (request.url === "/v1/flags" && !isDeclined) return scripted.emit("stream", response);
    if (request.url === "/v1/heartbeat") scripted.emit("receipt", await json(request));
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

async function startWithSelector(select) {
  const url = await node((response) => send(response, 1));
  await OpenFeature.setProviderAndWait(new OneValueProvider({ url, select, cacheDir: "" }));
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
