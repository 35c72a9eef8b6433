import assert from "node:assert/strict";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, mock, test } from "node:test";
import { CacheFile } from "../dist/cache.js";

let cacheDir, warnings;

beforeEach(() => {
  cacheDir = fs.mkdtempSync(join(tmpdir(), "onevalue-"));
  warnings = [];
  mock.method(console, "warn", (line) => warnings.push(line));
});

afterEach(() => fs.rmSync(cacheDir, { recursive: true }));

function cacheWith(generation, settings = {}) {
  const saved = { tag: `${generation}-a`, time: generation, flags: [] };
  return new CacheFile({ cacheDir, urls: ["a", "b"], select: "shop", ...settings }, () => saved);
}

async function save(cache) {
  cache.markCurrent();
  cache.saveSoon();
  await cache.flush();
  return cache.path;
}

async function savedTag(settings) {
  return (await cacheWith(0, settings).load())?.saved.tag;
}

test("a private file belongs to a selector, and to URLs in any order", async () => {
  assert.equal(fs.statSync(await save(cacheWith(1))).mode & 0o777, 0o600);
  assert.equal(await savedTag({ urls: ["b", "a"] }), "1-a");
  assert.equal(await savedTag({ urls: ["a"] }), undefined);
  assert.equal(await savedTag({ select: "ads" }), undefined);
});

const DAMAGES = {
  empty: (path) => fs.truncateSync(path),
  truncated: (path) => fs.truncateSync(path, fs.statSync(path).size - 1),
  edited: (path) => fs.writeFileSync(path, fs.readFileSync(path, "utf8").replace("9-a", "9-b")),
  "of another format": (path) => fs.writeFileSync(path, "null\n{}"),
  "writable for anyone": (path) => fs.chmodSync(path, 0o666),
};

for (const [name, damage] of Object.entries(DAMAGES)) {
  test(`a file that is ${name} is logged, ignored and replaced`, async () => {
    damage(await save(cacheWith(9)));
    const cache = cacheWith(2);
    assert.equal(await cache.load(), undefined);
    assert.match(warnings.join(), /ignoring the cache file/);
    await save(cache);
    assert.equal(await savedTag(), "2-a");
  });
}

test("a worker at an older node does not replace the file of another", async () => {
  await save(cacheWith(2));
  await save(cacheWith(1));
  assert.equal(await savedTag(), "2-a");
});

test("a failure to save is logged once", async () => {
  const cache = cacheWith(1, { cacheDir: await save(cacheWith(1)) });
  await save(cache);
  await save(cache);
  assert.equal(warnings.length, 1);
});
