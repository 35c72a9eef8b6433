// Print one flag, and end without closing the provider.
import { OpenFeature } from "@openfeature/server-sdk";
import { OneValueProvider } from "onevalue-provider";

await OpenFeature.setProviderAndWait(new OneValueProvider({ select: "shop" }));
const name = process.argv[2] ?? "shop.source";
console.log(await OpenFeature.getClient().getStringValue(name, "default"));
