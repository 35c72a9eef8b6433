// Run callbacks when a process has nothing left to do, with one listener for all providers.

/** A bundler such as Next.js may load many copies of this module, so the callbacks are kept on the process. */
const CALLBACKS = Symbol.for("onevalue.beforeExit");

type Callbacks = Set<() => void>;

/** Calls a function at each `beforeExit`, until the signal is aborted. */
export function beforeExit(callback: () => void, signal: AbortSignal): void {
  const shared = process as { [CALLBACKS]?: Callbacks };
  const callbacks = (shared[CALLBACKS] ??= listen());
  callbacks.add(callback);
  signal.addEventListener("abort", () => callbacks.delete(callback));
}

function listen(): Callbacks {
  const callbacks: Callbacks = new Set();
  process.on("beforeExit", () => {
    for (const callback of callbacks) callback();
  });
  return callbacks;
}
