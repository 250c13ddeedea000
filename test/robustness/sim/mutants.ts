// npm run sim:mutants [-- --seeds N --only part]: counts the seeds needed to kill each mutant. A surviving mutant fails
// the run: either it is equivalent, or the simulator misses a class of bugs.

import { ProgressBar } from "../../../server/cli/client/progress-bar.ts";
import { parseSimArguments } from "./arguments.ts";
import { type SimMutant, simMutants } from "./sim-mutants.ts";
import { runSeeds } from "./worker-pool.ts";

interface MutantRun {
  readonly mutant: SimMutant;
  seed: number;
  found: string | undefined;
  isRunning: boolean;
}

const { seeds, seed: first, workers, only } = parseSimArguments(process.argv.slice(2), 500);
const mutantRuns: MutantRun[] = simMutants
  .filter(({ name }) => only.split(",").some((part) => name.includes(part)))
  .map((mutant) => ({ mutant, seed: first - 1, found: undefined, isRunning: false }));
const bar = new ProgressBar("killing mutants", { isTerminalOnly: true });
const isOpen = (mutantRun: MutantRun): boolean => mutantRun.found === undefined && mutantRun.seed < first + seeds - 1;

await runSeeds({
  workers,
  mutations: mutantRuns.map(({ mutant }) => mutant.name),
  // Run at most one task per mutant at a time, so that its seeds are tried in order.
  next: () => {
    const mutantRun = mutantRuns.find((candidate) => !candidate.isRunning && isOpen(candidate));
    if (mutantRun === undefined) return undefined;
    mutantRun.isRunning = true;
    mutantRun.seed++;
    const { name: mutation, favourite } = mutantRun.mutant;
    return { seed: mutantRun.seed, mutation, favourite };
  },
  onReport: ({ mutation, failure }, isWorkerLost) => {
    const mutantRun = mutantRuns.find(({ mutant }) => mutant.name === mutation) as MutantRun;
    mutantRun.isRunning = false;
    // On an overloaded machine any run can time out, so only a checker's verdict kills a mutant.
    mutantRun.found = isWorkerLost ? undefined : failure;
    if (isOpen(mutantRun)) return;
    bar.clear();
    print(mutantRun);
    const finished = mutantRuns.filter((other) => !isOpen(other)).length;
    bar.update(finished / mutantRuns.length, `${finished} of ${mutantRuns.length}`);
  },
});
bar.clear();

function print({ mutant, seed, found }: MutantRun): void {
  const needed = found === undefined ? "survives" : String(seed - first + 1);
  const what = found?.split("\n")[0]?.slice(0, 110) ?? "";
  console.log(`${mutant.name.padEnd(40)} ${mutant.row.padEnd(8)} ${needed.padStart(8)}  ${what}`);
}

const survivors = mutantRuns.filter(({ found }) => found === undefined);
console.log(
  `${mutantRuns.length - survivors.length} of ${mutantRuns.length} mutants killed within ${seeds} seeds each`,
);
if (survivors.length > 0) {
  console.log(`FAILED: ${survivors.map(({ mutant }) => mutant.name).join(", ")}`);
  process.exitCode = 1;
}
