// Counts the seeds needed to kill each mutant. One that survives is equivalent, or the simulator misses a class of bugs.
import type { SimMutant } from "./sim-mutants.ts";
import { runSeeds } from "./worker-pool.ts";

export interface MutantRun {
  readonly mutant: SimMutant;
  /** The number of seeds that were tried, and the violation that the last one found. */
  tried: number;
  found: string | undefined;
}

/** Tries the seeds in order, so the result does not depend on the number of workers. */
export async function killMutants(
  mutants: readonly SimMutant[],
  { seed: first, seeds, workers }: { readonly seed: number; readonly seeds: number; readonly workers: number },
  onDone: (run: MutantRun) => void,
): Promise<void> {
  const waiting: MutantRun[] = mutants.map((mutant) => ({ mutant, tried: 0, found: undefined }));
  const runs = new Map(waiting.map((run) => [run.mutant.name, run]));
  await runSeeds({
    workers,
    mutations: [...runs.keys()],
    next: () => {
      const run = waiting.shift();
      return run && { ...run.mutant, seed: first + run.tried++, mutation: run.mutant.name };
    },
    onReport: ({ mutation = "", seed, failure }, isWorkerLost) => {
      const run = runs.get(mutation) as MutantRun;
      // On an overloaded machine any run can time out, so only a checker's verdict kills a mutant.
      run.found = isWorkerLost ? undefined : failure;
      if (isWorkerLost) console.error(`failed to run seed ${seed} of the mutant ${mutation}: ${failure}`);
      if (run.found === undefined && run.tried < seeds) waiting.unshift(run);
      else onDone(run);
    },
  });
}
