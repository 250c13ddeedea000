// Compares how this checkout and another choose members, over generated situations. Run it before changing a rule.
import { resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { parseOptionsOrExit } from "../../../support/parse-options.ts";
import { type Outcome, runSituation, type Sdk } from "./run.ts";
import { generateSituation } from "./situation.ts";

const usage = `Usage: node test/sdk/connection/situations/compare.ts --baseline CHECKOUT [--first SEED] [--count N]

With --count 1, it also prints the situation and both outcomes.
`;
const { values } = parseOptionsOrExit(usage, {
  args: process.argv.slice(2),
  options: {
    baseline: { type: "string", default: "." },
    first: { type: "string", default: "1" },
    count: { type: "string", default: "1000" },
  },
});

async function load(checkout: string): Promise<Sdk> {
  const from = (path: string) => import(pathToFileURL(resolve(checkout, path)).href);
  return { ...(await from("sdk/index.ts")), ...(await from("sdk/connection/grpc-status.ts")) };
}

const [baseline, own] = [await load(values.baseline), await load(resolve(import.meta.dirname, "../../../.."))];
const runs: { readonly seed: number; readonly before: Outcome; readonly after: Outcome }[] = [];
for (let seed = Number(values.first); runs.length < Number(values.count); seed++) {
  const situation = generateSituation(seed);
  runs.push({ seed, before: await runSituation(baseline, situation), after: await runSituation(own, situation) });
  if (values.count === "1") console.dir({ situation, ...runs[0] }, { depth: null, breakLength: 160 });
}

/** Prints the distribution of a measure in both versions, and how often they differ by more than `tolerance`. */
function compare(name: string, tolerance: number, measure: (outcome: Outcome) => number | undefined): void {
  const pairs = runs.flatMap(({ seed, before, after }) => {
    const [old, current] = [measure(before), measure(after)];
    return old === undefined || current === undefined ? [] : [{ seed, old, current }];
  });
  const summaryOf = (numbers: number[]): string => {
    const sorted = numbers.toSorted((a, b) => a - b);
    const mean = numbers.reduce((sum, one) => sum + one, 0) / numbers.length;
    const quantiles = [0.5, 0.9, 0.99].map((share) => sorted[Math.floor(share * sorted.length)]?.toFixed(0));
    return `mean ${mean.toFixed(1)}, p50/p90/p99 ${quantiles.join("/")}`;
  };
  const better = pairs.filter(({ old, current }) => old - current > tolerance);
  const worse = pairs.filter(({ old, current }) => current - old > tolerance);
  const worst = worse.sort((a, b) => b.current - b.old - (a.current - a.old)).slice(0, 6);
  console.log(
    `${name}: ${summaryOf(pairs.map(({ old }) => old))} -> ${summaryOf(pairs.map(({ current }) => current))}`,
  );
  const seeds = worst.map(({ seed, old, current }) => ` ${seed} (+${Math.round(current - old)})`);
  console.log(`  by more than ${tolerance}: ${better.length} lower, ${worse.length} higher${seeds.join("")}`);
}

function countDifferences(name: string, fact: (outcome: Outcome) => unknown): void {
  const seeds = runs.filter(({ before, after }) => fact(before) !== fact(after)).map(({ seed }) => seed);
  console.log(`${name}: differs in ${seeds.length} of ${runs.length} ${seeds.slice(0, 8).join(" ")}`);
}

const ifServed = (measure: (outcome: Outcome) => number) => (outcome: Outcome) =>
  outcome.finalUrl === undefined ? undefined : measure(outcome);
compare("first read, ms", 100, ({ first }) => first?.atMs);
compare(
  "outages, ms",
  100,
  ifServed(({ outageMs }) => outageMs),
);
compare(
  "recovery, ms",
  100,
  ifServed(({ recoveryMs }) => recoveryMs),
);
compare(
  "failed reads",
  1,
  ifServed(({ failedReads }) => failedReads),
);
compare("dials", 5, ({ dials }) => dials);
compare("open connections", 0, ({ connections }) => connections);
compare("not served at the end", 0, ({ finalUrl }) => Number(finalUrl === undefined));
countDifferences("first member", ({ first }) => first?.url);
countDifferences("last member", ({ finalUrl }) => finalUrl);
countDifferences("error code", ({ finalError }) => finalError?.code);
countDifferences("error message", ({ finalError }) => finalError?.message.replaceAll(/\d+ ms/g, "N ms"));
