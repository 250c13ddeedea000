// The time limit of a callback that runs under locks. It has the meaning of a schedule's `runTimeout`.

import { keepAliveDuring } from "../../lib/time/keep-process-alive.ts";
import type { CallOptions, Duration } from "../../sdk/index.ts";
import { checkCallOptions } from "../../sdk/internal/options.ts";
import { warnFor } from "../../sdk/internal/warn.ts";
import { reasonOf } from "../errors.ts";
import { resultOf, runCallback } from "../internal/run-callback.ts";
import { toRunTimeoutMs } from "../internal/run-monitor.ts";
import type { Ownership } from "./ownership.ts";
import { runOwning } from "./run-owning.ts";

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
    const running = runCallback(body, {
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
      onStuck: (monitor) => {
        // It is reported once, because a timer for each abandoned callback would accumulate without limit.
        monitor[Symbol.dispose]();
        return true;
      },
      onSettled: (settled, timeout) => {
        if (timeout === undefined || settled.status !== "failed") return;
        warn(`${subject} threw after its runTimeout: ${reasonOf(settled.error)}`, settled.error);
      },
    });
    // A callback that hangs may leave nothing else that keeps the process alive until the limit.
    const { settled, timeout } = await keepAliveDuring(running);
    if (timeout !== undefined) throw timeout;
    // Only the time limit leads to an abandoned callback.
    return resultOf(settled!);
  });
}
