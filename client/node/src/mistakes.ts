// Log checks that return their default because of a mistake. OpenFeature's SDK logs none of them.
import { ErrorCode, type FlagValueType } from "@openfeature/server-sdk";
import { warn } from "./log";
import { NAME_LENGTH_MAX } from "./recorder";
import { coverageOf } from "./selector";

/** For each kind of mistake. Names may be built from users, so a program can check any number of them. */
const LOGGED_MAX = 100;

export class Mistakes {
  readonly #wrongTypes = new Set<string>();
  readonly #unselected = new Set<string>();
  readonly #select: string;
  readonly #isCovered: (name: string) => boolean;

  constructor(select: string) {
    this.#select = select;
    this.#isCovered = coverageOf(select);
  }

  /** Logs each name once. A selected name that is missing is no mistake, since code may precede its flag. */
  note(code: ErrorCode, type: FlagValueType, name: unknown): void {
    if (typeof name !== "string") return; // plain JavaScript can pass anything
    if (code === ErrorCode.TYPE_MISMATCH) {
      logOnce(this.#wrongTypes, name, `is not of type ${type}`);
    } else if (code === ErrorCode.FLAG_NOT_FOUND && !this.#isCovered(name)) {
      logOnce(this.#unselected, name, `is outside select ${JSON.stringify(this.#select)}`);
    }
  }
}

function logOnce(logged: Set<string>, name: string, problem: string): void {
  const shown = name.slice(0, NAME_LENGTH_MAX);
  if (logged.has(shown) || logged.size >= LOGGED_MAX) return;
  logged.add(shown);
  warn(`flag ${JSON.stringify(shown)} ${problem}, so this program gets its default`);
}
