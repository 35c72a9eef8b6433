// Evaluate the flags of a file {flags: {NAME: TYPE}, contexts: [...]}, and print a line for each flag.
//
// A line has the name, the distinct results, and the index of each context's result. An error's result is its code.
import { readFileSync } from "node:fs";
import { OpenFeature } from "@openfeature/server-sdk";
import { OneValueProvider } from "onevalue-provider";

const { flags, contexts } = JSON.parse(readFileSync(process.argv[2], "utf8"));
const provider = new OneValueProvider();
await OpenFeature.setProviderAndWait(provider);

for (const [name, type] of Object.entries(flags)) {
  const results = [];
  const indexes = [];
  for (const context of contexts) {
    const { value, errorCode } = await provider[`resolve${type}Evaluation`](name, null, context);
    const result = errorCode ?? value;
    if (!results.includes(result)) results.push(result);
    indexes.push(results.indexOf(result));
  }
  console.log(JSON.stringify([name, results, indexes]));
}
await OpenFeature.close();
