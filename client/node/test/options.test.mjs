import assert from "node:assert/strict";
import os from "node:os";
import { test } from "node:test";
import { settingsOf } from "../dist/options.js";

test("nodes are written as for the Python client", () => {
  const { urls } = settingsOf({}, { ONEVALUE_URL: '"n1, n2:81;::1 http://flags.example/a/v1/value http://v1/"' });
  const expected = ["http://n1:8080", "http://n2:81", "http://[::1]:8080", "http://flags.example/a", "http://v1"];
  assert.deepEqual(urls, expected);
});

test("a bare host takes the https of its list", () => {
  const urlsOf = (url) => settingsOf({ url }, {}).urls;
  assert.deepEqual(urlsOf("a,HTTPS://b:8080,c:1"), ["https://a:8080", "https://b:8080", "https://c:1"]);
  assert.deepEqual(urlsOf("https://a:8080,http://b:8080"), ["https://a:8080", "http://b:8080"]);
  assert.deepEqual(urlsOf("http://a:8080,b"), ["http://a:8080", "http://b:8080"]);
});

test("an option overrides its variable, unless it is undefined", () => {
  const settings = settingsOf({ name: "a", select: undefined }, { ONEVALUE_PROGRAM: "b", ONEVALUE_SELECT: "shop" });
  assert.equal(settings.name, "a");
  assert.equal(settings.select, "shop");
});

test("a token may be a line of the token file", () => {
  assert.equal(settingsOf({}, { ONEVALUE_TOKEN: "read secret shop\n" }).token, "secret");
});

test("an option that could never work is refused, without showing secrets", () => {
  const mistakes = [
    { selector: "shop" },
    { select: ["shop"] },
    { select: false },
    { cacheDir: true },
    { select: "a".repeat(257) },
    { url: "ftp://n1" },
    { url: "http://ann:secret@n1" },
    { token: "secret\nsecret" },
  ];
  for (const options of mistakes) {
    assert.throws(
      () => settingsOf(options, {}),
      (error) => error instanceof TypeError && !error.message.includes("secret"),
    );
  }
});

test("reports are on unless ONEVALUE_USAGE has anything but a yes", () => {
  const isReporting = (text) => settingsOf({}, { ONEVALUE_USAGE: text }).isReporting;
  for (const text of [undefined, "", "yes", '"True"', "ON\n", "1"]) assert.equal(isReporting(text), true, text);
  for (const text of ["no", "0", "nope", "yes please"]) assert.equal(isReporting(text), false, text);
});

test("under pm2, a program is named after its own script", (context) => {
  const { argv } = process;
  context.after(() => (process.argv = argv));
  const environment = { pm_exec_path: "/srv/shop.js" };
  process.argv = ["node", "/usr/lib/node_modules/pm2/lib/ProcessContainerFork.js"];
  assert.equal(settingsOf({}, environment).name, "shop.js");
  process.argv = ["node", "/srv/child.js"];
  assert.equal(settingsOf({}, environment).name, "child.js");
});

test("the default cache is below systemd's directory, XDG's, or the home", (context) => {
  context.mock.method(os, "homedir", () => "/home/ann");
  const directoryOf = (environment) => settingsOf({}, environment).cacheDir;
  assert.equal(directoryOf({ CACHE_DIRECTORY: "/a:/b", XDG_CACHE_HOME: "/c" }), "/a/onevalue");
  assert.equal(directoryOf({ CACHE_DIRECTORY: "", XDG_CACHE_HOME: "/c" }), "/c/onevalue");
  assert.equal(directoryOf({ XDG_CACHE_HOME: "relative", ONEVALUE_CACHE_DIR: "" }), "/home/ann/.cache/onevalue");
  assert.equal(directoryOf({ ONEVALUE_CACHE_DIR: "~/flags" }), "/home/ann/flags");
});

test("the option or its variable turns the cache off", () => {
  assert.equal(settingsOf({ cacheDir: false }, { ONEVALUE_CACHE_DIR: "/a" }).cacheDir, "");
  for (const text of ["no", "OFF", "false", "0"]) {
    assert.equal(settingsOf({}, { ONEVALUE_CACHE_DIR: text }).cacheDir, "", text);
  }
});

test("a user without a home has no cache, and is warned only of a path that needs one", (context) => {
  context.mock.method(os, "homedir", () => assert.fail("uv_os_homedir returned ENOENT"));
  const { mock } = context.mock.method(console, "warn", () => undefined);
  assert.equal(settingsOf({}, {}).cacheDir, "");
  assert.equal(mock.callCount(), 0);
  assert.equal(settingsOf({ cacheDir: "~/flags", caFile: "~/ca.pem" }, {}).cacheDir, "");
  assert.match(mock.calls[0].arguments[0], /~\/flags.*no home/);
});
