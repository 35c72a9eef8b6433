// A browser's tab: OpenFeature's web provider, set up as in docs/guides/ofrep.md. It only prints what it reads.
import { OFREPWebProvider } from "@openfeature/ofrep-web-provider";
import { OpenFeature } from "@openfeature/web-sdk";

const POLL_INTERVAL_MS = 1000; // a tenth of the guide's, so that it soon reaches every node
const SAMPLE_INTERVAL_MS = 50;

function connect() {
  const provider = new OFREPWebProvider({
    baseUrl: process.env.TAB_URL,
    headers: [["Cookie", process.env.TAB_COOKIE]],
    pollInterval: POLL_INTERVAL_MS,
    cacheMode: "network-first",
  });
  OpenFeature.setProviderAndWait(provider).catch((error) => {
    console.error(error);
    setTimeout(connect, POLL_INTERVAL_MS);
  });
}

function resultOf(flag) {
  const client = OpenFeature.getClient();
  const value = client.getBooleanValue(flag, false);
  const isDefault = value !== client.getBooleanValue(flag, true);
  return isDefault ? "-" : Number(value);
}

await OpenFeature.setContext({ targetingKey: "ann" });
connect();

let last = "";
setInterval(() => {
  const results = process.argv.slice(2).map(resultOf).join("");
  if (results !== last) console.log("reads", results);
  last = results;
}, SAMPLE_INTERVAL_MS);
