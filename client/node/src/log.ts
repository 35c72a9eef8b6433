const NAMES_SHOWN_MAX = 5;

export function warn(message: string): void {
  console.warn(`onevalue: ${message}`);
}

/** Logs a lasting problem once, until it changes. */
export class Trouble {
  #message = "";

  /** An empty message ends the problem. */
  report(message: string): void {
    if (message && message !== this.#message) warn(message);
    this.#message = message;
  }
}

export function reasonOf(error: unknown): string {
  if (error instanceof AggregateError) return error.errors.map(reasonOf).join(", "); // a host with several addresses
  return error instanceof Error ? error.message : String(error);
}

export function firstFew(names: string[]): string {
  const shown = names.slice(0, NAMES_SHOWN_MAX);
  if (names.length > shown.length) shown.push(`${names.length - shown.length} more`);
  return shown.join(", ");
}
