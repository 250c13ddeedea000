// Memory and CPU time of another process, from Linux's /proc.
import { readFileSync } from "node:fs";
import { Worker } from "node:worker_threads";

export const mebibyte = 1024 * 1024;

/** Skips a test where /proc is not available. */
export const linuxOnly = { skip: process.platform !== "linux" && "reads /proc" };

/** CPU time of the main thread. Unlike elapsed time, it does not grow while other processes use the machine. */
export function eventLoopCpuMs(pid: number): number {
  return Number.parseInt(readFileSync(`/proc/${pid}/task/${pid}/schedstat`, "latin1"), 10) / 1e6;
}

/** Resident memory that is not backed by a file. The store's mapped pages are excluded: the kernel can reclaim them. */
export function anonymousRssBytes(pid: number): number {
  return Number(/RssAnon:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, "latin1"))![1]) * 1024;
}

// Runs in a thread, since the test's event loop is busy generating the load.
const sampler = `
  const { readFileSync } = require("node:fs");
  const { pids, peak } = require("node:worker_threads").workerData;
  setInterval(() => {
    for (const pid of pids) {
      const kibibytes = Number(/RssAnon:\\s+(\\d+)/.exec(readFileSync("/proc/" + pid + "/status", "latin1"))[1]);
      if (kibibytes > Atomics.load(peak, 0)) Atomics.store(peak, 0, kibibytes);
    }
  }, 2);`;

/** Runs `load` and returns the highest anonymous RSS that any of the processes had meanwhile, sampled every 2 ms. */
export async function peakAnonymousRssBytes(pids: readonly number[], load: () => Promise<void>): Promise<number> {
  const peak = new Int32Array(new SharedArrayBuffer(4));
  const worker = new Worker(sampler, { eval: true, workerData: { pids, peak } });
  const failed = new Promise<never>((_, reject) => worker.once("error", reject));
  try {
    await new Promise((resolve) => worker.once("online", resolve));
    await Promise.race([load(), failed]);
    return Math.max(Atomics.load(peak, 0) * 1024, ...pids.map(anonymousRssBytes));
  } finally {
    await worker.terminate();
  }
}
