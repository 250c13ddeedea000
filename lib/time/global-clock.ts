// The clock that clients use by default. It looks up the global functions on each use, so the fake timers of a test runner
// apply to it. They do not apply to system-clock.ts, on which an embedded server must keep running.

import * as timers from "node:timers";
import type { Clock } from "./clock.ts";
import { longTimersOf } from "./timers.ts";

export const globalClock: Clock = {
  nowMs: () => performance.now(),
  wallMs: () => Date.now(),
  setTimer: longTimersOf(globalThis),
  nextTurn: (callback) => void setImmediate(callback),
};

/** Like `nextTurn`, for sending data. That is I/O, so it must not wait for a test to advance its clock or fake timers. */
export const nextIoTurn: Clock["nextTurn"] = timers.setImmediate;
