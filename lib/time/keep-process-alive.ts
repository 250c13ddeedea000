// Keeps the process alive while only unreferenced timers and sockets are pending.

import * as timers from "node:timers";
import type { Timer } from "./clock.ts";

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
