// Print one flag, and end without closing the provider.
import { OpenFeature } from "@openfeature/server-sdk";
import { OneValueProvider } from "onevalue-provider";

await OpenFeature.setProviderAndWait(new OneValueProvider({ select: "shop" }));
console.log(await OpenFeature.getClient().getStringValue("shop.source", "default"));
