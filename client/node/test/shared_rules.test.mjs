// Segments and other shared rules, which a node sends only once.
import assert from "node:assert/strict";
import { test } from "node:test";
import { FlagdCore } from "@openfeature/flagd-core";
import { CompiledFlags } from "../dist/evaluation.js";
import { FlagStore } from "../dist/store.js";

/** A segment with one user, whose name is also the rule's id. */
function segment(user) {
  return { [user]: { rule: { in: [{ var: "targetingKey" }, [user]] }, uses: [] } };
}

function flag(name, id) {
  const targeting = { if: [{ var: `$shared.${id}` }, "on", "off"] };
  const definition = { state: "ENABLED", variants: { on: true, off: false }, defaultVariant: "off", targeting };
  return { [name]: { definition, uses: [id], key: [name], sources: [[name]], switches: [] } };
}

function receive(store, fields) {
  const facts = { tag: "1-a", time: 1, is_written: true, cursor: {}, metadata: {}, shared: {}, overridden: [] };
  store.receive({ ...facts, flags: {}, groups: {}, stage: {}, behind: null, ...fields }, 0);
}

function storeWith(fields) {
  const store = new FlagStore();
  receive(store, fields);
  return store;
}

function check(store, name, targetingKey) {
  return new FlagdCore(new CompiledFlags(store)).resolveBooleanEvaluation(name, false, { targetingKey });
}

test("a later flag uses a rule of an earlier event", () => {
  const store = storeWith({ flags: flag("nav", "ann"), shared: segment("ann") });
  receive(store, { flags: flag("cart", "bob"), shared: segment("bob") });
  receive(store, { flags: flag("chat", "ann") });
  assert.equal(check(store, "chat", "ann").value, true);
});

test("a rule is dropped after its last use", () => {
  const store = storeWith({ flags: flag("nav", "ann"), shared: segment("ann") });
  receive(store, { flags: flag("nav", "bob"), shared: segment("bob") });
  assert.equal(store.rulesUsedBy([{ uses: ["ann"] }]).size, 0);
});

test("a program keeps its version of a segment at a node that lags, and takes the node's once it is written", () => {
  const store = storeWith({ flags: flag("nav", "ann"), shared: segment("ann") });
  const behind = { written: [], stage: "drop", cursor: {}, reaches_all: false };
  store.beginStream(store.presented);
  receive(store, { flags: flag("nav", "bob"), shared: segment("bob"), behind });
  assert.equal(check(store, "nav", "ann").value, true);
  receive(store, { behind: { ...behind, written: [["nav"]] } });
  assert.equal(check(store, "nav", "bob").value, true);
});

test("a rollout's version of a segment is read, but not saved", () => {
  const store = storeWith({ flags: flag("nav", "ann"), shared: segment("ann") });
  receive(store, { stage: flag("nav", "bob"), shared: segment("bob") });
  assert.equal(check(store, "nav", "bob").value, true);
  assert.deepEqual(store.saved().shared, Object.entries(segment("ann")));
});

test("an error in a shared rule is an error of its flag", () => {
  const store = storeWith({
    flags: flag("nav", "bad"),
    shared: { bad: { rule: { "+": [{ var: "targetingKey" }] }, uses: [] } },
  });
  assert.equal(check(store, "nav", "ann").errorCode, "GENERAL");
});
