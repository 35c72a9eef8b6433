// Check the boolean flag that the first argument names, and print the result. The second argument says how to go on:
// "exit" calls process.exit(), "follow" checks again after each change until the input ends, and none just ends.
import { OpenFeature, ProviderEvents } from "@openfeature/server-sdk";
import { OneValueProvider } from "onevalue-provider";

const [flag, ending] = process.argv.slice(2);
const client = OpenFeature.getClient();

async function check() {
  console.log(await client.getBooleanValue(flag, false, { targetingKey: "acme", plan: "pro" }));
}

await OpenFeature.setProviderAndWait(new OneValueProvider({ select: "shop" }));
await check();
if (ending === "exit") process.exit();
if (ending === "follow") {
  client.addHandler(ProviderEvents.ConfigurationChanged, check);
  process.stdin.resume();
}
