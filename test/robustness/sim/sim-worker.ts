// A worker thread that runs one seed at a time.
import { parentPort } from "node:worker_threads";
import type { Favourite } from "./fault-profile.ts";
import type { RunResult } from "./simulation.ts";
import { runSeed } from "./simulation.ts";

export interface Task {
  readonly seed: number;
  /** The mutant under test. The worker must be started from a build that contains it. */
  readonly mutation: string | undefined;
  /** The kind of fault to make frequent. Default: random. */
  readonly favourite?: Favourite | undefined;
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
