// The real clock. Its timers are unref'd; only open sockets and files keep the process alive.
import { performance } from "node:perf_hooks";
import type { Clock } from "../clock.ts";
import { SystemTimer } from "./system-timer.ts";

// Captured at load time, so that fake timers do not affect the server; see microtask.ts.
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

/** Keeps the process alive while only unref'd timers are pending. Returns a function that releases it. */
export function keepProcessAlive(): () => void {
  const timer = new SystemTimer(Number.MAX_SAFE_INTEGER, () => undefined, { keepsProcessAlive: true });
  return () => timer.cancel();
}
