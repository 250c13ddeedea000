// Waits for an idle machine before a measurement.
import { availableParallelism } from "node:os";
import { sleep } from "../../support/wait.ts";
import { machineCpuTime } from "./process-usage.ts";

const sampleMs = 500;
/** The CPU utilization that still counts as idle. */
const busyShareMax = 0.08;

/** Resolves with true after the first idle half second, or with false after `secondsMax`. */
export async function untilQuiet(secondsMax: number): Promise<boolean> {
  const deadlineMs = performance.now() + secondsMax * 1000;
  while (performance.now() < deadlineMs) {
    const before = machineCpuTime().busy;
    await sleep(sampleMs);
    const busy = (machineCpuTime().busy - before) / (sampleMs / 1000) / availableParallelism();
    if (!(busy > busyShareMax)) return true;
  }
  return false;
}
