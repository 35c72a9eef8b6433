// Edit the rule of a setting with exceptions, which is `{"if": [test, variant, test, variant, ..., "value"]}`.
import type { Flag } from "@openfeature/flagd-core";

type Test = unknown;

/** Returns a setting without one exception. A node of 0.15 names no variant, so then all exceptions end. */
export function withoutException(setting: Flag, variant: string | undefined): Flag {
  const tests = testsOf(setting);
  if (variant === undefined) tests.clear();
  else tests.delete(variant);
  return withTests(setting, tests);
}

/** Returns a setting whose exceptions apply only to the users to whom they also apply in some other versions. */
export function withLimitedExceptions(setting: Flag, limits: Flag[]): Flag {
  const others = limits.map(testsOf);
  const tests = testsOf(setting);
  for (const [variant, test] of tests) {
    tests.set(variant, { and: [test, ...others.map((other) => other.get(variant) ?? false)] });
  }
  return withTests(setting, tests);
}

/** Returns the test of each exception by its variant, in the order in which they apply. */
function testsOf({ targeting }: Flag): Map<string, Test> {
  const branches = (targeting as { if?: unknown[] } | undefined)?.if ?? [];
  const tests = new Map<string, Test>();
  for (let index = 1; index < branches.length; index += 2) tests.set(branches[index] as string, branches[index - 1]);
  return tests;
}

function withTests(setting: Flag, tests: Map<string, Test>): Flag {
  const branches = [...tests].flatMap(([variant, test]) => [test, variant]);
  const targeting: unknown = { if: [...branches, "value"] };
  const result = { ...setting, targeting } as Flag;
  if (!tests.size) delete result.targeting;
  return result;
}
