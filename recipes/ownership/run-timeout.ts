// The time limit of a callback that runs under locks. It has the meaning of a schedule's `runTimeout`.

import { keepAliveDuring } from "../../lib/time/keep-process-alive.ts";
import type { CallOptions, Duration } from "../../sdk/index.ts";
import { checkCallOptions } from "../../sdk/internal/options.ts";
import { warnFor } from "../../sdk/internal/warn.ts";
import { reasonOf } from "../errors.ts";
import { RunMonitor, toRunTimeoutMs } from "../internal/run-monitor.ts";
import type { Ownership } from "./ownership.ts";
import { isEcho, runOwning } from "./run-owning.ts";

/** Options of {@link Lockable.runExclusive} and {@link runWithLocks}. `timeout` limits only the wait for the lock. */
export interface LockRunOptions extends CallOptions {
  /**
   * Time limit of the callback. When it elapses, the lock's signal aborts with a `TimeoutError`, with which the call then
   * rejects. The lock is released when the callback returns, or after a further 30 s, from when the callback cannot commit
   * and may overlap with the next holder. Default: no limit.
   */
  readonly runTimeout?: Duration | undefined;
}

export function splitRunOptions(options: LockRunOptions): readonly [runTimeoutMs: number, call: CallOptions] {
  const call = checkCallOptions(options, ["runTimeout"]);
  return [toRunTimeoutMs(options.runTimeout), call];
}

/** Like {@link runOwning}, with a time limit, which may be `Infinity`. */
export function runWithin<T>(owned: readonly Ownership[], timeoutMs: number, body: () => Promise<T> | T): Promise<T> {
  const [first] = owned;
  if (first === undefined || !Number.isFinite(timeoutMs)) return runOwning(owned, body);
  const { client } = first.session;
  const warn = warnFor(client, "QuorateLockWarning");
  const subject = `the callback of lock ${first.name}`;
  return runOwning(owned, async () => {
    // A callback that is abandoned is reported once, because a timer for each would accumulate without limit.
    using monitor = new RunMonitor({
      clock: client.clock,
      kind: "lock",
      name: first.name,
      subject,
      timeoutMs,
      stuckEffect: "Its lock is released, so it may overlap with the next holder",
      abort: (error) => {
        for (const one of owned) one.interrupt(error);
      },
      warn,
    });
    const call = async (): Promise<T | undefined> => {
      try {
        return await body();
      } catch (error) {
        if (monitor.timeout === undefined) throw error;
        if (!isEcho(error, monitor.timeout)) warn(`${subject} threw after its runTimeout: ${reasonOf(error)}`, error);
        return undefined;
      }
    };
    // A callback that hangs may leave nothing else that keeps the process alive until the limit.
    const result = await keepAliveDuring(Promise.race([call(), monitor.stuck]));
    // A callback may react to its signal by returning, so its result does not show that it has finished.
    if (monitor.timeout !== undefined) throw monitor.timeout;
    return result as T;
  });
}
