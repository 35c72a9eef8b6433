// Print a flag and its variant for the user ann, whenever they change. The arguments are the name and the variant's
// default, and the flag's default is true. With `early`, it starts before the provider is ready.
import { OpenFeature } from "@openfeature/server-sdk";
import { OneValueProvider } from "onevalue-provider";

const POLL_MS = 50;
const ANN = { targetingKey: "ann", org: "acme" };

const [name, defaultText, when] = process.argv.slice(2);
const fallback = JSON.parse(defaultText);
const client = OpenFeature.getClient();
const method = { string: "getStringValue", number: "getNumberValue", object: "getObjectValue" }[typeof fallback];
let last;

async function print() {
  const reads = [client.getBooleanValue(name, true, ANN), client[method](`${name}.variant`, fallback, ANN)];
  const line = JSON.stringify(await Promise.all(reads));
  if (line !== last) console.log("read", line);
  last = line;
}

const ready = OpenFeature.setProviderAndWait(new OneValueProvider());
if (when !== "early") await ready;
await print();
setInterval(print, POLL_MS);
