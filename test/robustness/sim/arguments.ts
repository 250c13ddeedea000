// Command-line flags of the simulator.
import { availableParallelism } from "node:os";
import { parseArgs } from "node:util";
import { type Favourite, favourites } from "./fault-profile.ts";
import { workloadNames } from "./recipes/workloads.ts";
import type { RunOptions } from "./simulation.ts";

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

/** @throws Error for an invalid flag. */
export function parseSimArguments(args: readonly string[]): SimArguments {
  const { values } = parseArgs({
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
