// Triggers garbage collection before the process exceeds its memory budget, and sooner while it has time to spare. V8
// schedules collections by heap size, and lets well over 100 MiB of unreachable off-heap buffers accumulate.
import { type EventLoopUtilization, performance } from "node:perf_hooks";
import { getHeapSpaceStatistics, getHeapStatistics, setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { v8FlagDelayMs } from "../../../lib/process/system-optimizer.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";

const checkIntervalMs = { max: 1000, normal: 25, urgent: 2 } as const;
/** Faster than a member can allocate. Far below the limit, checks wait until this rate would reach it. */
const maxBytesPerMs = 4 * 1024 * 1024;
/**
 * A large read allocates about 1 MB per millisecond, so checks are urgent while buffers take much memory. They return to
 * normal once the buffers have not changed by `minChangeBytes` for `durationMs`, so that an idle member rarely wakes up.
 */
const urgency = { minChangeBytes: 1024 * 1024, durationMs: 250 } as const;

/**
 * V8 collects when the heap and new buffers have grown by this much. Under a heavy load, a small value means a collection
 * every 3,000 puts of 1 KiB, and a fifth of the CPU time. `limitGarbage` still enforces the memory budget.
 */
const heapGrowthPercent = { busy: 300, light: 20 } as const;

/**
 * Anyone can create native garbage by connecting. A collection for it waits this many times as long as the previous one took,
 * which bounds their part of the CPU time.
 */
const nativePauseFactor = 4;

/**
 * A member becomes and stays busy while its event loop utilization exceeds these values. Unlike CPU time, that also shows
 * that a throttled process is saturated. The longer window spans the pauses between bursts.
 */
const becomesBusy = { utilization: 1 / 2, windowMs: 500 } as const;
const staysBusy = { utilization: 1 / 4, windowMs: 3000 } as const;
/** A member that is not busy saves memory instead of CPU time. */
const lightYoungGenerationBytes = 4 * 1024 * 1024;

/**
 * Collects garbage when the heap and buffers together exceed `maxBytes`. To bound the time spent collecting when the
 * memory is live, one of them must also have grown since the last full collection.
 *
 * They are limited separately, because the C library keeps the most memory that buffers ever took, and the heap cannot
 * use it. A minor collection comes first: with thousands of connections, a full one takes thirty times as long.
 *
 * A large response that is discarded becomes garbage without any growth, and the next one would be built on top of it.
 * While buffers alone exceed `maxBytes`, growth of the part that the pools do not count triggers a collection too.
 * @param countedBytes Returns the memory that the pools count as in use.
 * @param nativeGarbageBytes Returns the total of native memory, which V8 does not see, that has become garbage so far.
 * @returns A function that stops the checks and restores V8's defaults.
 */
export function limitGarbage(
  maxBytes: number,
  countedBytes: () => number,
  nativeGarbageBytes = (): number => 0,
): () => void {
  const heapGrowthFromMs = systemClock.nowMs() + v8FlagDelayMs;
  const limitYoungGeneration = createYoungGenerationLimit();
  const isBusy = createLoadMonitor();
  let collect: Collector | undefined;
  const measure = (): Usage => {
    const { used_heap_size: heapBytes, external_memory: bufferBytes } = getHeapStatistics();
    return { heapBytes, bufferBytes, uncountedBytes: bufferBytes - countedBytes() };
  };
  let lowest = measure();
  const exceeds = ({ heapBytes, bufferBytes, uncountedBytes }: Usage, allowance: number): boolean =>
    heapBytes + bufferBytes > maxBytes &&
    (heapBytes > lowest.heapBytes * (1 + allowance) ||
      bufferBytes > lowest.bufferBytes * (1 + allowance) ||
      (bufferBytes > maxBytes && uncountedBytes > lowest.uncountedBytes + maxBytes * allowance));
  let collectedNativeBytes = 0;
  let nativeDueMs = 0;
  let lastChange = { bufferBytes: 0, atMs: 0 };
  const isUrgent = ({ bufferBytes }: Usage): boolean => {
    const nowMs = systemClock.nowMs();
    if (Math.abs(bufferBytes - lastChange.bufferBytes) >= urgency.minChangeBytes)
      lastChange = { bufferBytes, atMs: nowMs };
    return bufferBytes > maxBytes && nowMs - lastChange.atMs < urgency.durationMs;
  };
  const check = (): void => {
    const startMs = systemClock.nowMs();
    const used = measure();
    const hasStarted = startMs >= heapGrowthFromMs;
    const isLight = hasStarted && !isBusy();
    if (hasStarted)
      setFlagsFromString(`--heap-growing-percent=${isLight ? heapGrowthPercent.light : heapGrowthPercent.busy}`);
    limitYoungGeneration(Math.min(maxBytes / 8, isLight ? lightYoungGenerationBytes : maxBytes));
    const safeMs = Math.min(checkIntervalMs.max, (maxBytes - used.heapBytes - used.bufferBytes) / maxBytesPerMs);
    const delayMs = isUrgent(used) ? checkIntervalMs.urgent : Math.max(checkIntervalMs.normal, safeMs);
    timer = systemClock.setTimer(delayMs, check);
    lowest = {
      heapBytes: Math.min(lowest.heapBytes, used.heapBytes),
      bufferBytes: Math.min(lowest.bufferBytes, used.bufferBytes),
      uncountedBytes: Math.min(lowest.uncountedBytes, used.uncountedBytes),
    };
    const hasNativeGarbage = startMs >= nativeDueMs && nativeGarbageBytes() - collectedNativeBytes > maxBytes / 16;
    if (!hasNativeGarbage && !exceeds(used, 1 / 4)) return;
    collect ??= exposeCollector();
    // V8 frees buffers in the background, and the next minor collection waits for that. A later measurement could
    // include new garbage, which would raise the threshold with every collection.
    collect({ type: "minor" });
    collect({ type: "minor" });
    if (!hasNativeGarbage && !exceeds(measure(), 1 / 5)) return;
    collectedNativeBytes = nativeGarbageBytes();
    collect();
    collect({ type: "minor" });
    lowest = measure();
    const endMs = systemClock.nowMs();
    nativeDueMs = endMs + (endMs - startMs) * nativePauseFactor;
  };
  let timer = systemClock.setTimer(checkIntervalMs.normal, check);
  return () => {
    timer.cancel();
    // The application that embeds a member outlives it.
    limitYoungGeneration(Number.POSITIVE_INFINITY);
    if (systemClock.nowMs() >= heapGrowthFromMs) setFlagsFromString("--heap-growing-percent=0");
  };
}

/** Returns a function that tells whether the event loop was busy in the last complete window. Its first call starts one. */
function createLoadMonitor(): () => boolean {
  let windowStart: EventLoopUtilization | undefined;
  let isBusy = false;
  return () => {
    windowStart ??= performance.eventLoopUtilization();
    const threshold = isBusy ? staysBusy : becomesBusy;
    const { idle, active, utilization } = performance.eventLoopUtilization(windowStart);
    if (idle + active >= threshold.windowMs) {
      windowStart = performance.eventLoopUtilization();
      isBusy = utilization > threshold.utilization;
    }
    return isBusy;
  };
}

/**
 * Returns a function, to be called at every check, that keeps V8 from doubling the young generation beyond `maxBytes`.
 * V8 sizes it for the machine, not for the budget, and reads `--max-semi-space-size` only at startup.
 */
function createYoungGenerationLimit(): (maxBytes: number) => void {
  let factor = 2;
  return (maxBytes) => {
    const space = getHeapSpaceStatistics().find(({ space_name }) => space_name === "new_space");
    // There are two semi-spaces, but `space_size` omits the second while it is not committed.
    const bytes = space === undefined ? 0 : 2 * (space.space_used_size + space.space_available_size);
    const wanted = 2 * bytes <= maxBytes ? 2 : 1;
    // V8 resets a factor of 1 whenever a worker thread starts.
    if (wanted === 1 || factor === 1) setFlagsFromString(`--semi-space-growth-factor=${wanted}`);
    factor = wanted;
  };
}

interface Usage {
  readonly heapBytes: number;
  readonly bufferBytes: number;
  /** `bufferBytes` minus what the pools count. Only its changes are meaningful, because the pools count objects too. */
  readonly uncountedBytes: number;
}

type Collector = (options?: { readonly type: "minor" }) => void;

function exposeCollector(): Collector {
  setFlagsFromString("--expose-gc");
  return runInNewContext("gc") as Collector;
}
