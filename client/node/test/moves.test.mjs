// The time that each URL gets in the first search after a silence. Loopback has no distance, so the test is the network.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Mover } from "../dist/moves.js";

const GOOD = { can_write: true, has_majority: true, has_document: true, cluster_name: "", founded: 1 };
const ROUND_TRIPS_MS = { first: 1, second: 90, third: 150 };

/** Freezes the first node. Returns the URLs that are queried, and the URL at which the program then opens a stream. */
async function search(measured) {
  const queried = [];
  const ended = new AbortController();
  const keepAlive = setInterval(() => undefined, 1000);
  const chosen = await new Promise((resolve) => {
    const nodes = {
      settings: { urls: Object.keys(ROUND_TRIPS_MS) },
      names: { own: "" },
      responseTimeMs: (url) => 250 + (measured.has(url) ? 4 * ROUND_TRIPS_MS[url] : 0),
      async query(url, ms) {
        queried.push(url);
        measured.add(url);
        return url !== "first" && ms > 3 * ROUND_TRIPS_MS[url] ? { status: 200, fitness: GOOD } : undefined;
      },
      open(url) {
        ended.abort();
        resolve(url);
      },
    };
    const program = { request: () => ({}), facts: () => undefined };
    new Mover(nodes, { url: "first", receivedMs: 0 }, program, ended.signal).noteAnnouncement(
      '{"fast_heartbeat_s":0}',
    );
  });
  clearInterval(keepAlive);
  return { queried, chosen };
}

test("a farther node has time for its own round trips", async () => {
  const { queried, chosen } = await search(new Set(["first", "second"]));
  assert.equal(chosen, "second");
  assert.equal(queried.filter((url) => url === "second").length, 1);
});

test("a node that proves to be far is queried again before the next", async () => {
  const { chosen } = await search(new Set(["first"]));
  assert.equal(chosen, "second");
});
