// Command-line flags of the simulator.
import { availableParallelism } from "node:os";
import { parseOptionsOrExit } from "../../support/parse-options.ts";
import { type Favourite, favourites } from "./fault-profile.ts";
import { workloadNames } from "./recipes/workloads.ts";
import type { RunOptions } from "./simulation.ts";

const usage = `usage: npm run sim -- --seeds N [--seed S] [--workers W]
Runs seeds S to S + N - 1 of each scenario and prints a summary.
  --scenario NAME   only "cluster", "recipes", or one workload of the recipes, such as "queue"
  --favourite KIND  makes one kind of fault frequent in the cluster; "join" and "repair" run those scenarios
  --verbose         runs one seed in this thread and prints its trace
  --mutation NAME   applies a mutant
  --mutants         counts the seeds needed to kill each mutant, or with "--only A,B" those whose name contains A or B
`;

export interface SimArguments {
  /** The number of seeds, and the first seed. */
  readonly seeds: number;
  readonly seed: number;
  readonly workers: number;
  readonly isVerbose: boolean;
  readonly mutation: string | undefined;
  /** The kind of fault to make frequent. */
  readonly favourite: Favourite | undefined;
  readonly scenarios: readonly RunOptions["scenario"][];
  readonly isMutants: boolean;
  /** Selects the mutants whose name contains this string. */
  readonly only: string;
}

/** @throws Error for an invalid value. */
export function parseSimArguments(args: readonly string[]): SimArguments {
  const { values } = parseOptionsOrExit(usage, {
    args: [...args],
    options: {
      seeds: { type: "string" },
      seed: { type: "string", default: "1" },
      workers: { type: "string", default: String(availableParallelism()) },
      verbose: { type: "boolean", default: false },
      mutation: { type: "string" },
      favourite: { type: "string" },
      scenario: { type: "string" },
      mutants: { type: "boolean", default: false },
      only: { type: "string", default: "" },
    },
  });
  const { mutation, only, verbose: isVerbose, mutants: isMutants } = values;
  const favourite = oneOf("--favourite", values.favourite, favourites);
  const scenario = oneOf("--scenario", values.scenario, ["cluster", "recipes", ...workloadNames]);
  if (favourite !== undefined && (scenario ?? "cluster") !== "cluster")
    throw new Error("invalid --favourite: it applies only to --scenario cluster");
  return {
    favourite,
    scenarios: scenario === undefined && favourite === undefined ? ["cluster", "recipes"] : [scenario ?? "cluster"],
    isMutants,
    seeds: wholeNumber("--seeds", values.seeds ?? (isMutants ? "500" : "200"), 1),
    seed: wholeNumber("--seed", values.seed, 0),
    workers: wholeNumber("--workers", values.workers, 1),
    isVerbose,
    mutation,
    only,
  };
}

function wholeNumber(flag: string, text: string, min: number): number {
  const number = Number(text);
  if (!Number.isSafeInteger(number) || number < min)
    throw new Error(`invalid ${flag}: expected an integer of at least ${min}, got ${text}`);
  return number;
}

function oneOf<const T extends string>(flag: string, text: string | undefined, choices: readonly T[]): T | undefined {
  if (text === undefined || choices.includes(text as T)) return text as T | undefined;
  throw new Error(`invalid ${flag}: expected one of ${choices.join(", ")}, got ${text}`);
}
