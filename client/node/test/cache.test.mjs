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

test("a share that shows every file as 0777 is refused at the first save", async (context) => {
  const { open } = fs.promises;
  context.mock.method(fs.promises, "open", async (path, flags, mode) => {
    const file = await open(path, flags, mode);
    if (flags === "wx") await file.chmod(0o777);
    return file;
  });
  await save(cacheWith(1));
  assert.match(warnings.join(), /mode 777.*file_mode=0600/);
  assert.deepEqual(fs.readdirSync(cacheDir), []);
});

const DEFAULT = { isDefaultCache: true, token: "one" };

test("a file outlasts its token, and a default file is never taken for a named one", async () => {
  await save(cacheWith(1, DEFAULT));
  await save(cacheWith(2, { token: "one" }));
  assert.equal(await savedTag(DEFAULT), "1-a");
  assert.equal(await savedTag({ ...DEFAULT, token: "two" }), "1-a");
  assert.equal(await savedTag({ ...DEFAULT, select: "ads" }), undefined);
  assert.equal(await savedTag({ token: "two" }), "2-a");
});

test("the default file that 0.15 named after the token is read until there is a new one", async () => {
  fs.renameSync(await save(cacheWith(1, DEFAULT)), join(cacheDir, "flags-3fbc6fb3f37ce137.jsonl"));
  assert.equal(await savedTag(DEFAULT), "1-a");
  await save(cacheWith(2, DEFAULT));
  assert.equal(await savedTag(DEFAULT), "2-a");
});

test("the modes that Kubernetes sets for fsGroup are accepted", async () => {
  const path = await save(cacheWith(1, DEFAULT));
  fs.chmodSync(cacheDir, 0o2770);
  fs.chmodSync(path, 0o660);
  assert.equal(await savedTag(DEFAULT), "1-a");
  await save(cacheWith(2, DEFAULT));
  assert.equal(await savedTag(DEFAULT), "2-a");
  assert.deepEqual(warnings, []);
});

const USER = 65534;
const GROUP = 65533;
const VOLUMES = {
  "the home of a user": [USER, GROUP, 0o755],
  "a volume of a user's group": [0, GROUP, 0o2775],
  "a volume for everyone": [0, 0, 0o1777],
};

async function asUser(action) {
  process.setegid(GROUP);
  process.seteuid(USER);
  try {
    return await action();
  } finally {
    process.seteuid(0);
    process.setegid(0);
  }
}

for (const [name, [uid, gid, mode]] of Object.entries(VOLUMES)) {
  test(`root and the user each keep a file in ${name}`, { skip: process.geteuid?.() !== 0 }, async () => {
    fs.chownSync(cacheDir, uid, gid);
    fs.chmodSync(cacheDir, mode);
    const settings = { ...DEFAULT, cacheDir: join(cacheDir, ".cache", "onevalue") };
    const run = async (generation) => {
      const cache = cacheWith(generation, settings);
      await cache.load();
      return save(cache);
    };
    const roots = await run(1);
    await asUser(() => run(2));
    await run(3);
    assert.equal(await asUser(() => savedTag(settings)), "2-a");
    assert.equal(await savedTag(settings), "3-a");
    assert.equal(fs.statSync(roots).uid, 0); // the user may have no token
    assert.deepEqual(warnings, []);
  });
}

test("an impossible default directory is logged once, with the remedy", async () => {
  const cache = cacheWith(1, { ...DEFAULT, cacheDir: join(await save(cacheWith(1)), "onevalue") });
  await cache.load();
  await save(cache);
  await save(cache);
  assert.equal(warnings.length, 1);
  assert.match(warnings[0], /cannot write the cache file .* Set XDG_CACHE_HOME/);
});

function createAged(name, days) {
  const time = new Date(Date.now() - days * 86_400_000);
  fs.writeFileSync(join(cacheDir, name), "");
  fs.utimesSync(join(cacheDir, name), time, time);
}

const exists = (name) => fs.existsSync(join(cacheDir, name));

test("the first save in the default directory removes files after 30 days", async () => {
  createAged("flags-old.jsonl", 31);
  createAged("flags-recent.jsonl", 29);
  await save(cacheWith(1));
  assert.ok(exists("flags-old.jsonl")); // a directory that the program has named is never pruned
  const cache = cacheWith(1, DEFAULT);
  await save(cache);
  assert.ok(!exists("flags-old.jsonl"));
  assert.ok(exists("flags-recent.jsonl"));
  createAged("flags-old.jsonl", 31);
  await save(cache);
  assert.ok(exists("flags-old.jsonl"));
});

test("the default directory keeps the newest 100 files", async () => {
  for (let number = 1; number <= 105; number++) createAged(`flags-${number}.jsonl`, number / 10);
  await save(cacheWith(1, DEFAULT));
  assert.equal(fs.readdirSync(cacheDir).length, 100);
  assert.ok(exists("flags-99.jsonl"));
  assert.equal(await savedTag(DEFAULT), "1-a");
});

test("other files in the default directory stay", async () => {
  createAged("notes.txt", 31);
  createAged("watch-of-python.json", 31);
  await save(cacheWith(1, DEFAULT));
  assert.ok(exists("notes.txt"));
  assert.ok(exists("watch-of-python.json"));
});

test("no file is removed through a link", async () => {
  createAged("flags-old.jsonl", 31);
  fs.symlinkSync(cacheDir, join(cacheDir, "link"));
  await save(cacheWith(1, { ...DEFAULT, cacheDir: join(cacheDir, "link") }));
  assert.equal(await savedTag(DEFAULT), "1-a");
  assert.ok(exists("flags-old.jsonl"));
});
