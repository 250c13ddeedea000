// The real clock of the server and the tools; clients use global-clock.ts.
// Its timers are unref'd by default; only open sockets and files keep the process alive.
import { performance } from "node:perf_hooks";
import type { Clock } from "./clock.ts";
import { longTimersOf } from "./timers.ts";

// Captured at load time, so that fake timers do not affect the server; see microtask.ts.
const { clearTimeout, setImmediate, setTimeout } = globalThis;
const monotonicMs = performance.now.bind(performance);

export const systemClock: Clock = {
  nowMs: monotonicMs,
  wallMs: () => Date.now(),
  setTimer: longTimersOf({ setTimeout, clearTimeout }),
  nextTurn(callback) {
    setImmediate(callback);
  },
};
