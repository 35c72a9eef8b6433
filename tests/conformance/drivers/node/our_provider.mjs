// The conformance driver for our provider for Node.js.
import { OpenFeature } from "@openfeature/server-sdk";
import { OneValueProvider } from "onevalue-provider";
import { serve } from "./protocol.mjs";

await OpenFeature.setProviderAndWait(new OneValueProvider());
await serve();
