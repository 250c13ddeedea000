// Waits and timers on a `Clock`, and the clock that clients use by default.

import * as timers from "node:timers";
import { type CancelSignal, onAbort } from "../async/abort.ts";
import type { Clock, Timer } from "./clock.ts";

/** Longest delay that `setTimeout` accepts. A longer one would fire immediately. */
export const maxTimerMs = 2 ** 31 - 1;

/** Returns a `setTimer` that uses the timers of `host`. It splits delays above {@link maxTimerMs} into stages. */
export function longTimersOf(host: Pick<typeof globalThis, "setTimeout" | "clearTimeout">): Clock["setTimer"] {
  return (delayMs, callback, options) => {
    let timer: NodeJS.Timeout;
    const start = (leftMs: number): void => {
      if (leftMs > maxTimerMs) timer = host.setTimeout(start, maxTimerMs, leftMs - maxTimerMs);
      else timer = host.setTimeout(callback, leftMs);
      if (!options?.ref) timer.unref();
    };
    // A deadline may have passed, and Node.js warns about a negative delay.
    start(Math.max(0, delayMs));
    return { cancel: () => host.clearTimeout(timer) };
  };
}

/** The real clock. It looks up the global functions on each use, so the fake timers of a test runner apply to it. */
export const systemClock: Clock = {
  nowMs: () => performance.now(),
  wallMs: () => Date.now(),
  setTimer: longTimersOf(globalThis),
  nextTurn: (callback) => void setImmediate(callback),
};

/** Like `nextTurn`, for sending data. That is I/O, so it must not wait for a test to advance its clock or fake timers. */
export const nextIoTurn: Clock["nextTurn"] = timers.setImmediate;

/** Without holders, the timer ends after this time, so that it retains neither this module nor a caller's context. */
const processRefLingerMs = 1000;
const { setInterval: setRealInterval, clearInterval: clearRealInterval } = timers;

/** One timer for all that keep the process alive, because creating a referenced timer for each call is slow. */
class ProcessRef {
  #holders = 0;
  #timer: NodeJS.Timeout | undefined;

  hold(): Timer {
    if (this.#holders++ === 0) (this.#timer ??= setRealInterval(() => this.#endIfUnused(), processRefLingerMs)).ref();
    let isHeld = true;
    const cancel = (): void => {
      if (isHeld && --this.#holders === 0) this.#timer?.unref();
      isHeld = false;
    };
    return { cancel };
  }

  #endIfUnused(): void {
    if (this.#holders > 0) return;
    clearRealInterval(this.#timer);
    this.#timer = undefined;
  }
}

/** The simulator replaces `hold`, because its crashed clients never cancel. */
export const sharedProcessRef = new ProcessRef();

/** Keeps the process alive until the returned timer is canceled. No time is measured, so it needs no client's clock. */
export const keepProcessAlive = (): Timer => sharedProcessRef.hold();

/** Keeps the process alive until `promise` settles. All other timers and all sockets of the SDK are unreferenced. */
export function keepAliveDuring<T>(promise: Promise<T>): Promise<T> {
  const timer = keepProcessAlive();
  return promise.finally(() => timer.cancel());
}

/**
 * Resolves after `ms`, or as soon as `signal` aborts. It never rejects: check the signal to tell the two apart.
 *
 * @param options.ref Whether the timer keeps the process alive. Default `true`, as in `node:timers/promises`.
 */
export function sleep(clock: Clock, ms: number, signal?: CancelSignal, { ref = true } = {}): Promise<void> {
  return new Promise((resolve) => {
    if (signal?.aborted) return resolve();
    let stopListening: (() => void) | undefined;
    const done = (): void => {
      timer.cancel();
      stopListening?.();
      resolve();
    };
    const timer = clock.setTimer(ms, done, { ref });
    stopListening = onAbort(signal, done);
  });
}

/**
 * Applies one caller's timeout and signal to work that callers share. Resolves with `undefined` if either ends the wait,
 * and otherwise settles like `promise`. The timer does not keep the process alive.
 */
export function waitAtMost<T>(
  clock: Clock,
  promise: Promise<T>,
  timeoutMs: number,
  signal: CancelSignal | undefined,
): Promise<{ readonly value: T } | undefined> {
  let timer: Timer;
  let stopListening: () => void;
  return new Promise<{ readonly value: T } | undefined>((resolve, reject) => {
    timer = clock.setTimer(timeoutMs, () => resolve(undefined));
    stopListening = onAbort(signal, () => resolve(undefined));
    promise.then((value) => resolve({ value }), reject);
  }).finally(() => {
    timer.cancel();
    stopListening();
  });
}

/** Resolves after pending I/O has been handled. */
export const nextTurn = (clock: Pick<Clock, "nextTurn">): Promise<void> =>
  new Promise((resolve) => clock.nextTurn(resolve));

/** Calls `callback` every `intervalMs` until the timer is canceled, like `setInterval`. */
export function repeat(clock: Clock, intervalMs: number, callback: () => void, { ref = false } = {}): Timer {
  const tick = (): void => {
    timer = clock.setTimer(intervalMs, tick, { ref });
    callback();
  };
  let timer = clock.setTimer(intervalMs, tick, { ref });
  return { cancel: () => timer.cancel() };
}

/** Like `AbortSignal.timeout`, on the given clock. */
export function timeoutSignal(clock: Clock, ms: number): AbortSignal {
  const controller = new AbortController();
  clock.setTimer(ms, () => controller.abort(new DOMException(`timed out after ${ms} ms`, "TimeoutError")));
  return controller.signal;
}
