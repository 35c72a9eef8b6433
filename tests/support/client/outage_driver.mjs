// Start our provider for Node.js in both ways. This is a driver for outages.py.
import { OpenFeature } from "@openfeature/server-sdk";
import { OneValueProvider } from "onevalue-provider";

const POLL_MS = 200;

function poll(way) {
  let last;
  setInterval(async () => {
    const value = await OpenFeature.getClient(way).getStringValue("shop.source", "default");
    if (value !== last) console.log("read", way, value);
    last = value;
  }, POLL_MS);
}

OpenFeature.setProvider("provider", new OneValueProvider());
poll("provider");
await OpenFeature.setProviderAndWait("provider_waiting", new OneValueProvider());
poll("provider_waiting");
