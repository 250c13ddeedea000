// `npm run bench`. By default it runs the in-process benchmarks. --etcd compares with etcd over the network, and
// --profile profiles one row. `realistic`, `neighbours` and the others in `usages` are subcommands.
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { repositoryRoot } from "../support/paths.ts";
import { type ComparedRow, compare, comparisonNotes, comparisonToJson, formatComparison } from "./compare.ts";
import { discoveryUsage, runDiscovery } from "./discovery/discovery.ts";
import { fetchUsage, runFetch } from "./fetch/fetch.ts";
import { growthUsage, runGrowth } from "./growth/growth.ts";
import { hasH2load } from "./h2load.ts";
import { benchOpen, formatOpen } from "./in-process/open-store.ts";
import { benchPuts, formatPuts } from "./in-process/puts.ts";
import { leasesUsage, runLeases } from "./leases/leases.ts";
import { formatMachineFacts, type MachineFacts, readMachineFacts } from "./lib/machine.ts";
import { locksUsage, runLocks } from "./locks/locks.ts";
import { runNeighbours } from "./noisy-neighbor/neighbours.ts";
import { neighboursUsage } from "./noisy-neighbor/options.ts";
import { type BenchOptions, type InProcessPart, parseOptions, UsageError, usage } from "./options.ts";
import { profileRow } from "./profile/profile-row.ts";
import { realisticUsage } from "./realistic/options.ts";
import { runRealistic } from "./realistic/realistic.ts";
import { releasesUsage, runReleases } from "./releases/releases.ts";
import type { Row } from "./rows.ts";
import { type BenchTarget, etcdTarget, quorateTarget } from "./target.ts";

async function main(args: readonly string[]): Promise<number> {
  if (args[0] === "neighbours") return runNeighbours(args.slice(1));
  if (args[0] === "realistic") return runRealistic(args.slice(1));
  if (args[0] === "leases") return runLeases(args.slice(1));
  if (args[0] === "fetch") return runFetch(args.slice(1));
  if (args[0] === "locks") return runLocks(args.slice(1));
  if (args[0] === "discovery") return runDiscovery(args.slice(1));
  if (args[0] === "releases") return runReleases(args.slice(1));
  if (args[0] === "growth") return runGrowth(args.slice(1));
  const options = parseOptions(args);
  if (options.help) {
    process.stdout.write(usage);
    return 0;
  }
  mkdirSync(options.dataRoot, { recursive: true });
  const machine = readMachineFacts(join(repositoryRoot, "package.json"), options.dataRoot);
  if (options.profile !== undefined) return runProfile(options, options.profile, machine);
  const isComparison =
    options.etcd !== undefined ||
    options.baseline !== undefined ||
    options.only !== undefined ||
    options.accounts ||
    options.metadata;
  return isComparison ? runComparison(options, machine) : runInProcess(options, machine);
}

async function runProfile(options: BenchOptions, row: Row, machine: MachineFacts): Promise<number> {
  const [shape] = options.shapes;
  process.stdout.write(`${formatMachineFacts(machine)}\n\n${await profileRow(row, shape!, options)}\n`);
  return 0;
}

async function runInProcess(options: BenchOptions, machine: MachineFacts): Promise<number> {
  const say = (text: string): void => void (options.json ? process.stderr : process.stdout).write(`${text}\n\n`);
  say(formatMachineFacts(machine));
  const result: { [part: string]: unknown } = { machine };
  let hasFailed = false;
  for (const part of options.parts) {
    try {
      const { figures, text } = await runPart(part, options);
      result[part] = figures;
      say(text);
    } catch (error) {
      // Continue with the other parts.
      hasFailed = true;
      say(`FAILED: ${part}: ${(error as Error).message}`);
    }
  }
  if (options.json) process.stdout.write(`${JSON.stringify(result, undefined, 2)}\n`);
  return hasFailed ? 1 : 0;
}

async function runPart(part: InProcessPart, options: BenchOptions): Promise<{ figures: unknown; text: string }> {
  switch (part) {
    case "puts": {
      const figures = await benchPuts(options);
      return { figures, text: formatPuts(figures) };
    }
    case "open": {
      const figures = await benchOpen(options);
      return { figures, text: formatOpen(figures) };
    }
  }
}

function contendersOf({ etcd, baseline, only, accounts, metadata }: BenchOptions): readonly BenchTarget[] {
  if (metadata) {
    // A cluster at feature version 2 neither stamps proposals nor records revisions.
    const without = { ...quorateTarget("without"), env: { QUORATE_MAX_FEATURE_VERSION: "2" } };
    return [quorateTarget("metadata"), without].map((target) => ({ ...target, hasAccounts: accounts }));
  }
  if (accounts) return [{ ...quorateTarget("auth on"), hasAccounts: true }, quorateTarget("off")];
  const contenders: BenchTarget[] = [];
  if (only !== "etcd") contenders.push(quorateTarget());
  if (only === "quorate") return contenders;
  if (etcd !== undefined) contenders.push(etcdTarget(etcd));
  if (baseline !== undefined) contenders.push(quorateTarget("baseline", baseline));
  return contenders;
}

async function runComparison(options: BenchOptions, machine: MachineFacts): Promise<number> {
  const contenders = contendersOf(options);
  const say = (text: string): void => void (options.json ? process.stderr : process.stdout).write(`${text}\n`);
  say(formatMachineFacts(machine));
  say(contenders.map(({ name, version, program }) => `${name}: ${version} (${program})`).join("\n"));
  if (!hasH2load()) say("h2load is not installed; using the built-in generator for every row");
  say(`${options.runs} interleaved runs of ${options.warmUpSeconds} s warm-up and ${options.seconds} s each\n`);
  const compared: ComparedRow[] = [];
  await compare({ ...options, contenders }, (row) => {
    compared.push(row);
    // Print each row as it completes. The full table follows at the end.
    process.stderr.write(`${formatComparison([row], contenders).split("\n").slice(2).join("\n")}\n`);
  });
  say(`\n${formatComparison(compared, contenders)}\n\n${comparisonNotes}`);
  if (options.json) {
    const servers = contenders.map(({ name, version }) => ({ name, version }));
    const { runs, seconds, warmUpSeconds, members } = options;
    const result = { machine, servers, runs, seconds, warmUpSeconds, members, rows: comparisonToJson(compared) };
    process.stdout.write(`${JSON.stringify(result, undefined, 2)}\n`);
  }
  return compared.some(({ entries }) => entries.some(({ problem }) => problem !== undefined)) ? 1 : 0;
}

const usages: { readonly [bench: string]: string } = {
  neighbours: neighboursUsage,
  realistic: realisticUsage,
  leases: leasesUsage,
  fetch: fetchUsage,
  locks: locksUsage,
  discovery: discoveryUsage,
  growth: growthUsage,
  releases: releasesUsage,
};

try {
  process.exitCode = await main(process.argv.slice(2));
} catch (error) {
  const isUsage = error instanceof UsageError;
  process.stderr.write(
    `bench: ${isUsage ? `${error.message}\n\n${usages[process.argv[2] ?? ""] ?? usage}` : ((error as Error).stack ?? error)}\n`,
  );
  process.exitCode = isUsage ? 2 : 1;
}
