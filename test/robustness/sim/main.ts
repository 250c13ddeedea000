// `npm run sim` runs the simulations. arguments.ts describes its options.

import { ProgressBar } from "../../../tools/cli/client/progress-bar.ts";
import { mutate } from "../mutation/mutate.ts";
import { parseSimArguments, type SimArguments } from "./arguments.ts";
import { killMutants } from "./mutants.ts";
import { joinProbes, probes, recipeProbes, repairProbes } from "./probes.ts";
import { recipeSimMutants, serverSimMutants } from "./sim-mutants.ts";
import type { RunOptions } from "./simulation.ts";
import { runSeeds, TotalCounts } from "./worker-pool.ts";

/** Runs with fewer seeds are not required to hit every probe. */
const probedSeedsMin = 500;
const failuresShown = 10;

type Scenario = RunOptions["scenario"];

/** Returns the command that reproduces a seed. */
function replayLine(seed: number, { mutation, favourite }: SimArguments, scenario: Scenario): string {
  const armed = mutation === undefined ? "" : ` --mutation ${mutation}`;
  const made = favourite === undefined ? "" : ` --favourite ${favourite}`;
  return `npm run sim -- --scenario ${scenario} --seed ${seed}${armed}${made} --verbose`;
}

async function tell({ seed, mutation, favourite }: SimArguments, scenario: Scenario): Promise<boolean> {
  const build = mutate(mutation === undefined ? [] : [mutation]);
  const { runSeed }: typeof import("./simulation.ts") = await import(
    new URL("test/robustness/sim/simulation.ts", build).href
  );
  const { failure, counts } = await runSeed(seed, { favourite, scenario, onLine: (line) => console.log(line) });
  console.log(JSON.stringify(counts, undefined, 1));
  console.log(failure === undefined ? `seed ${seed} passes` : `seed ${seed} fails: ${failure}`);
  return failure === undefined;
}

async function campaign(options: SimArguments, scenario: Scenario): Promise<boolean> {
  const { seed: first, seeds, workers, mutation, favourite } = options;
  const total = new TotalCounts();
  const bar = new ProgressBar("simulating", { isTerminalOnly: true });
  const startedMs = Date.now();
  let next = first;
  let failures = 0;
  await runSeeds({
    workers: Math.min(workers, seeds),
    mutations: mutation === undefined ? [] : [mutation],
    next: () => (next < first + seeds ? { seed: next++, mutation, favourite, scenario } : undefined),
    onReport: ({ seed, failure, counts }) => {
      total.add(counts);
      if (failure !== undefined && ++failures <= failuresShown) {
        bar.clear();
        console.log(`seed ${seed} fails: ${failure}\n  again: ${replayLine(seed, options, scenario)}`);
      }
      bar.update(total.runs / seeds, `${total.acknowledgedWrites} writes acknowledged, ${failures} failures`);
    },
  });
  bar.clear();
  const ofCluster = favourite === "join" ? joinProbes : favourite === "repair" ? repairProbes : Object.keys(probes);
  const expected = scenario === "cluster" ? ofCluster : scenario === "recipes" ? recipeProbes : [];
  console.log(`scenario ${scenario}:`);
  print(total, expected, (Date.now() - startedMs) / 1000, failures);
  const missing = total.runs >= probedSeedsMin ? expected.filter((probe) => !total.probes.get(probe)) : [];
  if (missing.length > 0) console.log(`\nFAILED: never hit: ${missing.join("; ")}`);
  return failures === 0 && missing.length === 0;
}

function print(total: TotalCounts, expected: readonly string[], seconds: number, failures: number): void {
  const count = (number: number): string => Math.round(number).toLocaleString("en-US");
  const hours = total.simulatedMs / 3_600_000;
  console.log(`${count(total.runs)} seeds in ${seconds.toFixed(0)} s, ${failures} failures`);
  console.log(`  ${hours.toFixed(1)} hours of simulated time`);
  console.log(`  ${count(total.operations)} requests, ${count(total.acknowledgedWrites)} writes acknowledged`);
  console.log(`  ${count(total.applied)} entries applied, ${count(total.messages)} messages sent`);
  console.log(`  ${count(total.watchEvents)} events watched, ${count(total.leases)} leases held`);
  console.log("faults:");
  for (const [kind, number] of [...total.faults].sort((a, b) => b[1] - a[1]))
    console.log(`  ${kind.padEnd(46)} ${count(number).padStart(10)}`);
  console.log("probes:");
  for (const name of expected) console.log(`  ${name.padEnd(46)} ${count(total.probes.get(name) ?? 0).padStart(10)}`);
}

async function checkMutants(options: SimArguments): Promise<boolean> {
  const parts = options.only.split(",");
  const mutants = [...serverSimMutants, ...recipeSimMutants].filter(({ name }) =>
    parts.some((part) => name.includes(part)),
  );
  let killed = 0;
  await killMutants(mutants, options, ({ mutant, tried, found }) => {
    if (found !== undefined) killed++;
    const needed = found === undefined ? "SURVIVES" : String(tried);
    const what = found?.split("\n")[0]?.slice(0, 110) ?? "";
    console.log(`${mutant.name.padEnd(44)} ${mutant.row.padEnd(8)} ${needed.padStart(8)}  ${what}`);
  });
  console.log(`${killed} of ${mutants.length} mutants killed within ${options.seeds} seeds each`);
  return killed === mutants.length;
}

const chosen = parseSimArguments(process.argv.slice(2));
const run = chosen.isMutants ? checkMutants : chosen.isVerbose ? tell : campaign;
for (const scenario of chosen.isMutants ? [undefined] : chosen.scenarios)
  if (!(await run(chosen, scenario))) process.exitCode = 1;
