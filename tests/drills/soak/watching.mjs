// One Node.js program of the drill. It prints the same lines as watching.py, but finds each key by checking flags.
// Its arguments are the plan of programs.py, its name and the addresses of its nodes.
import { createInterface } from "node:readline";
import { OpenFeature, ProviderEvents } from "@openfeature/server-sdk";
import { OneValueProvider } from "onevalue-provider";

const SEATS_MAX = 2 ** 20;

const [plan, name, ...addresses] = process.argv.slice(2);
const { teamKeys, rolloutKeys, insider, outsider } = JSON.parse(plan);
const client = OpenFeature.getClient();

/** A key that has vanished is null, as in watching.py. */
function valueOf(details) {
  return details.errorCode ? null : details.value;
}

async function isOn(flag, context) {
  return valueOf(await client.getBooleanDetails(flag, false, context));
}

/** The lowest number of seats that the flag's rule accepts. Trying the last result first saves most searches. */
async function lowestSeats({ flag, value }) {
  const accepts = (seats) => isOn(flag, { targetingKey: outsider.user, plan: "pro", seats });
  if (value !== null && (await accepts(value)) && !(await accepts(value - 1))) return value;
  if (!(await accepts(SEATS_MAX))) return null;
  let refused = -1;
  let accepted = SEATS_MAX;
  while (accepted - refused > 1) {
    const middle = Math.floor((refused + accepted) / 2);
    if (await accepts(middle)) accepted = middle;
    else refused = middle;
  }
  return accepted;
}

const READERS = {
  switch: ({ flag }) => isOn(flag, { targetingKey: insider }),
  number: async ({ flag }) => valueOf(await client.getNumberDetails(flag, 0)),
  seats: lowestSeats,
};

async function reportChange({ flagsChanged }) {
  const nowS = Number(process.hrtime.bigint()) / 1e9; // the clock of Python's time.monotonic
  const changedFlags = new Set(flagsChanged);
  const changes = {};
  const escaped = [];
  for (const probe of [...teamKeys, ...rolloutKeys]) {
    if (!changedFlags.has(probe.flag)) continue;
    const value = await READERS[probe.kind](probe);
    if (value === probe.value) continue;
    probe.value = value;
    changes[probe.key] = value;
    if (probe.kind === "seats" && (await isOn(probe.flag, { ...outsider, targetingKey: outsider.user }))) {
      escaped.push(probe.flag);
    }
  }
  console.log(JSON.stringify({ at_s: nowS, changes, escaped }));
}

async function readTeamKeys() {
  const values = {};
  for (const probe of teamKeys) {
    const value = await READERS[probe.kind](probe);
    if (value !== null) values[probe.key] = value;
  }
  return values;
}

// Handlers can overlap, and would then print their lines in the wrong order.
let reported = Promise.resolve();
client.addHandler(ProviderEvents.ConfigurationChanged, (event) => {
  reported = reported.then(() => reportChange(event));
});
await OpenFeature.setProviderAndWait(new OneValueProvider({ name, url: addresses.join(",") }));
for await (const question of createInterface({ input: process.stdin })) {
  if (question !== "keys") throw new Error(`a provider cannot print its ${question}`);
  console.log(JSON.stringify({ response: await readTeamKeys() }));
}
