// Command-line flags of the simulator.
import { availableParallelism } from "node:os";
import { parseArgs } from "node:util";
import { type Favourite, favourites } from "./fault-profile.ts";

export interface SimArguments {
  /** The number of seeds, and the first seed. */
  readonly seeds: number;
  readonly seed: number;
  readonly workers: number;
  readonly isVerbose: boolean;
  readonly mutation: string | undefined;
  /** The kind of fault to make frequent. */
  readonly favourite: Favourite | undefined;
  /** Selects the mutants whose name contains this string. */
  readonly only: string;
}

/** @throws Error for an invalid flag. */
export function parseSimArguments(args: readonly string[], seedsDefault: number): SimArguments {
  const { values } = parseArgs({
    args: [...args],
    options: {
      seeds: { type: "string", default: String(seedsDefault) },
      seed: { type: "string", default: "1" },
      workers: { type: "string", default: String(availableParallelism()) },
      verbose: { type: "boolean", default: false },
      mutation: { type: "string" },
      favourite: { type: "string" },
      only: { type: "string", default: "" },
    },
  });
  const { mutation, only, verbose: isVerbose } = values;
  const favourite = favourites.find((kind) => kind === values.favourite);
  if (values.favourite !== undefined && favourite === undefined)
    throw new Error(`invalid --favourite: expected one of ${favourites.join(", ")}, got ${values.favourite}`);
  return {
    favourite,
    seeds: wholeNumber("--seeds", values.seeds, 1),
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
