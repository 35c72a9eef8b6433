// Print a flag and the time, at the start and whenever the provider reports a change.
import { OpenFeature, ProviderEvents } from "@openfeature/server-sdk";
import { OneValueProvider } from "onevalue-provider";

async function print() {
  const isOn = await OpenFeature.getClient().getBooleanValue(process.argv[2], false, { targetingKey: "7" });
  console.log(isOn, Date.now() / 1000);
}

await OpenFeature.setProviderAndWait(new OneValueProvider({ select: "shop" }));
OpenFeature.addHandler(ProviderEvents.ConfigurationChanged, print);
await print();
setInterval(() => {}, 1000); // the provider does not keep a process alive
