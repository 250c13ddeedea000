// How much chance a test gets: a few seconds' worth in `npm test`, far more in `npm run test:long`. A test that draws its
// cases takes its numbers from here, so that one switch lengthens them all.

/** Set by `npm run test:long`. */
export const isLongRun = process.env["QUORATE_LONG"] === "yes";

/** The number of trials that this run has time for. */
export const iterations = (short: number, long: number): number => (isLongRun ? long : short);
