// Print a flag whose default in the code is true, and end without closing the provider.
import { OpenFeature } from "@openfeature/server-sdk";
import { OneValueProvider } from "onevalue-provider";

await OpenFeature.setProviderAndWait(new OneValueProvider());
console.log(await OpenFeature.getClient().getBooleanValue("shop.checkout", true));
