// Print each change of the flags that the arguments name, as the user ann gets them. Their default is true.
import { OpenFeature } from "@openfeature/server-sdk";
import { OneValueProvider } from "onevalue-provider";

const POLL_MS = 50;

await OpenFeature.setProviderAndWait(new OneValueProvider());
for (const name of process.argv.slice(2)) {
  let last;
  setInterval(async () => {
    const isOn = await OpenFeature.getClient().getBooleanValue(name, true, { targetingKey: "ann", plan: "pro" });
    if (isOn !== last) console.log("read", name, isOn);
    last = isOn;
  }, POLL_MS);
}
