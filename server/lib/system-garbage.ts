// Triggers garbage collection before the process exceeds its memory budget. V8 schedules collections by heap size, and
// lets well over 100 MiB of unreachable off-heap buffers accumulate.
import { getHeapStatistics, setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { systemClock } from "./system-clock.ts";

const checkIntervalMs = 25;

/** V8's largest growth factor. `limitGarbage` still enforces the memory budget. */
const busyGrowthPercent = 300;
/** The process is busy if it allocates this much within a period of about a second. */
const busyBytes = 32 * 1024 * 1024;
const checksPerPeriod = 40;

/**
 * Lets the heap grow further between full collections while the process is busy. V8 collects when the heap and new
 * buffers have grown by a factor of 1.1 to 4, and picks a small one for a heap of a member's size. Requests and buffered
 * rows are buffers, so that means a collection every 3,000 puts of 1 KiB, and a fifth of the CPU time.
 *
 * The flag is not set permanently, because V8 rejects code caches while a flag is changed. That slows down the start of
 * the program and of every thread.
 */
export class HeapGrowth {
  readonly #setPercent: (percent: number) => void;
  #percent = 0;
  #usedBytes = Number.POSITIVE_INFINITY;
  #allocatedBytes = 0;
  #checks = 0;

  /** @param setPercent Sets V8's `--heap-growing-percent`, whose default is 0. */
  constructor(setPercent: (percent: number) => void) {
    this.#setPercent = setPercent;
  }

  /** Call at every check, with the size of the heap and buffers. */
  observe(usedBytes: number): void {
    this.#allocatedBytes += Math.max(0, usedBytes - this.#usedBytes);
    this.#usedBytes = usedBytes;
    if (++this.#checks < checksPerPeriod) return;
    const percent = this.#allocatedBytes >= busyBytes ? busyGrowthPercent : 0;
    if (percent !== this.#percent) this.#setPercent(percent);
    this.#percent = percent;
    this.#allocatedBytes = 0;
    this.#checks = 0;
  }
}

/**
 * Runs a full collection whenever the heap and buffers together exceed `maxBytes`. To bound the time spent collecting when
 * the memory is live, they must also have grown by an eighth since the last collection.
 * @returns A function that stops the checks.
 */
export function limitGarbage(maxBytes: number): () => void {
  const growth = new HeapGrowth((percent) => setFlagsFromString(`--heap-growing-percent=${percent}`));
  let collect: Collector | undefined;
  let lowestBytes = 0;
  const check = (): void => {
    timer = systemClock.setTimer(checkIntervalMs, check);
    const usedBytes = measure();
    growth.observe(usedBytes);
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
