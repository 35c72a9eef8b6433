// Print the switches and the banner of `shop` as JSON, now and after each change.
import { OpenFeature, ProviderEvents } from "@openfeature/server-sdk";
import { OneValueProvider } from "onevalue-provider";

const client = OpenFeature.getClient();

async function print() {
  const [checkout, search, banner] = await Promise.all([
    client.getBooleanValue("shop.checkout", true),
    client.getBooleanValue("shop.search", true),
    client.getStringValue("shop.banner", ""),
  ]);
  console.log(JSON.stringify({ checkout, search, banner }));
}

await OpenFeature.setProviderAndWait(new OneValueProvider({ select: "shop" }));
client.addHandler(ProviderEvents.ConfigurationChanged, print);
await print();
setInterval(() => undefined, 60_000);
