// Print what ann gets for shop.sale, shop.pay and its variant as JSON, now and after each change.
import { OpenFeature, ProviderEvents } from "@openfeature/server-sdk";
import { OneValueProvider } from "onevalue-provider";

await OpenFeature.setProviderAndWait(new OneValueProvider());
const client = OpenFeature.getClient({ targetingKey: "ann" });

async function print() {
  const results = await Promise.all([
    client.getBooleanValue("shop.sale", true),
    client.getBooleanValue("shop.pay", true),
    client.getStringValue("shop.pay.variant", "default"),
  ]);
  console.log(JSON.stringify(results));
}

client.addHandler(ProviderEvents.ConfigurationChanged, print);
await print();
setInterval(() => {}, 60_000); // the provider does not keep a process alive
