// The reports that a provider sends to a scripted node. Each test has its own node, so they can wait concurrently.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { EventEmitter, once } from "node:events";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import { json } from "node:stream/consumers";
import { describe, test } from "node:test";
import timers from "node:timers";
import { promisify } from "node:util";
import { OpenFeature, ProviderEvents } from "@openfeature/server-sdk";
import { OneValueProvider } from "onevalue-provider";

const { version } = createRequire(import.meta.url)("../package.json");

const FLAGS = { shop: {}, "shop.checkout": true, "shop.title": "Shop", limits: {}, "limits.default": 5 };
const TIME_MAX_MS = 60_000;
const HEARTBEAT_INTERVAL_MS = 1000;

/** Stretches the provider's deadlines, here and in scripts. On a busy machine, a last report may take seconds. */
const PATIENCE = 10;
globalThis.setTimeout = (callback, ms) => timers.setTimeout(callback, PATIENCE * ms);

function entryOf(name, value) {
  const definition = { state: "ENABLED", variants: { value }, defaultVariant: "value" };
  return { definition, key: name.split("."), sources: [], switches: [], is_group: typeof value === "object" };
}

function eventOf(values) {
  const flags = Object.fromEntries(Object.entries(values).map(([name, value]) => [name, entryOf(name, value)]));
  const empty = { groups: {}, cursor: {}, stage: {}, metadata: {}, shared: {}, overridden: [], behind: null };
  const event = { tag: "1-a", time: 1, is_written: true, flags, ...empty };
  return `event: flags\ndata: ${JSON.stringify(event)}\n\n`;
}

/** A provider that gets no response within a second opens more streams, and keeps any one. So all get each event. */
class Node extends EventEmitter {
  streams = [];
  reports = [];
  values = { ...FLAGS };
  isDown = false;
  respond = (response) => response.end("{}");

  static async start(t) {
    const node = new Node();
    const server = createServer((request, response) => void node.#serve(request, response)).listen(0, "127.0.0.1");
    t.after(() => server.close().closeAllConnections());
    const heartbeats = setInterval(() => node.#write(":\n\n"), HEARTBEAT_INTERVAL_MS);
    t.after(() => clearInterval(heartbeats));
    await once(server, "listening");
    node.url = `127.0.0.1:${server.address().port}`;
    return node;
  }

  async #serve(request, response) {
    if (request.url === "/v1/usage") {
      this.reports.push(await json(request));
      this.respond(response);
      this.emit("report", this.reports.at(-1));
    } else if (this.isDown) {
      response.writeHead(503).end();
      this.emit("refusal");
    } else {
      this.streams.push({ headers: request.headers, response });
      response.write(eventOf(this.values));
    }
  }

  send(values) {
    Object.assign(this.values, values);
    this.#write(eventOf(values));
  }

  #write(text) {
    for (const { response } of this.streams) response.write(text);
  }

  dropStreams() {
    for (const { response } of this.streams) response.destroy();
  }

  async nextReport() {
    return (await once(this, "report"))[0];
  }

  processIds() {
    return [...new Set(this.streams.map(({ headers }) => headers["onevalue-process"]))];
  }
}

function providerOf(t, node) {
  const provider = new OneValueProvider({ url: node.url, name: "orders", select: "shop,limits", cacheDir: false });
  t.after(() => provider.onClose());
  return provider;
}

async function start(t) {
  const node = await Node.start(t);
  const provider = providerOf(t, node);
  await OpenFeature.setProviderAndWait(t.name, provider);
  return { node, provider, client: OpenFeature.getClient(t.name) };
}

/** Runs a script to its end. `start()` gives it a client. */
function run(node, code, variables = {}) {
  const script = `
    globalThis.setTimeout = (callback, ms) => require("node:timers").setTimeout(callback, ${PATIENCE} * ms);
    const { OpenFeature } = require("@openfeature/server-sdk");
    async function start(domain = "main") {
      await OpenFeature.setProviderAndWait(domain, new (require("onevalue-provider").OneValueProvider)());
      return OpenFeature.getClient(domain);
    }
    (async () => { ${code} })();`;
  const env = { ONEVALUE_URL: node.url, ONEVALUE_CACHE_DIR: "no", ...variables };
  return promisify(execFile)(process.execPath, ["-e", script], {
    cwd: new URL("..", import.meta.url),
    env,
    timeout: TIME_MAX_MS,
  });
}

const CHECK = 'console.log(await (await start()).getBooleanValue("shop.checkout", false));';

function namesIn({ checks }) {
  return checks.flatMap(({ names }) => names);
}

const withoutAge = (report) => ({ ...report, connected_s: 0 });

describe("reports", { concurrency: true, timeout: 2 * TIME_MAX_MS }, () => {
  test("a running program reports its checks, and then a new fact", async (t) => {
    const { node, client } = await start(t);
    await client.getBooleanValue("shop.checkout", false, {
      targetingKey: "ann",
      plan: "pro",
      os: undefined,
      id: null,
    });
    const { connected_s: connectedS, ...report } = await node.nextReport();
    assert.ok(Number.isInteger(connectedS));
    assert.deepEqual(report, {
      program: "orders",
      select: "shop,limits",
      version,
      checks: [{ names: ["shop.checkout"], type: "boolean", default: false, attributes: ["targetingKey", "plan"] }],
      missing_in: [],
      partial: false,
    });
    assert.equal(node.streams[0].headers["onevalue-usage"], "reports");
    await client.getNumberValue("limits.default", 0);
    assert.deepEqual(namesIn(await node.nextReport()), ["shop.checkout", "limits.default"]);
  });

  test("a setting is reported by name once it is created", async (t) => {
    const { node, client } = await start(t);
    await client.getNumberValue("limits.daily", 0);
    assert.deepEqual((await node.nextReport()).missing_in, ["limits"]);
    node.send({ "limits.daily": 1 });
    assert.deepEqual(namesIn(await node.nextReport()), ["limits.daily"]);
  });

  test("a failed report is retried", async (t) => {
    const { node } = await start(t);
    node.respond = (response) => response.destroy();
    assert.deepEqual(withoutAge(await node.nextReport()), withoutAge(await node.nextReport()));
  });

  test("a new stream gets the report again, even after a refusal", async (t) => {
    const { node } = await start(t);
    node.respond = (response) => response.writeHead(404).end();
    const first = await node.nextReport();
    node.dropStreams();
    assert.deepEqual(withoutAge(await node.nextReport()), withoutAge(first));
  });

  test("a refusal stops the last report", async (t) => {
    const { node, provider } = await start(t);
    node.respond = (response) => response.writeHead(403).end();
    await node.nextReport();
    for (const value of [1, 2]) {
      // The first change may overtake the refusal, which has its own connection.
      node.send({ "limits.default": value });
      await new Promise((resolve) => provider.events.addHandler(ProviderEvents.ConfigurationChanged, resolve));
    }
    await provider.onClose();
    assert.equal(node.reports.length, 1);
  });

  test("a check during the start is reported, by a hook that does not stay", async (t) => {
    const node = await Node.start(t);
    const provider = providerOf(t, node);
    OpenFeature.setProvider(t.name, provider);
    const details = await OpenFeature.getClient(t.name).getStringDetails("shop.title", "", { plan: "pro" });
    assert.equal(details.errorCode, "PROVIDER_NOT_READY");
    const { checks } = await node.nextReport();
    assert.deepEqual(checks, [{ names: ["shop.title"], type: "string", attributes: ["plan"] }]);
    assert.deepEqual(provider.hooks, []);
  });

  test("a provider that has lost its stream sends no last report", async (t) => {
    t.mock.method(console, "warn", () => undefined);
    const { node, provider } = await start(t);
    node.isDown = true;
    node.dropStreams();
    await once(node, "refusal");
    await provider.onClose();
    assert.ok(node.reports.every(({ ended }) => !ended));
  });

  for (const [ending, code] of Object.entries({
    "by itself": CHECK,
    "with close": `${CHECK} await OpenFeature.close();`,
    "with close in beforeExit": `${CHECK} process.once("beforeExit", () => OpenFeature.close());`,
  })) {
    test(`a script that ends ${ending} sends one last report`, async (t) => {
      const node = await Node.start(t);
      assert.deepEqual(await run(node, code), { stdout: "true\n", stderr: "" });
      const last = node.reports.filter(({ ended }) => ended);
      assert.deepEqual(last.map(namesIn), [["shop.checkout"]]);
      assert.equal(last[0].ended, node.processIds()[0]);
    });
  }

  test("a check after the last report causes another", async (t) => {
    const node = await Node.start(t);
    const late = 'setImmediate(() => client.getStringValue("shop.title", ""))';
    await run(node, `const client = await start(); process.once("beforeExit", () => ${late});`);
    assert.deepEqual(namesIn(node.reports.findLast(({ ended }) => ended)), ["shop.title"]);
  });

  test("a script waits only for its deadline if the node does not respond", async (t) => {
    const node = await Node.start(t);
    node.respond = () => undefined;
    // A busy machine makes wall time meaningless, so the script prints the delay of each timer that it starts.
    const spy = `const { setTimeout } = require("node:timers");
      globalThis.setTimeout = (callback, ms) => (console.log(ms), setTimeout(callback, ms));`;
    assert.deepEqual(await run(node, `await start(); ${spy}`), { stdout: "900\n", stderr: "" });
  });

  test("many providers from many copies of the package share one listener", async (t) => {
    const node = await Node.start(t);
    const code = `for (let count = 0; count < 12; count++) {
        for (const file of Object.keys(require.cache)) if (!file.includes("node_modules")) delete require.cache[file];
        await start("domain" + count);
      }
      console.log(process.listenerCount("beforeExit"));`;
    assert.deepEqual(await run(node, code), { stdout: "1\n", stderr: "" });
    assert.equal(node.reports.filter(({ ended }) => ended).length, 12);
  });

  test("ONEVALUE_USAGE=no turns off the reports and the header", async (t) => {
    const node = await Node.start(t);
    await run(node, CHECK, { ONEVALUE_USAGE: "no" });
    assert.deepEqual(node.reports, []);
    assert.equal(node.streams[0].headers["onevalue-usage"], undefined);
  });
});

// These have no pause to wait for, and must not share the second of a last report with other tests.
test("a provider that is initialized again ends each stream's process, and keeps its facts", async (t) => {
  const { node, provider, client } = await start(t);
  await client.getBooleanValue("shop.checkout", false);
  await Promise.all([node.nextReport(), provider.initialize()]);
  await provider.onClose();
  const last = node.reports.filter(({ ended }) => ended);
  assert.deepEqual(last.map(({ ended }) => ended).sort(), node.processIds().sort());
  assert.deepEqual(last.map(namesIn), [["shop.checkout"], ["shop.checkout"]]);
});

test("no report has a user or an attribute's value, even if a setting's name was built from one", async (t) => {
  let seed = 101;
  function pick(items) {
    seed = (seed * 48_271) % 2_147_483_647;
    return items[seed % items.length];
  }
  const marks = ["acme", "acme-7", "ann@acme.example", "acme corp", "ACME_eu", "7acme"];
  const node = await Node.start(t);
  const provider = providerOf(t, node);
  const client = OpenFeature.getClient(t.name);
  async function checkAtRandom(count) {
    for (let number = 0; number < count; number++) {
      const mark = `${pick(marks)}${pick(["", number])}`;
      const context = { targetingKey: pick(marks), plan: mark, org: { [mark]: [mark] }, [`${mark}@`]: true };
      const setting = pick([`limits.${mark}`, `limits.${mark}.daily`, `${mark}.limit`, mark, "limits.default"]);
      await pick([
        () => client.getNumberValue(setting, 0, context),
        () => client.getStringValue(setting, mark, context),
        () => client.getObjectValue(setting, { mark }, context),
        () => client.getBooleanValue(pick(["shop.checkout", "shop.typo", `shop.${mark}@x`]), false, context),
      ])();
    }
  }
  const started = OpenFeature.setProviderAndWait(t.name, provider);
  await checkAtRandom(200);
  await started;
  await checkAtRandom(5000); // more missing names than the recorder keeps
  await provider.onClose();
  assert.deepEqual(
    new Set(namesIn(node.reports.find(({ ended }) => ended))),
    new Set(["shop.checkout", "shop.typo", "limits.default"]),
  );
  assert.doesNotMatch(JSON.stringify(node.reports), /acme/i);
});
