// A program for fleet.py. It prints "ready", and then the time at which each of its flags goes off.
import { OpenFeature, ProviderEvents } from "@openfeature/server-sdk";
import { OneValueProvider } from "onevalue-provider";

await OpenFeature.setProviderAndWait(new OneValueProvider({ cacheDir: false }));
const client = OpenFeature.getClient();
const on = new Set(["shop.checkout", "shop.search"]);
client.addHandler(ProviderEvents.ConfigurationChanged, async () => {
  for (const name of on) {
    const isOn = await client.getBooleanValue(name, true);
    if (!isOn && on.delete(name)) console.log(name, "off", Date.now() / 1000);
  }
});
console.log("ready");
process.stdin.resume();
