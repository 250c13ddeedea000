// Runs seeds in a thread of its own, one after the other, as the campaign hands them out.
import { parentPort } from "node:worker_threads";
import type { FaultKind } from "./fault-profile.ts";
import type { RunResult } from "./simulation.ts";
import { runSeed } from "./simulation.ts";

export interface Task {
  readonly seed: number;
  /** The planted bug that it is run with. Whoever starts the thread starts it from a build that has it. */
  readonly mutation: string | undefined;
  /** The kind of fault to make frequent; by chance without it. */
  readonly favourite?: FaultKind | undefined;
}

export type Report = RunResult & Task;

parentPort?.on("message", (task: Task) => {
  runSeed(task.seed, { favourite: task.favourite }).then(
    (result) => parentPort?.postMessage({ ...task, ...result } satisfies Report),
    (error: unknown) => {
      // A run reports its failures as results, so this is a fault of the simulator itself.
      throw error;
    },
  );
});
