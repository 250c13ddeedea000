// Makes V8 optimize the code of a process that serves few requests.
//
// By default, a function reaches TurboFan after the equivalent of 16,400 complete runs, and most calls run only a part of it. At
// the usual rate of locks and settings, that takes hours or days. With the cold CPU caches of an occasional request, the code
// of the lower tiers needs about a third more time. That includes Maglev's.
import { setFlagsFromString } from "node:v8";
import type { Clock } from "../time/clock.ts";
import { repeat } from "../time/timers.ts";

/** Node.js loads its own modules more slowly once a V8 flag has changed, so flags are set after startup. */
export const v8FlagDelayMs = 1000;

/**
 * The runs of a function between Maglev and TurboFan. The maximum is V8's default with Maglev, although `node --v8-options`
 * shows 3,000.
 */
const pacedRuns = { min: 300, max: 16_000, worthMs: 4000 } as const;

const setTurbofanRuns = (runs: number): void => setFlagsFromString(`--invocation-count-for-turbofan=${runs}`);

/**
 * Optimizes after a few runs, and skips Maglev, which saves memory. TurboFan then takes seconds of CPU time on up to four
 * threads whenever the work changes. With three members on two cores, that would triple the time of a failover.
 *
 * It affects the whole process.
 */
export function optimizeEarly(clock: Clock): void {
  clock.setTimer(v8FlagDelayMs, () => {
    setFlagsFromString("--no-maglev");
    setFlagsFromString("--minimum-invocations-after-ic-update=20");
    setTurbofanRuns(60);
  });
}

/**
 * Optimizes after as many runs as a few seconds of the current load have, so that TurboFan's work is spread over at least that
 * time. Under a heavy load, V8 keeps its default. With three members on two cores, a failover during that work takes about
 * half as long again.
 *
 * It affects the whole process.
 *
 * @param requestCount Returns the number of requests so far.
 * @returns A function that restores the default.
 */
export function paceOptimizer(clock: Clock, requestCount: () => number): () => void {
  let currentRuns: number = pacedRuns.max;
  const setRuns = (runs: number): void => {
    if (runs !== currentRuns) setTurbofanRuns(runs);
    currentRuns = runs;
  };
  let previous = { count: requestCount(), atMs: clock.nowMs() };
  const timer = repeat(clock, v8FlagDelayMs, () => {
    const sample = { count: requestCount(), atMs: clock.nowMs() };
    const requestsPerMs = (sample.count - previous.count) / (sample.atMs - previous.atMs);
    previous = sample;
    setRuns(Math.min(pacedRuns.max, Math.max(pacedRuns.min, Math.round(requestsPerMs * pacedRuns.worthMs))));
  });
  return () => {
    timer.cancel();
    setRuns(pacedRuns.max);
  };
}
