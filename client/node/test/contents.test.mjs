// What a report says about some checks, and when it is due.
import assert from "node:assert/strict";
import { test } from "node:test";
import { contentsOf } from "../dist/contents.js";
import { Recorder } from "../dist/recorder.js";
import { PAUSE_MS, Schedule } from "../dist/schedule.js";
import { FlagStore } from "../dist/store.js";

/** Gives a store some flags. A name that ends in a dot is a group. */
function fill(store, names) {
  store.restore({ flags: names.map((name) => [name.replace(/\.$/, ""), { is_group: name.endsWith(".") }]) });
}

function recorderWith(names) {
  const store = new FlagStore();
  fill(store, names);
  return new Recorder(store);
}

function numbered(prefix, count) {
  return Array.from({ length: count }, (_, number) => `${prefix}${number}`);
}

function check(recorder, names, context = {}) {
  for (const name of names) recorder.record("boolean", name, false, context);
}

function reported(recorder, selector = "") {
  return JSON.parse(JSON.stringify(contentsOf(recorder, selector)));
}

function namesIn({ checks }) {
  return checks.flatMap(({ names }) => names);
}

function attributesAfter(...contexts) {
  const recorder = recorderWith(["nav"]);
  for (const context of contexts) check(recorder, ["nav"], context);
  return reported(recorder).checks[0].attributes;
}

test("names with the same facts share an entry, and only a boolean default is sent", () => {
  const recorder = recorderWith(["nav", "ads", "limit"]);
  check(recorder, ["nav", "ads"]);
  recorder.record("boolean", "ads", true, {});
  recorder.record("number", "limit", 5, {});
  assert.deepEqual(reported(recorder).checks, [
    { names: ["nav", "ads"], type: "boolean", default: false, attributes: [] },
    { names: ["ads"], type: "boolean", default: true, attributes: [] },
    { names: ["limit"], type: "number", attributes: [] },
  ]);
});

test("a known check is no reason for another report", () => {
  const recorder = recorderWith(["nav"]);
  const context = { targetingKey: "ann", plan: "pro", "odd key": 1, country: undefined };
  check(recorder, ["nav", "missing"], context);
  const { version } = recorder;
  check(recorder, ["nav", "missing"], context);
  assert.equal(recorder.version, version);
});

test("the attributes of all checks add up, without those that are undefined or null", () => {
  assert.deepEqual(attributesAfter({ targetingKey: undefined, plan: undefined }, { targetingKey: null }), []);
  assert.deepEqual(attributesAfter({ plan: "", os: null }, { targetingKey: "ann", age: 0 }), [
    "targetingKey",
    "age",
    "plan",
  ]);
});

test("an odd key becomes a star, and takes no room", () => {
  const odd = [...numbered("", 40), "", "*", "a b", "é", "plan\n", "a".repeat(65)];
  const context = Object.fromEntries([...odd, Symbol("s"), "__proto__", "constructor"].map((key) => [key, 1]));
  assert.deepEqual(attributesAfter(context), ["__proto__", "constructor", "*"]);
});

test("too many attributes do not crowd out the user", () => {
  const attributes = attributesAfter(Object.fromEntries(numbered("a", 32).map((key) => [key, 1])), {
    targetingKey: "ann",
  });
  assert.equal(attributes.length, 33);
  assert.equal(attributes[0], "targetingKey");
  assert.equal(attributes.at(-1), "*");
});

test("a check without a name or a context does not throw", () => {
  const recorder = recorderWith(["nav"]);
  recorder.record("boolean", undefined, false, {});
  recorder.record("boolean", "nav", undefined, null);
  assert.deepEqual(reported(recorder).checks, [{ names: ["nav"], type: "boolean", attributes: [] }]);
});

test("a missing name is sent only for a flag or a variant that looks like an identifier", () => {
  const recorder = recorderWith(["shop.", "shop.nav", "shop.users.", "limits."]);
  check(recorder, ["shop.check_out", "shop.users.ann@example.com", "shop.users.7", "a".repeat(101)]);
  recorder.record("number", "shop.nav.variant", 0, {});
  recorder.record("string", "limits.acme.daily", "", {});
  const contents = reported(recorder);
  assert.deepEqual(namesIn(contents), ["shop.check_out", "shop.nav.variant"]);
  assert.deepEqual(contents.missing_in, ["shop.users", "", "limits"]);
});

test("ten missing names are sent per group, and a hundred in all", () => {
  const groups = numbered("g", 12).map((name) => `${name}.`);
  const recorder = recorderWith(groups);
  for (const group of groups) check(recorder, numbered(`${group}f`, 11));
  const expected = groups.slice(0, 10).flatMap((group) => numbered(`${group}f`, 10));
  assert.deepEqual(namesIn(reported(recorder)), expected);
});

test("a setting that is created after its check is sent by name", () => {
  const recorder = recorderWith([]);
  recorder.record("number", "limit", 0, {});
  fill(recorder.store, ["limit"]);
  assert.deepEqual(namesIn(reported(recorder)), ["limit"]);
});

test("missing names leave room for those that exist", () => {
  const recorder = recorderWith(["nav", "limits.", "quotas."]);
  for (const name of [...numbered("limits.u", 11_000), "quotas.u"]) recorder.record("number", name, 0, {});
  check(recorder, ["nav"]);
  assert.equal(recorder.byName.size, 1001);
  const contents = reported(recorder);
  assert.deepEqual(namesIn(contents), ["nav"]);
  assert.deepEqual(contents.missing_in, ["limits", "quotas"]);
  assert.equal(contents.partial, false);
});

test("no name counts as missing before the first flags", () => {
  const recorder = new Recorder(new FlagStore());
  const names = numbered("f", 1500);
  check(recorder, names);
  fill(recorder.store, names);
  assert.deepEqual(namesIn(reported(recorder)), names);
});

const EXCESSES = {
  "too many names": [numbered("f", 10_001), [false]],
  "too many ways of checking": [numbered("f", 7000), [false, true, undefined]],
  "too many bytes": [numbered("é".repeat(200), 3000), [false]],
  "too long a name": [["f".repeat(257)], [false]],
};

for (const [excess, [names, defaults]] of Object.entries(EXCESSES)) {
  test(`a report with ${excess} is cut, and says so`, () => {
    const recorder = recorderWith(names);
    for (const name of names) for (const fallback of defaults) recorder.record("boolean", name, fallback, {});
    const contents = reported(recorder);
    assert.equal(contents.partial, true);
    assert.ok(namesIn(contents).length <= 20_000);
    assert.ok(Buffer.byteLength(JSON.stringify(contents)) <= 1024 * 1024);
  });
}

for (const [selector, expected] of [
  ["", []],
  ["shop", ["shopping", "billing.tax"]],
  [".shop, flagSetId=billing,", ["shopping"]],
  ["shop,.", []],
]) {
  test(`the selector "${selector}" cannot receive [${expected}]`, () => {
    const recorder = recorderWith(["in_flag_set"]);
    check(recorder, ["in_flag_set", "shop.typo", "shopping", "billing.tax"]);
    const checks = reported(recorder, selector).checks.filter(({ unselected }) => unselected);
    assert.deepEqual(namesIn({ checks }), expected);
  });
}

/** Returns the seconds until the next repetition after each status, for a sender that looks after each pause. */
function waitsAfter(schedule, statuses) {
  return statuses.map((status) => {
    schedule.noteStatus(status, 0);
    let nowMs = PAUSE_MS;
    while (!schedule.isRepeatDue(nowMs)) nowMs += PAUSE_MS;
    return nowMs / 1000;
  });
}

test("failures are retried with growing pauses, until a success", () => {
  const schedule = new Schedule();
  const waits = waitsAfter(schedule, [429, 500, 503, 503, 503, 503, 503, 503, 503]);
  assert.deepEqual(waits, [4, 8, 16, 32, 64, 128, 256, 300, 300]);
  assert.equal(schedule.allowsChanges(), false);
  assert.equal(waitsAfter(schedule, [200, 503])[1], 4);
});

for (const status of [200, 403, 404, 413]) {
  test(`after status ${status}, a report is repeated in 4 to 5 minutes`, () => {
    const schedule = new Schedule();
    const [seconds] = waitsAfter(schedule, [status]);
    assert.ok(seconds >= 240 && seconds <= 300, `${seconds} s`);
    assert.equal(schedule.allowsChanges(), status === 200);
  });
}
