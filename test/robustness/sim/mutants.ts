// npm run sim:mutants [-- --seeds N --only part]: counts the seeds needed to kill each mutant. A surviving mutant fails
// the run: either it is equivalent, or the simulator misses a class of bugs.

import { ProgressBar } from "../../../server/cli/client/progress-bar.ts";
import { parseSimArguments } from "./arguments.ts";
import { runCampaign } from "./campaign.ts";
import { type SimMutant, simMutants } from "./sim-mutants.ts";

interface Hunt {
  readonly mutant: SimMutant;
  seed: number;
  found: string | undefined;
  isRunning: boolean;
}

const { seeds, seed: first, workers, only } = parseSimArguments(process.argv.slice(2), 500);
const hunts: Hunt[] = simMutants
  .filter(({ name }) => only.split(",").some((part) => name.includes(part)))
  .map((mutant) => ({ mutant, seed: first - 1, found: undefined, isRunning: false }));
const bar = new ProgressBar("killing mutants", { isTerminalOnly: true });
const isOpen = (hunt: Hunt): boolean => hunt.found === undefined && hunt.seed < first + seeds - 1;

await runCampaign({
  workers,
  mutations: hunts.map(({ mutant }) => mutant.name),
  // Run at most one task per mutant at a time, so that its seeds are tried in order.
  next: () => {
    const hunt = hunts.find((candidate) => !candidate.isRunning && isOpen(candidate));
    if (hunt === undefined) return undefined;
    hunt.isRunning = true;
    hunt.seed++;
    const { name: mutation, favourite } = hunt.mutant;
    return { seed: hunt.seed, mutation, favourite };
  },
  onReport: ({ mutation, failure }) => {
    const hunt = hunts.find(({ mutant }) => mutant.name === mutation) as Hunt;
    hunt.isRunning = false;
    hunt.found = failure;
    if (isOpen(hunt)) return;
    bar.clear();
    print(hunt);
    const finished = hunts.filter((other) => !isOpen(other)).length;
    bar.update(finished / hunts.length, `${finished} of ${hunts.length}`);
  },
});
bar.clear();

function print({ mutant, seed, found }: Hunt): void {
  const needed = found === undefined ? "survives" : String(seed - first + 1);
  const what = found?.split("\n")[0]?.slice(0, 110) ?? "";
  console.log(`${mutant.name.padEnd(40)} ${mutant.row.padEnd(8)} ${needed.padStart(8)}  ${what}`);
}

const survivors = hunts.filter(({ found }) => found === undefined);
console.log(`${hunts.length - survivors.length} of ${hunts.length} mutants killed within ${seeds} seeds each`);
if (survivors.length > 0) {
  console.log(`FAILED: ${survivors.map(({ mutant }) => mutant.name).join(", ")}`);
  process.exitCode = 1;
}
