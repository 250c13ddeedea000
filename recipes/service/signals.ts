// The only code of the client that listens to the process or exits it. It runs only if the application asks for it.

import { constants } from "node:os";
import { isMainThread } from "node:worker_threads";
import { globalClock } from "../../lib/time/global-clock.ts";
import { nextTurn } from "../../lib/time/timers.ts";
import { InvalidArgumentError, QuorateError } from "../../sdk/index.ts";
import { sharedState } from "../../sdk/internal/copies.ts";

type Listener = ((...args: unknown[]) => void) & { readonly listener?: Listener };

/** npm forwards a signal that its child has also received from a terminal or a process manager. */
const repeatedSignalMs = 500;

/** Rejects `signals` unless a listener for each of them can take effect. */
export function checkSignals(signals: readonly NodeJS.Signals[], name: string): void {
  const canBeHandled = (signal: string): boolean =>
    Object.hasOwn(constants.signals, signal) && signal !== "SIGKILL" && signal !== "SIGSTOP";
  if (!Array.isArray(signals) || !signals.every(canBeHandled)) {
    throw new InvalidArgumentError(`invalid ${name}: expected signals that can be handled, such as ["SIGTERM"]`);
  }
  if (signals.length > 0 && !isMainThread) {
    throw new InvalidArgumentError(`invalid ${name}: a worker thread receives no signals; call close() instead`);
  }
}

/**
 * Calls `close` and exits on the first of `signals`, and exits at once on a second. Returns a function that removes the
 * listeners, unless a signal has arrived.
 */
export function exitOn(signals: readonly NodeJS.Signals[], close: () => Promise<void>): () => void {
  let firstMs: number | undefined;
  const onSignal = async (): Promise<void> => {
    if (firstMs !== undefined) {
      if (globalClock.nowMs() - firstMs > repeatedSignalMs) process.exit(1);
      return;
    }
    firstMs = globalClock.nowMs();
    // A process can have several services, also from different copies of this package. The last one exits.
    const closing = sharedState(globalThis, "exiting services", () => new Set()).add(close);
    await close().catch((error: Error) => {
      // The application's logger may not be flushed before the exit.
      process.stderr.write(`${error.message}\n`);
      process.exitCode = 1;
    });
    closing.delete(close);
    // Node.js prints warnings on a later tick, so exiting now would discard them.
    await nextTurn(globalClock);
    if (closing.size === 0) process.exit();
  };
  for (const signal of signals) process.on(signal, onSignal);
  return () => {
    if (firstMs === undefined) for (const signal of signals) process.off(signal, onSignal);
  };
}

/** Delays the current listeners of each of `signals` until `drain` has resolved. */
export function drainBeforeListeners(signals: readonly NodeJS.Signals[], drain: () => Promise<void>): void {
  const unhandled = signals.find((signal) => process.listeners(signal).length === 0);
  if (unhandled !== undefined) {
    throw new QuorateError(
      "FAILED_PRECONDITION",
      `failed to delay the listeners of ${unhandled}: the signal has no listeners; call this method after the framework has started`,
    );
  }
  for (const signal of signals) {
    // Only the raw listeners keep the effect of `once`. They include those that a launcher such as tsx hides and needs.
    const listed: readonly unknown[] = process.listeners(signal);
    const delayed = (process.rawListeners(signal) as Listener[]).filter((raw) => listed.includes(raw.listener ?? raw));
    let hasArrived = false;
    const onSignal = async (...args: unknown[]): Promise<void> => {
      if (hasArrived) return;
      hasArrived = true;
      await drain();
      // A listener may count the listeners, or remove itself and raise the signal again.
      for (const listener of delayed) process.on(signal, listener);
      process.off(signal, onSignal);
      for (const listener of delayed) listener.apply(process, args);
    };
    // Adding comes first, here and above, because a signal without a listener ends the process.
    process.on(signal, onSignal);
    for (const listener of delayed) process.off(signal, listener);
  }
}
