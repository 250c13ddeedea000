// Runs many simulations on worker threads. The caller supplies the next task whenever a worker is idle.
import { Worker } from "node:worker_threads";
import { mutate, mutateEach } from "../mutation/mutate.ts";
import type { RunCounts } from "./sim-cluster.ts";
import type { Report, Task } from "./sim-worker.ts";

export interface PoolOptions {
  readonly workers: number;
  /** The mutants that tasks may use. */
  readonly mutations?: readonly string[];
  /** The next run, or undefined when there is none. */
  readonly next: () => Task | undefined;
  /** `isWorkerLost` means that the run timed out or its worker crashed. */
  readonly onReport: (report: Report, isWorkerLost: boolean) => void;
}

/** A run is considered hung once it has taken this long, both in real time and in CPU time of the process. */
const maxRunMs = 180_000;

const noCounts: RunCounts = {
  operations: 0,
  acknowledgedWrites: 0,
  applied: 0,
  messages: 0,
  watchEvents: 0,
  leases: 0,
  events: 0,
  simulatedMs: 0,
  faults: {},
  probes: {},
  traceHash: 0,
};

export async function runSeeds(options: PoolOptions): Promise<void> {
  const builds = mutateEach(options.mutations ?? []);
  await Promise.all(Array.from({ length: options.workers }, () => runThread(options, builds)));
}

async function runThread(options: PoolOptions, builds: ReadonlyMap<string, URL>): Promise<void> {
  let worker: Worker | undefined;
  let mutation: string | undefined;
  try {
    for (let task = options.next(); task !== undefined; task = options.next()) {
      if (task.mutation !== mutation) {
        await worker?.terminate();
        worker = undefined;
        mutation = task.mutation;
      }
      const build = mutation === undefined ? mutate([]) : (builds.get(mutation) as URL);
      worker ??= new Worker(new URL("test/robustness/sim/sim-worker.ts", build));
      const { report, isWorkerLost } = await runTask(worker, task);
      options.onReport(report, isWorkerLost);
      if (isWorkerLost) {
        await worker.terminate();
        worker = undefined;
      }
    }
  } finally {
    await worker?.terminate();
  }
}

function runTask(worker: Worker, task: Task): Promise<{ readonly report: Report; readonly isWorkerLost: boolean }> {
  return new Promise((resolve) => {
    const settle = (report: Report, isWorkerLost: boolean): void => {
      clearInterval(timer);
      worker.off("message", onMessage);
      worker.off("error", onError);
      resolve({ report, isWorkerLost });
    };
    const lose = (failure: string): void => settle({ ...task, failure, counts: noCounts }, true);
    const onMessage = (report: Report): void => settle(report, false);
    const onError = (error: Error): void => lose(`the simulator crashed: ${error.stack ?? error.message}`);
    // CI runs the simulator at idle priority, where a healthy run may get no CPU time for minutes.
    const usage = process.cpuUsage();
    const timer = setInterval(() => {
      if (process.cpuUsage(usage).user / 1000 > maxRunMs) lose(`the run timed out after ${maxRunMs / 1000} s`);
    }, maxRunMs);
    worker.on("message", onMessage);
    worker.on("error", onError);
    worker.postMessage(task);
  });
}

/** Counters summed over all runs. */
export class TotalCounts {
  runs = 0;
  operations = 0;
  acknowledgedWrites = 0;
  applied = 0;
  messages = 0;
  watchEvents = 0;
  leases = 0;
  simulatedMs = 0;
  readonly faults = new Map<string, number>();
  readonly probes = new Map<string, number>();

  add(counts: RunCounts): void {
    this.runs++;
    this.operations += counts.operations;
    this.acknowledgedWrites += counts.acknowledgedWrites;
    this.applied += counts.applied;
    this.messages += counts.messages;
    this.watchEvents += counts.watchEvents;
    this.leases += counts.leases;
    this.simulatedMs += counts.simulatedMs;
    for (const [kind, count] of Object.entries(counts.faults))
      this.faults.set(kind, (this.faults.get(kind) ?? 0) + count);
    for (const [name, count] of Object.entries(counts.probes))
      this.probes.set(name, (this.probes.get(name) ?? 0) + count);
  }
}
