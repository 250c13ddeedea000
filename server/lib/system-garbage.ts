// Triggers garbage collection before the process exceeds its memory budget. V8 schedules collections by heap size, and
// lets well over 100 MiB of unreachable off-heap buffers accumulate.
import { getHeapStatistics, setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { systemClock } from "./system-clock.ts";

const checkIntervalMs = 25;

/**
 * V8 starts a full collection when the heap and new buffers have grown by a factor of 1.1 to 4, and picks a small one
 * for a heap of a member's size. Requests and buffered rows are buffers, so that meant a collection every 3,000 puts
 * of 1 KiB, and a fifth of the CPU time. This is V8's largest factor; `limitGarbage` enforces the memory budget.
 */
const heapGrowthPercent = 300;

/**
 * Runs a full collection whenever the heap and buffers together exceed `maxBytes`. To bound the time spent collecting when
 * the memory is live, they must also have grown by an eighth since the last collection.
 * @returns A function that stops the checks.
 */
export function limitGarbage(maxBytes: number): () => void {
  setFlagsFromString(`--heap-growing-percent=${heapGrowthPercent}`);
  let collect: Collector | undefined;
  let lowestBytes = 0;
  const check = (): void => {
    timer = systemClock.setTimer(checkIntervalMs, check);
    const usedBytes = measure();
    lowestBytes = Math.min(lowestBytes, usedBytes);
    if (usedBytes <= Math.max(maxBytes, lowestBytes * 1.125)) return;
    collect ??= exposeCollector();
    collect();
    // V8 frees buffers in the background, and a minor collection waits for that. A later measurement could include new
    // garbage, which would raise the threshold with every collection.
    collect({ type: "minor" });
    lowestBytes = measure();
  };
  let timer = systemClock.setTimer(checkIntervalMs, check);
  return () => timer.cancel();
}

function measure(): number {
  const { used_heap_size: heapBytes, external_memory: bufferBytes } = getHeapStatistics();
  return heapBytes + bufferBytes;
}

type Collector = (options?: { readonly type: "minor" }) => void;

function exposeCollector(): Collector {
  setFlagsFromString("--expose-gc");
  return runInNewContext("gc") as Collector;
}
