// A worker thread that runs one seed at a time.
import { parentPort } from "node:worker_threads";
import type { RunResult } from "./sim-cluster.ts";
import { type RunOptions, runSeed } from "./simulation.ts";

export interface Task extends Pick<RunOptions, "favourite" | "scenario"> {
  readonly seed: number;
  /** The mutant under test. The worker must be started from a build that contains it. */
  readonly mutation: string | undefined;
}

export type Report = RunResult & Task;

parentPort?.on("message", (task: Task) => {
  runSeed(task.seed, task).then(
    (result) => parentPort?.postMessage({ ...task, ...result } satisfies Report),
    (error: unknown) => {
      // A run reports its failures as results, so this is a fault of the simulator itself.
      throw error;
    },
  );
});
