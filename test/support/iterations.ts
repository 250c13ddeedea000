// Randomized tests take their iteration counts from here, so that `npm test -- --long` scales them all.

/** Set by `npm test -- --long`. */
export const isLongRun = process.env["QUORATE_LONG"] === "yes";

/** Returns `long` in a long run and `short` otherwise. */
export const iterations = (short: number, long: number): number => (isLongRun ? long : short);
