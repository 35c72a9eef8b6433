// Log checks that return their default because of a mistake. OpenFeature's SDK logs none of them.
import { ErrorCode, type FlagValueType } from "@openfeature/server-sdk";
import { warn } from "./log";
import { NAME_LENGTH_MAX } from "./recorder";

/** Names may be built from users, so a program can check any number of them. */
const LOGGED_MAX = 100;

export class Mistakes {
  readonly #logged = new Set<string>();

  /**
   * Logs each name once. A missing name is no mistake: code may precede its flag, and under a multi-provider, another
   * service has the flags outside the selector.
   */
  note(code: ErrorCode, type: FlagValueType, name: unknown): void {
    if (typeof name !== "string") return; // plain JavaScript can pass anything
    if (code !== ErrorCode.TYPE_MISMATCH) return;
    const shown = name.slice(0, NAME_LENGTH_MAX);
    if (this.#logged.has(shown) || this.#logged.size >= LOGGED_MAX) return;
    this.#logged.add(shown);
    warn(`flag ${JSON.stringify(shown)} is not of type ${type}, so this program gets its default`);
  }
}
