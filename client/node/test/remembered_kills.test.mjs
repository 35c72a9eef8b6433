// A program that has named no cache directory restarts during an outage.
import assert from "node:assert/strict";
import { once } from "node:events";
import * as fs from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { afterEach, beforeEach, mock, test } from "node:test";
import { OpenFeature, ProviderEvents, ProviderStatus } from "@openfeature/server-sdk";
import { OneValueProvider } from "onevalue-provider";

const client = OpenFeature.getClient();
const constant = (value) => ({ state: "ENABLED", variants: { value }, defaultVariant: "value" });
const FOR_ANN = {
  state: "ENABLED",
  variants: { on: true, off: false },
  defaultVariant: "off",
  targeting: { if: [{ "==": [{ var: "targetingKey" }, "ann"] }, "on", "off"] },
};
const SAVED = { killed: constant(false), launched: constant(true), limit: constant(5), nav: FOR_ANN };

let base, server, respond, warnings;

function switchesOf(name, { variants: { value } }) {
  return typeof value === "boolean" ? [[[name], value]] : [];
}

function send(response, definitions, generation = 7, more = {}) {
  const entries = Object.entries(definitions).map(([name, definition]) => [
    name,
    { definition, key: [name], sources: [[name]], switches: switchesOf(name, definition) },
  ]);
  const empty = { groups: {}, stage: {}, metadata: {}, shared: {}, overridden: [], behind: null };
  const state = { tag: `${generation}-a`, time: generation, is_written: generation > 0 };
  const event = { ...state, flags: Object.fromEntries(entries), cursor: { state: [generation, 1, 1, ""] }, ...empty };
  response.write(`event: flags\ndata: ${JSON.stringify({ ...event, ...more })}\n\n`);
}

const refuse = (response) => response.writeHead(503).end();

/** Returns before the provider is ready, with the promise for that. */
async function beginRestart(nextRespond, options = {}) {
  await OpenFeature.clearProviders();
  respond = nextRespond;
  const url = `127.0.0.1:${server.address().port}`;
  return { ready: OpenFeature.setProviderAndWait(new OneValueProvider({ url, cacheDir: "", ...options })) };
}

async function restart(nextRespond, options) {
  const { ready } = await beginRestart(nextRespond, options);
  await ready;
}

function next(event) {
  return new Promise((resolve) => client.addHandler(event, resolve));
}

beforeEach(async () => {
  base = process.env.CACHE_DIRECTORY = fs.mkdtempSync(join(tmpdir(), "onevalue-"));
  warnings = [];
  mock.method(console, "warn", (line) => warnings.push(line));
  server = createServer((request, response) => {
    if (request.url === "/v1/usage") response.end("{}");
    else respond(response, request);
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  await restart((response) => send(response, SAVED));
});

afterEach(async () => {
  await OpenFeature.clearProviders();
  server.close().closeAllConnections();
  fs.rmSync(base, { recursive: true });
});

test("the directory and its file are private", () => {
  const directory = join(base, "onevalue");
  const [name] = fs.readdirSync(directory);
  assert.equal(fs.statSync(directory).mode & 0o777, 0o700);
  assert.equal(fs.statSync(join(directory, name)).mode & 0o777, 0o600);
});

test("a killed flag stays off while the provider is in error", async () => {
  await restart(refuse);
  await next(ProviderEvents.Error);
  assert.equal(client.providerStatus, ProviderStatus.ERROR);
  assert.equal(await client.getBooleanValue("killed", true), false);
  assert.match(warnings[0], /defaults, except for the flags that are off in /);
});

test("the file turns nothing on, and supplies no setting", async () => {
  await restart(refuse);
  assert.equal(await client.getBooleanValue("launched", false), false);
  assert.equal((await client.getBooleanDetails("launched", true)).errorCode, "PROVIDER_NOT_READY");
  assert.equal(await client.getBooleanValue("missing", true), true);
  assert.equal(await client.getBooleanValue("limit", true), true);
  assert.equal(await client.getNumberValue("limit", 1), 1);
});

test("a flag is off for the users outside its audience", async () => {
  await restart(refuse);
  assert.equal(await client.getBooleanValue("nav", true, { targetingKey: "bob" }), false);
  assert.equal(await client.getBooleanValue("nav", true, { targetingKey: "ann" }), true);
  assert.equal(await client.getBooleanValue("nav", false, { targetingKey: "ann" }), false);
});

for (const isNamed of [false, true]) {
  test(`a killed flag is off before the provider is ready, with ${isNamed ? "a named" : "the default"} directory`, async () => {
    const options = isNamed ? { cacheDir: base } : {};
    await restart((response) => send(response, SAVED), options);
    await beginRestart(() => undefined, options);
    assert.equal(await client.getBooleanValue("killed", true), false);
    assert.equal(await client.getBooleanValue("launched", true), true);
    assert.equal(client.providerStatus, ProviderStatus.NOT_READY);
  });
}

test("a node gets the file's cursor, but does not count the program as having that state", async () => {
  let headers, cursor;
  await restart(async (response, request) => {
    ({ headers } = request);
    cursor = await json(request);
    refuse(response);
  });
  assert.deepEqual(cursor, { state: [7, 1, 1, ""] });
  assert.equal(headers["onevalue-cache"], "outdated");
  assert.equal(headers["onevalue-held"], undefined);
});

test("a kill that the node lacks stays through two restarts, unlike the file's other values", async () => {
  const behind = { written: [], stage: "drop", cursor: {}, reaches_all: true };
  for (let count = 0; count < 2; count++) {
    await restart((response) => send(response, { killed: constant(true), limit: constant(9) }, 6, { behind }));
    assert.equal(await client.getBooleanValue("killed", true), false);
    assert.equal(await client.getBooleanValue("launched", false), false);
    assert.equal(await client.getNumberValue("limit", 1), 9);
  }
});

test("a state of another history replaces the file's, even an older one", async () => {
  await restart((response) => send(response, { killed: constant(true) }, 1));
  assert.equal(await client.getBooleanValue("killed", false), true);
  await restart(refuse);
  assert.equal(await client.getBooleanValue("killed", true), true);
});

test("a node with only its initial value erases neither the kill nor the file", async () => {
  await restart((response) => send(response, { killed: constant(true), limit: constant(9) }, 0));
  assert.equal(await client.getBooleanValue("killed", true), false);
  assert.equal(await client.getNumberValue("limit", 1), 9);
  await restart(refuse);
  assert.equal(await client.getBooleanValue("killed", true), false);
});

test("the first write at such a node ends the kill, with an event", async () => {
  let stream;
  await restart((response) => send((stream = response), { killed: constant(true) }, 0));
  send(stream, {}, 1);
  assert.ok((await next(ProviderEvents.ConfigurationChanged)).flagsChanged.includes("killed"));
  assert.equal(await client.getBooleanValue("killed", false), true);
});

test("a program without a cache uses its default", async () => {
  await restart(refuse, { cacheDir: false });
  assert.equal(await client.getBooleanValue("killed", true), true);
});

function savedPath() {
  const directory = join(base, "onevalue");
  return join(directory, fs.readdirSync(directory)[0]);
}

test("a file that anyone can change is ignored, and an outage says so", async () => {
  await OpenFeature.clearProviders();
  fs.chmodSync(savedPath(), 0o666);
  await restart(refuse);
  assert.equal(await client.getBooleanValue("killed", true), true);
  assert.match(warnings[0], /ignoring the cache file .*another user/);
});

const CHANGES = {
  "a kill": [{ launched: constant(false) }, "8-a"],
  "the end of a kill": [{ killed: constant(true) }, "8-a"],
  "another audience": [{ nav: { ...FOR_ANN, targeting: { if: [false, "on", "off"] } } }, "8-a"],
  "a setting": [{ limit: constant(0) }, "7-a"],
  "a new switch that is on": [{ added: constant(true) }, "7-a"],
};

for (const [name, [definitions, tag]] of Object.entries(CHANGES)) {
  test(`${name} is ${tag === "8-a" ? "saved" : "not saved"} at once`, async () => {
    let stream;
    await restart((response) => send((stream = response), SAVED));
    send(stream, definitions, 8);
    await next(ProviderEvents.ConfigurationChanged);
    await OpenFeature.clearProviders();
    const [, body] = fs.readFileSync(savedPath(), "utf8").split("\n");
    assert.equal(JSON.parse(body).tag, tag);
  });
}
