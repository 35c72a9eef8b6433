// The conformance driver for flagd's Node.js provider.
import { FlagdProvider } from "@openfeature/flagd-provider";
import { OpenFeature } from "@openfeature/server-sdk";
import { serve } from "./protocol.mjs";

await OpenFeature.setProviderAndWait(new FlagdProvider()).catch(console.error); // the provider retries
await serve();
