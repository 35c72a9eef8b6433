// Decide what a report says. A name that does not exist may have been built from a user, so few of those are sent.
import { ATTRIBUTES_MAX, type Call, type Checks, nearestGroup, type Recorder, USER } from "./recorder";
import { isForFlag } from "./remembered_kills";
import { coverageOf } from "./selector";

const REPORT_SIZE_MAX = 1024 * 1024;
const FRAME_SIZE_MAX = 8192; // of the fields besides the names and their entries
const REPORTED_NAMES_MAX = 20_000;
const UNKNOWN_PER_GROUP_MAX = 10;
const UNKNOWN_MAX = 100;
const UNKNOWN_LENGTH_MAX = 100;

const IDENTIFIER = /^[A-Za-z_][\w-]*(\.[A-Za-z_][\w-]*)*$/;
const OTHER_ATTRIBUTES = "*";

/** What the names of one entry share. */
interface Facts extends Call {
  attributes: string[];
  unselected?: true;
}

export interface Contents {
  checks: (Facts & { names: string[] })[];
  missing_in: string[];
  partial: boolean;
}

/** Whether a name exists is decided here, so a setting that is created after its check is reported by name. */
export function contentsOf(recorder: Recorder, selector: string): Contents {
  const { store } = recorder;
  const isCovered = coverageOf(selector);
  const builder = new Builder();
  const unknown = new UnknownNames();
  for (const [name, checks] of recorder.byName) {
    if (store.get(name)) {
      builder.add(name, checks.calls, { attributes: attributesOf(checks) });
      continue;
    }
    const group = nearestGroup(name, store);
    const calls = checks.calls.filter((call) => isForFlag(call.type, name));
    if (calls.length && unknown.admit(name, group)) {
      builder.add(name, calls, { attributes: attributesOf(checks), unselected: isCovered(name) ? undefined : true });
    } else {
      builder.addMissingIn(group);
    }
  }
  for (const group of recorder.missingIn) builder.addMissingIn(group);
  return {
    checks: [...builder.entries.values()],
    missing_in: [...builder.missingIn],
    partial: recorder.isPartial || builder.isCut,
  };
}

function attributesOf(checks: Checks): string[] {
  const passed = [...checks.attributes].sort();
  if (checks.hasUser) passed.unshift(USER);
  const sent = passed.slice(0, ATTRIBUTES_MAX);
  if (checks.hasOtherAttributes || sent.length < passed.length) sent.push(OTHER_ATTRIBUTES);
  return sent;
}

/** Chooses the missing names that a report may have. */
class UnknownNames {
  readonly #countByGroup = new Map<string, number>();
  #count = 0;

  admit(name: string, group: string): boolean {
    const inGroup = this.#countByGroup.get(group) ?? 0;
    if (inGroup >= UNKNOWN_PER_GROUP_MAX || this.#count >= UNKNOWN_MAX) return false;
    if (name.length > UNKNOWN_LENGTH_MAX || !IDENTIFIER.test(name)) return false;
    this.#countByGroup.set(group, inGroup + 1);
    this.#count++;
    return true;
  }
}

/** Collects names within the limits of a report. */
class Builder {
  readonly entries = new Map<string, Contents["checks"][number]>();
  readonly missingIn = new Set<string>();
  isCut = false;
  #count = 0;
  #size = FRAME_SIZE_MAX;

  add(name: string, calls: Call[], common: Omit<Facts, keyof Call>): void {
    for (const call of calls) {
      const empty = { names: [], ...call, ...common };
      const id = JSON.stringify(empty);
      const known = this.entries.get(id);
      if (!known) this.#size += id.length + ",".length; // it is ASCII
      if (!this.#makesRoomFor(name)) return;
      if (known) known.names.push(name);
      else this.entries.set(id, { ...empty, names: [name] });
    }
  }

  addMissingIn(group: string): void {
    if (!this.missingIn.has(group) && this.#makesRoomFor(group)) this.missingIn.add(group);
  }

  #makesRoomFor(name: string): boolean {
    this.#count++;
    this.#size += Buffer.byteLength(JSON.stringify(name)) + ",".length;
    this.isCut = this.#count > REPORTED_NAMES_MAX || this.#size > REPORT_SIZE_MAX;
    return !this.isCut;
  }
}
