// SIGINT and SIGTERM handling for commands that must clean up. The first signal aborts an AbortSignal and removes the
// handlers, so a second signal terminates the process.
import { CommandError, exitStatus } from "./command-error.ts";

export interface StopSignals extends Disposable {
  readonly signal: AbortSignal;
  /** Rethrows an error, as etcdctl's "context canceled" if a signal was received. */
  rethrow(error: unknown): never;
}

export function onStop(): StopSignals {
  const controller = new AbortController();
  const stop = (): void => {
    undo();
    controller.abort(new Error("interrupted"));
  };
  const undo = (): void => {
    process.off("SIGINT", stop).off("SIGTERM", stop);
  };
  process.on("SIGINT", stop).on("SIGTERM", stop);
  const rethrow = (cause: unknown): never => {
    throw controller.signal.aborted ? new CommandError("context canceled", exitStatus.error, { cause }) : cause;
  };
  return { signal: controller.signal, rethrow, [Symbol.dispose]: undo };
}

/** Resolves when any of the signals aborts. */
export function aborted(...signals: readonly AbortSignal[]): Promise<void> {
  const any = AbortSignal.any([...signals]);
  if (any.aborted) return Promise.resolve();
  return new Promise((resolve) => any.addEventListener("abort", () => resolve(), { once: true }));
}
