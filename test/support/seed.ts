// The seed of random tests: from QUORATE_SEED, so that a failure can be run again, otherwise a fixed one.
import { isLongRun } from "./iterations.ts";

/** The number in QUORATE_SEED, or `fallback`. */
export function seedFromEnvironment(fallback = 1): number {
  const text = process.env["QUORATE_SEED"];
  if (text === undefined || text === "") return fallback;
  const seed = Number(text);
  if (!Number.isSafeInteger(seed) || seed < 0) throw new Error(`QUORATE_SEED is not a whole number: ${text}`);
  return seed;
}

/** For tests that search: a new seed in each long run. A short one judges a change, and must judge it alike each time. */
export const searchSeed = (): number => seedFromEnvironment(isLongRun ? Math.floor(Math.random() * 2 ** 31) : 1);
