// Runs a callback of the application under a time limit and a signal, through which a loss or a shutdown stops it. The
// options say what differs between locks, jobs, queues and shards.

import type { TimeoutError } from "../../sdk/index.ts";
import { isCausedByAbort } from "./caused-by-abort.ts";
import { type MonitoredRun, RunMonitor } from "./run-monitor.ts";

/** How a callback has settled. It is `aborted` if its error is only a consequence of its signal. */
export type Settled<T> =
  | { readonly status: "returned"; readonly value: T }
  | { readonly status: "failed" | "aborted"; readonly error: unknown };

export interface RunResult<T> {
  /** `undefined` if the callback was abandoned. */
  readonly settled: Settled<T> | undefined;
  /** Set if the run exceeded its limit. It has then failed, because a callback may react to its signal by returning. */
  readonly timeout: TimeoutError | undefined;
}

export interface CallbackRun<T> extends MonitoredRun {
  /**
   * Calls `listener` when the callback is told to stop, from when it can become stuck. Returns a function that ends that.
   * Default: only the time limit counts.
   */
  readonly onStop?: (listener: () => void) => () => void;
  /** Returns the reasons of the callback's signals so far, besides the time limit; see {@link isCausedByAbort}. */
  readonly abortReasons?: () => readonly unknown[];
  /**
   * Called if the callback is stuck. Returns whether to abandon it, which ends the run while the callback continues. It is
   * then reported until it settles or `monitor` is disposed of. Default: the run waits for it.
   */
  readonly onStuck?: (monitor: RunMonitor) => boolean | Promise<boolean>;
  /** Called when the callback has settled, even if it was abandoned. Its time counts as part of the run. */
  readonly onSettled?: (settled: Settled<T>, timeout: TimeoutError | undefined) => void | Promise<void>;
}

/** Calls `callback` and resolves when it has settled or is abandoned. Rejects only if a function of `run` throws. */
export function runCallback<T>(callback: () => Promise<T> | T, run: CallbackRun<T>): Promise<RunResult<T>> {
  const { onStop, abortReasons, onStuck, onSettled } = run;
  const monitor = new RunMonitor(run);
  const stopListening = onStop?.(() => monitor.onAborted());
  const untilSettled = async (): Promise<RunResult<T>> => {
    try {
      const settled = await settle(callback, () => [monitor.timeout, ...(abortReasons?.() ?? [])]);
      if (onSettled !== undefined) await onSettled(settled, monitor.timeout);
      return { settled, timeout: monitor.timeout };
    } finally {
      stopListening?.();
      monitor[Symbol.dispose]();
    }
  };
  const running = untilSettled();
  if (onStuck === undefined) return running;
  const afterStuck = async (): Promise<RunResult<T>> => {
    if (!(await onStuck(monitor))) return running;
    stopListening?.();
    return { settled: undefined, timeout: monitor.timeout };
  };
  return Promise.race([running, monitor.stuck.then(afterStuck)]);
}

/** Calls `callback` without a monitor. An error is judged at once, so that a later abort cannot hide it. */
export async function settle<T>(
  callback: () => Promise<T> | T,
  abortReasons: () => readonly unknown[],
): Promise<Settled<T>> {
  try {
    return { status: "returned", value: await callback() };
  } catch (error) {
    return { status: isCausedByAbort(error, abortReasons()) ? "aborted" : "failed", error };
  }
}

/** Returns the callback's value, or throws its error. */
export function resultOf<T>(settled: Settled<T>): T {
  if (settled.status === "returned") return settled.value;
  throw settled.error;
}
