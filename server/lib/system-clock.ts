// The real clock. Its timers do not keep the process alive: open sockets and files do that.
import { performance } from "node:perf_hooks";
import type { Clock } from "./clock.ts";
import { SystemTimer } from "./system-timer.ts";

// As they are now, whatever a test runner puts in their place later: see microtask.ts.
const { setImmediate } = globalThis;
const monotonicMs = performance.now.bind(performance);

export const systemClock: Clock = {
  nowMs: monotonicMs,
  wallMs: () => Date.now(),
  setTimer(delayMs, callback) {
    return new SystemTimer(delayMs, callback, { keepsProcessAlive: false });
  },
  nextTurn(callback) {
    setImmediate(callback);
  },
};

/** Keeps the process alive, for a time that has nothing open yet but timers. Returns what ends that. */
export function keepProcessAlive(): () => void {
  const timer = new SystemTimer(Number.MAX_SAFE_INTEGER, () => undefined, { keepsProcessAlive: true });
  return () => timer.cancel();
}
