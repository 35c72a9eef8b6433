// A program for fleet.py. It prints "ready", and then "off" and the time at which its flag goes off.
import { OpenFeature, ProviderEvents } from "@openfeature/server-sdk";
import { OneValueProvider } from "onevalue-provider";

await OpenFeature.setProviderAndWait(new OneValueProvider({ cacheDir: false }));
const client = OpenFeature.getClient();
client.addHandler(ProviderEvents.ConfigurationChanged, async () => {
  if (!(await client.getBooleanValue("shop.checkout", true))) console.log("off", Date.now() / 1000);
});
console.log("ready");
process.stdin.resume();
