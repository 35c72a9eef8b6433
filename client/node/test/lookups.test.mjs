import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { Lookups } from "../dist/lookups.js";

const ADDRESSES = [{ address: "127.0.0.1", family: 4 }];
let lookups, started;

beforeEach(() => {
  started = [];
  lookups = new Lookups((host) => new Promise((resolve, reject) => started.push({ host, resolve, reject })));
});

test("attempts share a lookup until it ends", async () => {
  const attempts = [lookups.addressesOf("n1"), lookups.addressesOf("n1")];
  assert.equal(started.length, 1);
  started[0].resolve(ADDRESSES);
  assert.deepEqual(await Promise.all(attempts), [ADDRESSES, ADDRESSES]);
  lookups.addressesOf("n1");
  assert.equal(started.length, 2);
});

test("the result of a slow lookup serves the next attempt", async (context) => {
  const first = lookups.addressesOf("n1");
  const laterMs = performance.now() + 9000;
  context.mock.method(performance, "now", () => laterMs);
  started[0].resolve(ADDRESSES);
  await first;
  assert.deepEqual(await lookups.addressesOf("n1"), ADDRESSES);
});

test("a lookup that outlasts a fitness query serves the next query", async (context) => {
  const first = lookups.addressesOf("n1");
  const laterMs = performance.now() + 2000;
  context.mock.method(performance, "now", () => laterMs);
  started[0].resolve(ADDRESSES);
  await first;
  lookups.addressesOf("n1");
  assert.equal(started.length, 1);
});

test("failing names take turns, and do not delay another name", async () => {
  const tryBoth = () => Promise.allSettled([lookups.addressesOf("n1"), lookups.addressesOf("n2")]);
  const hosts = () => started.map(({ host }) => host);
  const failures = tryBoth();
  for (const { reject } of started.splice(0)) reject(new Error("EAI_AGAIN"));
  await failures;
  tryBoth();
  await nextTurn();
  lookups.addressesOf("n3");
  assert.deepEqual(hosts(), ["n1", "n3"]);
  started[0].reject(new Error("EAI_AGAIN"));
  await nextTurn();
  assert.deepEqual(hosts(), ["n1", "n3", "n2"]);
});
