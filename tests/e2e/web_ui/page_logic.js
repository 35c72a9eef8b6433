// What the modules of the live page do without a page: run in the browser by test_overview.py. Returns what is wrong.

const done = arguments[arguments.length - 1];
const wrong = [];

function same(found, expected, what) {
  const [a, b] = [JSON.stringify(found), JSON.stringify(expected)];
  if (a !== b) wrong.push(`${what}: ${a}, not ${b}`);
}

async function sse() {
  const { EventReader } = await import("/page/stream.js");
  const text = ": hello\r\nretry: 5\n\nevent: a\ndata: 1\ndata:2\n\nid: 7\n\ndata: x\r\revent: b\ndata:  y\n\ndata: cut";
  const expected = [{ name: "a", data: "1\n2" }, { name: "message", data: "x" }, { name: "b", data: " y" }];
  for (let size = 1; size <= text.length; size += 1) {
    const events = [];
    const reader = new EventReader((event) => events.push(event));
    for (let at = 0; at < text.length; at += size) reader.read(text.slice(at, at + size));
    same(events, expected, `events in pieces of ${size}`);
  }
}

async function names() {
  const { namesIn } = await import("/page/names.js");
  same(namesIn('ann, "Acme, Inc.";bob\r\nann\tBig Corp,'), ["ann", "Acme, Inc.", "bob", "Big Corp"], "separators");
  same(namesIn('1001 1002, "1 2"'), ["1001", "1002", "1 2"], "numbers");
  for (const array of ['["ann","bob"]', '[\n "ann",\n "bob",\n]', "['ann', 'bob']", "[ann, bob]"]) {
    same(namesIn(array), ["ann", "bob"], array);
  }
  same(namesIn("[9007199254740993, 2]"), ["9007199254740993", "2"], "an array of long numbers");
  same([namesIn("[bot]"), namesIn("a[1], b[2]")], [["[bot]"], ["a[1]", "b[2]"]], "brackets in names");
}

async function fields() {
  const { percentage } = await import("/page/fields.js");
  same(["0,5", "12,25 %", "0,125", "２５％", "1,000"].map(percentage), ["0.5%", "12.25%", "0.125%", "25%", "1,000%"], "commas");
  for (const [id, length] of [["change-reason", 66], ["message", 66], ["change-author", 21], ["author", 21]]) {
    const input = document.getElementById(id);
    input.value = `${"障".repeat(78)}!`;
    input.setSelectionRange(78, 78);
    input.dispatchEvent(new InputEvent("input"));
    same(input.value, `${"障".repeat(length)}!`, `too many bytes in ${id}`);
  }
}

async function backoff() {
  const { PAUSE_FIRST_MS, PAUSE_MAX_MS, pauseMs } = await import("/page/stream.js");
  same([pauseMs(1, 0), pauseMs(1, 1), pauseMs(2, 1)], [PAUSE_FIRST_MS / 2, PAUSE_FIRST_MS, 2 * PAUSE_FIRST_MS], "pauses");
  same([pauseMs(9, 1), pauseMs(9999, 1), pauseMs(9999, 0)], [PAUSE_MAX_MS, PAUSE_MAX_MS, PAUSE_MAX_MS / 2], "long ones");
}

async function json() {
  const { compared, syntaxErrorOf, indented, member, next, parsed, plain } = await import("/page/json.js");
  const whole = (text) => indented(parsed(text));
  same(whole('{"a":9007199254740993,"b":[],"c":{"d":"x, {\\"y\\": 1}"}}'),
    '{\n  "a": 9007199254740993,\n  "b": [],\n  "c": {\n    "d": "x, {\\"y\\": 1}"\n  }\n}', "indented");
  same(whole("-1.5e+300"), "-1.5e+300", "a number alone");
  same(whole("[1.10, 10.00, 1.05, 100, \"1.10\"]"), '[\n  1.1,\n  10.0,\n  1.05,\n  100,\n  "1.10"\n]', "as nodes write them");
  same(whole('"a\u202eb\u00a0c"'), '"a\\u202eb\u00a0c"', "a text that would turn its line");
  same(indented(member(parsed('{"tag": "x", "value": {"a": [1]}}'), "value")), '{\n  "a": [\n    1\n  ]\n}', "a member");
  const staged = parsed('{"a":1,"$rollout":{"next":{"a":2}}}');
  same([indented(plain(staged)), indented(next(staged))], ['{\n  "a": 1\n}', '{\n  "a": 2\n}'], "both values of a rollout");
  same([whole("7"), indented(plain(parsed("7")))], ["7", "7"], "a number that is no rollout");
  same([next(parsed("7")), next(parsed("{}"))], [undefined, undefined], "no rollout");
  same(["7", ' {"a": 1} ', '\u00a0{\u00a0"a": "b\u00a0c"}'].map(syntaxErrorOf), ["", "", ""], "no fault");
  for (const text of ["", " ", "on", "{'a': 1}", "07", "[1,]"]) same(syntaxErrorOf(text).length > 9, true, `the fault of ${text}`);
  const signs = (a, b) => compared(a.join("\n"), b.join("\n")).map(([sign, line]) => sign + line).join("");
  same(signs(["a", "b", "c", "d"], ["a", "x", "c", "d", "e"]), " a-b+x c d+e", "lines that changed");
  same(signs(["a", "a"], ["a"]), " a-a", "lines that repeat");
}

async function merging() {
  const { indented, merged, parsed } = await import("/page/json.js");
  const whole = (value) => indented(parsed(typeof value === "string" ? value : JSON.stringify(value)));
  const merges = (sides, expected, hasConflict, what) =>
    same(merged(...sides.map(whole)), { text: whole(expected), hasConflict }, what);
  const [base, mine] = [{ a: 1, b: 1, c: [1] }, { a: 2, b: 1, c: [1] }];
  merges([base, mine, { a: 1, b: 1, c: [1, 2], d: 0 }], { a: 2, b: 1, c: [1, 2], d: 0 }, false, "both changes");
  merges([base, mine, { a: 1, b: 5, c: [1] }], { a: 2, b: 5, c: [1] }, false, "changes side by side");
  merges([base, mine, { b: 1 }], { a: 2, b: 1 }, true, "a member that both changed");
  merges([base, mine, { a: 3, b: 7 }], { a: 2, b: 7 }, true, "a conflict does not touch other members");
  merges([base, mine, mine], mine, false, "the same change");
  merges([1, 1, 2], 2, false, "a text that was not touched");
  merges([{ on: 1, max: 1 }, { on: 1, new: 0, max: 1 }, { on: 2, max: 1 }], { on: 2, new: 0, max: 1 }, false,
    "a new member stays where it was typed, and so does the next");
  merges([{}, { x: 1 }, { y: 1, x: 2 }], { y: 1, x: 1 }, true, "a name is there once");
  merges([[1, 2, 3], [2, 3], [1, 2, 4]], [2, 3], true, "the order of a list may matter, so nothing is mixed there");
  merges(['{"a":9007199254740993,"b":1}', '{"a":9007199254740993}', '{"a":9007199254740995,"b":1}'],
    '{"a":9007199254740995}', false, "large integers");

  // Random changes of single members, at the top or in another member: each is there, or they conflict.
  let seed = 1;
  const random = (below) => (seed = (seed * 48271) % 2147483647) % below;
  const start = { a: 0, b: 1, c: 2, in: { a: 0, b: 1, c: 2, d: 3 }, d: 3, e: 4 };
  const change = (who) => {
    const place = random(2) ? ["in"] : [];
    const names = "abcd";
    const name = names[random(names.length)];
    const inserts = random(3) === 0;
    return { path: [...place, inserts ? `${who} new` : name], before: name, value: inserts || random(2) ? who : undefined };
  };
  const changed = (value, { path: [name, ...rest], before, value: wanted }) => {
    if (rest.length > 0) return { ...value, [name]: changed(value[name], { path: rest, before, value: wanted }) };
    const members = Object.entries(value).filter(([each]) => each !== name);
    const at = Object.keys(value).indexOf(name in value ? name : before);
    if (wanted !== undefined) members.splice(at, 0, [name, wanted]);
    return Object.fromEntries(members);
  };
  for (let round = 0; round < 2000 && wrong.length === 0; round += 1) {
    const [one, other] = [change("mine"), change("theirs")];
    const hasConflict = String(one.path) === String(other.path) && (one.value ?? other.value) !== undefined;
    const sides = [start, changed(start, one), changed(start, other)];
    const found = merged(...sides.map(whole));
    const sorted = (value) => JSON.stringify(value, (_, each) => each?.constructor === Object ? Object.entries(each).sort() : each);
    const expected = hasConflict ? sides[1] : changed(sides[2], one);
    same([sorted(JSON.parse(found.text)), found.hasConflict], [sorted(expected), hasConflict], `merged ${JSON.stringify(sides)}`);
  }
}

async function words() {
  const { ago, clock, countdown, counted, duration, describeHosts, describeStage, size } = await import("/page/words.js");
  same([0.0002, 0.0412, 0.9999, 1.24, 12.4, 130, 7200, 400000].map(duration),
    ["1 ms", "41 ms", "1.0 s", "1.2 s", "12 s", "2 min", "2 h", "5 days"], "durations");
  same([0, 9.9, 12, 61, 3599, 3600, 90000, 200000].map(ago),
    ["just now", "just now", "10 seconds ago", "1 minute ago", "59 minutes ago", "1 hour ago", "1 day ago", "2 days ago"],
    "how long ago");
  same([-1, 90, 3547, 73202, 200000].map((until) => countdown({ until, for_s: 1e6 }, 0)),
    ["0 s", "90 s", "59 min", "20 h 20 min", "2 days"], "countdowns");
  same([counted(1, "byte"), counted(2, "byte"), size(2048)], ["1 byte", "2 bytes", "2.0 KiB"], "counts");
  same(describeStage({ on: ["b"], replicas: 2 }, 3),
    "b has the new value, 1 of 3 nodes. The stage also names 2 replicas.");
  same([["b"], ["b", "a"], ["a", "b", "c", "d"]].map((names) => describeHosts(names, 12)),
    ["b has the new value, 1 of 12 nodes.", "a and b have the new value, 2 of 12 nodes.", "4 of 12 nodes have the new value."],
    "who has the new value");
  same(/^\d\d:\d\d$/.test(clock(1e9, 1e9)), true, "the time of today");
  same(clock(1e9, 2e9).length > 9, true, "the time of another day");
}

async function floats() {
  const { withFloats } = await import("/page/json.js");
  const kept = withFloats('{"a": 0.5, "b": [1e-7, 2], "c": 1}', '{"a": 0, "b": [1, 3], "c": 2, "d": 4}');
  same(kept.replace(/\s/g, ""), '{"a":0.0,"b":[1.0,3],"c":2,"d":4}', "a float stays a float");
}

async function colours() {
  const { hueOf } = await import("/page/main.js");
  const names = ["production", "staging", "dev", "test", "qa"];
  same(new Set(names.map(hueOf)).size, names.length, "clusters that people have differ in colour");
}

async function refusals() {
  const { detailOf, unexpected } = await import("/page/requests.js");
  const errorOf = async (body) => detailOf(new Response(body, { status: 503 }));
  same([await errorOf('{"detail": "it stops"}'), await errorOf("<html>"), await errorOf("null"), await errorOf('{"detail": 7}')],
    ["it stops", null, null, null], "what the node says");
  same([unexpected({ status: 502 }), unexpected({ status: 200 })],
    ["the response is not from a node: HTTP status 502, bad gateway",
      "the response is not from a node: HTTP status 200"], "what is no node");
}

async function streams() {
  const { Stream } = await import("/page/stream.js");
  const responses = [["<html>", 502], ["<html>", 403], ["<html>", 200], ['{"detail": "it stops"}', 503], ['{"detail": "who?"}', 401]];
  const states = [];
  const real = window.fetch;
  for (const [body, status] of responses) {
    window.fetch = async () => new Response(body, { status, headers: { "Content-Type": "text/html" } });
    const statuses = [];
    const one = new Stream("/v1/live", { headers: () => ({}) }, { event: () => {}, state: (...each) => statuses.push(each) });
    await one.connect();
    clearTimeout(one.timer);
    states.push(statuses.at(-1));
  }
  window.fetch = real;
  const other = "the response is not from a node: HTTP status";
  same(states, [["lost", `${other} 502, bad gateway`], ["lost", `${other} 403, forbidden`], ["lost", `${other} 200`],
    ["lost", "it stops"], ["denied", "who?"]], "how a stream reports error responses");
}

async function suspension() {
  const { Stream } = await import("/page/stream.js");
  const statuses = [];
  let heard = () => {};
  const comes = (word) => new Promise((resolve) => { heard = (each) => each === word && resolve(); });
  const on = { event: () => {}, state: (word) => { statuses.push(word); heard(word); } };
  const setHidden = (hidden) => {
    Object.defineProperty(document, "hidden", { value: hidden, configurable: true });
    document.dispatchEvent(new Event("visibilitychange"));
  };
  const one = new Stream("/v1/live", { headers: () => ({}) }, on);
  let live = comes("live");
  one.start();
  await live;
  const rests = comes("connecting");
  setHidden(true);
  await rests;
  one.retryNow(); // as after a sign-in in another tab
  same([one.abort, one.timer, one.suspended], [null, null, true], "a hidden page has no connection");
  live = comes("live");
  setHidden(false);
  await live;
  same([statuses, one.failures], [["connecting", "live", "connecting", "connecting", "live"], 0], "a tab that was hidden");
  setHidden(true); // it tries nothing any more
}

Promise.all([sse(), names(), fields(), backoff(), json(), merging(), words(), floats(), colours(), refusals(), streams()])
  .then(suspension)
  .then(() => done(wrong), (error) => done([String(error)]));
