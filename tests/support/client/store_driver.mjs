// The provider's store and evaluator without their I/O. Each line of input is a call, and gets one line of output.
import { createInterface } from "node:readline";
import { FlagdCore } from "@openfeature/flagd-core";
import { CompiledFlags } from "../dist/evaluation.js";
import { FlagStore } from "../dist/store.js";

let store, flags, core;

const calls = {
  start(saved) {
    store = new FlagStore();
    flags = new CompiledFlags(store);
    core = new FlagdCore(flags);
    if (saved) store.restore(saved);
  },
  connect() {
    store.beginStream();
    return store.facts?.cursor;
  },
  receive: (event, nowMs) => flags.forget(store.receive(event, nowMs)),
  saved: () => store.saved(),
  kept: () => store.kept,
  read(name, context) {
    const results = ["boolean", "string", "number", "object"].map((type) => core.resolve(type, name, null, context));
    return results.find(({ value }) => value !== null)?.value;
  },
};

for await (const line of createInterface({ input: process.stdin })) {
  const [name, ...given] = JSON.parse(line);
  console.log(JSON.stringify(calls[name](...given) ?? null));
}
