// Seeds for randomized tests. Set QUORATE_SEED to reproduce a failure.
import { isLongRun } from "./iterations.ts";

/** The number in QUORATE_SEED, or `fallback`. */
export function seedFromEnvironment(fallback = 1): number {
  const text = process.env["QUORATE_SEED"];
  if (text === undefined || text === "") return fallback;
  const seed = Number(text);
  if (!Number.isSafeInteger(seed) || seed < 0)
    throw new Error(`invalid QUORATE_SEED: expected a non-negative integer, got ${text}`);
  return seed;
}

/** Like {@link seedFromEnvironment}, but the default is random. For damage that may crash a library, which no committed seed may reproduce. */
export const randomSeed = (): number => seedFromEnvironment(Math.floor(Math.random() * 2 ** 31));

/** Like {@link seedFromEnvironment}, but the default is random in a long run. Short runs stay deterministic. */
export const searchSeed = (): number => (isLongRun ? randomSeed() : seedFromEnvironment());
