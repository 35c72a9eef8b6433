// Log checks that return their default because of a mistake. OpenFeature's SDK logs none of them.
import { ErrorCode, type FlagValueType } from "@openfeature/server-sdk";
import { warn } from "./log";
import { NAME_LENGTH_MAX } from "./recorder";
import { coverageOf } from "./selector";

/** Names may be built from users, so a program can check any number of them. */
const LOGGED_MAX = 100;

export class Mistakes {
  readonly #logged = new Set<string>();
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
      this.#logOnce(name, `is not of type ${type}`);
    } else if (code === ErrorCode.FLAG_NOT_FOUND && !this.#isCovered(name)) {
      this.#logOnce(name, `is outside select ${JSON.stringify(this.#select)}`);
    }
  }

  #logOnce(name: string, problem: string): void {
    const shown = name.slice(0, NAME_LENGTH_MAX);
    if (this.#logged.has(shown) || this.#logged.size >= LOGGED_MAX) return;
    this.#logged.add(shown);
    warn(`flag ${JSON.stringify(shown)} ${problem}, so this program gets its default`);
  }
}
