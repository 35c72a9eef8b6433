// A program with one of three clients, for node_provider.py. It checks a flag after each change, and prints a line.
// For each line of input, it prints the CPU time of that many checks, in microseconds per check.
import { createInterface } from "node:readline";
import { OpenFeature, ProviderEvents } from "@openfeature/server-sdk";

const [kind, flag] = process.argv.slice(2);

async function withOpenFeature(provider) {
  await OpenFeature.setProviderAndWait(provider);
  const client = OpenFeature.getClient();
  return {
    check: (user) => client.getBooleanValue(flag, false, { targetingKey: user }),
    onChange: (handler) => client.addHandler(ProviderEvents.ConfigurationChanged, handler),
  };
}

const CLIENTS = {
  ours: async () => withOpenFeature(new (await import("onevalue-provider")).OneValueProvider()),
  flagd: async () => withOpenFeature(new (await import("@openfeature/flagd-provider")).FlagdProvider()),
  async unleash() {
    const { InMemStorageProvider, startUnleash } = await import("unleash-client");
    const client = await startUnleash({
      url: process.env.UNLEASH_URL,
      appName: "bench",
      refreshInterval: 1, // the server holds each poll until the next change
      timeout: 600_000,
      disableMetrics: true,
      storageProvider: new InMemStorageProvider(),
    });
    return {
      check: (userId) => client.isEnabled(flag, { userId }),
      onChange: (handler) => client.on("changed", handler),
    };
  },
};

const { check, onChange } = await CLIENTS[kind]();
onChange(async () => console.log("changed", await check("ann")));
console.log("ready");

for await (const line of createInterface({ input: process.stdin })) {
  const count = Number(line);
  const before = process.cpuUsage();
  let selected = 0;
  for (let number = 0; number < count; number++) selected += await check(`user${number}`);
  const { user, system } = process.cpuUsage(before);
  if (selected === 0 || selected === count) throw new Error(`${flag} is not evaluated as a percentage`);
  console.log(String((user + system) / count));
}
