// Triggers garbage collection before the process exceeds its memory budget. V8 schedules collections by heap size, and
// lets well over 100 MiB of unreachable off-heap buffers accumulate.
import { getHeapStatistics, setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { systemClock } from "./system-clock.ts";

const checkIntervalMs = 25;

/**
 * Runs a full collection whenever the heap and buffers together exceed `maxBytes`. To bound the time spent collecting when
 * the memory is live, they must also have grown by an eighth since the last collection.
 * @returns A function that stops the checks.
 */
export function limitGarbage(maxBytes: number): () => void {
  let collect: (() => void) | undefined;
  let lowestBytes = 0;
  const check = (): void => {
    timer = systemClock.setTimer(checkIntervalMs, check);
    const { used_heap_size: heapBytes, external_memory: bufferBytes } = getHeapStatistics();
    const usedBytes = heapBytes + bufferBytes;
    lowestBytes = Math.min(lowestBytes, usedBytes);
    if (usedBytes <= Math.max(maxBytes, lowestBytes * 1.125)) return;
    collect ??= exposeCollector();
    collect();
    // Buffers are freed in the background, so later checks lower this to the live size.
    lowestBytes = usedBytes;
  };
  let timer = systemClock.setTimer(checkIntervalMs, check);
  return () => timer.cancel();
}

function exposeCollector(): () => void {
  setFlagsFromString("--expose-gc");
  return runInNewContext("gc") as () => void;
}
