// What both drivers for Node.js do. ../../programs.py describes the protocol.
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { OpenFeature } from "@openfeature/server-sdk";

const SAMPLE_INTERVAL_MS = 50;

const client = OpenFeature.getClient();

const NATIVE_TYPES = {
  integer: BigInt,
  id: (text) => ({ toString: () => text }),
  nan: () => NaN,
};

function revive(_key, value) {
  return value?.$type ? NATIVE_TYPES[value.$type](value.text) : value;
}

const DETAILS = {
  string: (flag, context) => client.getStringDetails(flag, "-", context),
  integer: (flag, context) => client.getNumberDetails(flag, -1, context),
  float: (flag, context) => client.getNumberDetails(flag, -1, context),
  object: (flag, context) => client.getObjectDetails(flag, { is_default: true }, context),
};

function contextOf(user, attributes) {
  return user ? { ...attributes, targetingKey: user } : { ...attributes };
}

async function detailsOf({ flag, user, attributes, type }) {
  const { value, variant } = await DETAILS[type](flag, contextOf(user, attributes));
  return [value, variant];
}

async function evaluate(questions) {
  let results = "";
  for (const { flag, user, attributes, kind } of questions) {
    const context = contextOf(user, attributes);
    if (kind === "string") {
      results += (await client.getStringValue(flag, "-", context))[0];
      continue;
    }
    if (kind === "integer") {
      results += String(await client.getNumberValue(flag, -1, context))[0];
      continue;
    }
    const details = await client.getBooleanDetails(flag, false, context);
    results += details.errorCode ? "-" : Number(details.value);
  }
  return results;
}

async function follow(flags) {
  let last = "";
  for (;;) {
    const results = await evaluate(flags.map((flag) => ({ flag })));
    if (results !== last) console.log("reads", results);
    last = results;
    await sleep(SAMPLE_INTERVAL_MS);
  }
}

export async function serve() {
  follow(process.argv.slice(2));
  for await (const line of createInterface({ input: process.stdin })) {
    const questions = JSON.parse(line, revive);
    if (questions[0]?.kind === "details") {
      console.log("details", JSON.stringify(await Promise.all(questions.map(detailsOf))));
    } else {
      console.log("results", await evaluate(questions));
    }
  }
  process.exit(0);
}
