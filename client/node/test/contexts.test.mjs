// Attributes that are not JSON. The conformance scenarios compare the results with those of the Python client.
import assert from "node:assert/strict";
import { test } from "node:test";
import { CompiledFlags } from "../dist/evaluation.js";

class Id {
  #text;
  constructor(text) {
    this.#text = text;
  }
  get text() {
    return this.#text;
  }
  toString() {
    return this.#text;
  }
}

function matches(test, context) {
  const targeting = { if: [test, "on", "off"] };
  const definition = { state: "ENABLED", variants: { on: true, off: false }, defaultVariant: "off", targeting };
  const flags = new CompiledFlags({ get: () => ({ definition }), rulesUsedBy: () => new Map() });
  return flags.getFlag("nav").evaluate(Object.freeze(context)).value;
}

const isListed = (path, listed) => ({ some: [{ merge: [{ var: path }, []] }, { in: [{ var: "" }, [listed]] }] });

test("a BigInt is a number, or a string if a number would lose digits", () => {
  assert.ok(matches(isListed("org", 1001), { org: 1001n }));
  assert.ok(matches(isListed("org", "9007199254740993"), { org: 9007199254740993n }));
  assert.ok(!matches(isListed("org", 9007199254740992), { org: 9007199254740993n }));
  assert.ok(matches({ starts_with: [{ var: "targetingKey" }, "10"] }, { targetingKey: 1001n }));
});

test("an id counts as it prints, at any depth", () => {
  const id = new Id("65f1");
  for (const org of [id, [id], new Set([id]), Buffer.from("65f1")]) {
    assert.ok(matches(isListed("org", "65f1"), { org }));
  }
  assert.ok(matches(isListed("org.id", "65f1"), { org: Object.freeze({ id }) }));
});

test("NaN is missing", () => {
  assert.ok(matches({ "===": [{ var: "plan" }, null] }, { plan: NaN }));
});

test("an object whose fields a flag reads keeps them", () => {
  const org = Object.assign(new Id("acme"), { id: 7n });
  assert.ok(matches({ and: [isListed("org.id", 7), isListed("org.text", "acme")] }, { org }));
  assert.ok(matches({ some: [{ var: "orgs" }, { "===": [{ var: "text" }, "acme"] }] }, { orgs: [org] }));
  assert.equal(org.id, 7n);
});

test("a date is the string that Python prints for that time in UTC", () => {
  const since = new Date("2027-01-10T04:00:00+01:00");
  assert.ok(matches(isListed("since", "2027-01-10 03:00:00+00:00"), { since }));
  assert.ok(matches(isListed("since", "1970-01-01 00:00:00.250000+00:00"), { since: [new Date(250)] }));
  assert.ok(matches({ starts_with: [{ var: "since" }, "2027-01"] }, { since }));
  assert.ok(matches({ "===": [{ var: "since" }, null] }, { since: new Date(NaN) }));
});

test("a plain object does not become a string", () => {
  for (const since of [{}, Object.create(null)]) {
    assert.equal(matches({ starts_with: [{ var: "since" }, ""] }, { since }), false);
  }
});

test("an attribute that the flag does not read is not touched", () => {
  assert.ok(matches(isListed("org", 1), { org: 1n, session: { toString: assert.fail } }));
});
