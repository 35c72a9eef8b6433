// The provider's store and evaluator without their I/O. Each line of input is a call, and gets one line of output.
import { createInterface } from "node:readline";
import { FlagdCore } from "@openfeature/flagd-core";
import { CompiledFlags } from "../dist/evaluation.js";
import { FlagStore } from "../dist/store.js";
import { hasAllWrites, shareHistory } from "../dist/versions.js";

let store, flags, core;

const calls = {
  start(saved, { isRestored = true, isOutdated = false } = {}) {
    store = new FlagStore();
    flags = new CompiledFlags(store);
    core = new FlagdCore(flags);
    if (saved && isRestored) store.restore(saved);
    if (isOutdated) store.rememberKills(saved);
  },
  connect() {
    store.beginStream(store.presented);
    return store.presented?.cursor;
  },
  connectStandby() {
    store.beginStandby(store.facts);
    return store.facts.cursor;
  },
  announce: (announcement) => store.announce(announcement),
  announceStandby: (announcement) => store.announceStandby(announcement),
  receive: (event, nowMs) => flags.forget(store.receive(event, nowMs)),
  receiveFromStandby(event) {
    store.receiveFromStandby(event);
    flags.forget(store.takeFromStandby() ?? []);
  },
  hasOutdatedFile: () => store.hasOutdatedFile,
  cannotMerge: () => store.cannotMerge,
  saved: () => store.saved(),
  kept: () => store.kept,
  read(name, context) {
    const results = ["boolean", "string", "number", "object"].map((type) => core.resolve(type, name, null, context));
    return results.find(({ value }) => value !== null)?.value;
  },
  label: (name, context) => core.resolve("object", name, null, context).variant,
  compare: (pairs) => pairs.map((pair) => [shareHistory(...pair), hasAllWrites(...pair)]),
  constant: async (module, name) => (await import(`../dist/${module}.js`))[name],
};

for await (const line of createInterface({ input: process.stdin })) {
  const [name, ...given] = JSON.parse(line);
  console.log(JSON.stringify((await calls[name](...given)) ?? null));
}
