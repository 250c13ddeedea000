// `npm run bench -- record`: the runs from which the figures in the README and the docs are generated.
import { copyFileSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { repositoryRoot } from "../../support/paths.ts";
import { findPostgres } from "../../support/postgres.ts";
import { runContention } from "../contention/contention.ts";
import { runCrash } from "../crash/crash.ts";
import { runFeatures } from "../features/features.ts";
import { runFleet } from "../fleet/fleet.ts";
import { runJobs } from "../jobs/jobs.ts";
import { describeMachine } from "../lib/machine.ts";
import { machineCpuTime } from "../lib/process-usage.ts";
import { runMemory } from "../memory/memory.ts";
import { parseFlags, selectionOf, UsageError } from "../options.ts";
import { runRealistic } from "../realistic/realistic.ts";
import { addFigures, type Recorder, type Results, saveResults } from "../realistic/results.ts";
import { runSdk } from "../sdk/sdk.ts";
import { redisVersion } from "../systems/redis.ts";
import { commitOf, etcdTarget, quorateTarget } from "../target.ts";
import { writePages } from "./pages.ts";
import { type PartName, partNames, recordingPath, secureRows } from "./recordings.ts";

export const recordUsage = `Usage: npm run bench -- record [options]

Runs the benchmarks that the README and the docs quote, replaces their recorded samples, and regenerates those pages.
Needs Linux and an idle machine. test/bench/README.md lists the programs and the time that each part needs.
  --etcd DIR    compares with the etcd and etcdctl in DIR
  --parts A,B   default ${partNames.join(",")}
  --runs N      overrides the number of runs of each part, except crash
  --pages-only  regenerates the pages from the recorded samples instead
  --help
`;

/**
 * A virtual machine looks idle even if its host is overloaded. Each wake-up of a process then waits for the host, which
 * changes the ratios as well as the times.
 */
const maxStolenPercent = 10;

interface Plan {
  readonly etcdDir: string;
  readonly runs: string | undefined;
  /** The file for the samples. */
  readonly out: string;
}

type Benchmark = (args: readonly string[], record?: Recorder) => Promise<number>;

const flagsOf = ({ etcdDir, runs }: Plan, defaultRuns: number): string[] => [
  `--etcd=${etcdDir}`,
  `--runs=${runs ?? defaultRuns}`,
];

/** Each writes its samples to `out`, and resolves with an exit status. */
const parts: { readonly [Name in PartName]: (plan: Plan) => Promise<number> } = {
  // ZooKeeper's JVM needs the long warm-up.
  jobs: (plan) => runJobs([...flagsOf(plan, 3), "--warm-up=20", "--delay=1", `--out=${plan.out}`]),
  loopback: (plan) => runJobs([...flagsOf(plan, 3), "--warm-up=20", "--leader-only", `--out=${plan.out}`]),
  features: (plan) => runFeatures([...flagsOf(plan, 3), "--warm-up=10", `--out=${plan.out}`]),
  sdk: async (plan) => collect(plan, runSdk, [...flagsOf(plan, 3), "--seconds=1"], { redis: await redisVersion() }),
  async contention(plan) {
    // The benchmark omits a peer that is not installed, but the page needs both.
    await redisVersion();
    if (findPostgres() === undefined)
      throw new UsageError("failed to find PostgreSQL: it is not installed; run apt-get install postgresql");
    return runContention([...flagsOf(plan, 5), `--out=${plan.out}`]);
  },
  realistic: (plan) =>
    collect(plan, runRealistic, [...flagsOf(plan, 3), "--probe-runs=0", "--modes=plain", "--kills=9"]),
  // This measures plaintext again, because a row's figure depends on the rows that its server has run before.
  secure: (plan) => collect(plan, runRealistic, [...flagsOf(plan, 3), "--probe-runs=0", `--rows=${secureRows}`]),
  fleet: (plan) => collect(plan, runFleet, flagsOf(plan, 3)),
  crash: (plan) => collect(plan, runCrash, []),
  memory: (plan) => collect(plan, runMemory, flagsOf(plan, 1)),
};

async function collect({ etcdDir, out }: Plan, run: Benchmark, args: readonly string[], peers = {}): Promise<number> {
  const quorate = `${quorateTarget().version} (${commitOf(repositoryRoot)})`;
  const servers = { quorate, ...(run !== runCrash && { etcd: etcdTarget(etcdDir).version }), ...peers };
  const results: Results = { machine: describeMachine(tmpdir()), servers, samples: {} };
  const status = await run(args, (cell, figures) => addFigures(results, cell, figures));
  saveResults(out, results);
  return status;
}

export async function runRecord(args: readonly string[]): Promise<number> {
  const [text, flag] = [{ type: "string" }, { type: "boolean" }] as const;
  const flags = parseFlags(args, { etcd: text, parts: text, runs: text, "pages-only": flag, help: flag });
  if (flags.help) {
    process.stdout.write(recordUsage);
    return 0;
  }
  if ((flags.etcd === undefined) === (flags["pages-only"] === undefined))
    throw new UsageError("pass either --etcd or --pages-only");
  if (flags.etcd === undefined) writePages();
  else await record(selectionOf("parts", flags.parts, partNames), flags.etcd, flags.runs);
  return 0;
}

/** Changes the checkout only at the end, so that later parts see a clean commit. A failure keeps the finished parts. */
async function record(selected: readonly PartName[], etcdDir: string, runs: string | undefined): Promise<void> {
  const staging = mkdtempSync(join(tmpdir(), "quorate-bench-record-"));
  const finished: PartName[] = [];
  try {
    for (const part of selected) {
      const out = join(staging, part);
      process.stderr.write(`recording ${part} to ${out}\n`);
      await recordPart(part, { etcdDir, runs, out });
      finished.push(part);
    }
  } finally {
    for (const part of finished) copyFileSync(join(staging, part), recordingPath(part));
    writePages();
  }
  rmSync(staging, { recursive: true });
}

async function recordPart(part: PartName, plan: Plan): Promise<void> {
  const failure = (cause: string) => new Error(`failed to record ${part}: ${cause}; the samples are in ${plan.out}`);
  const before = machineCpuTime();
  if ((await parts[part](plan)) !== 0) throw failure("a run failed");
  const after = machineCpuTime();
  const percent = Math.round((100 * (after.stolen - before.stolen)) / (after.busy - before.busy));
  const stolen = `the hypervisor withheld ${percent}% of the CPU time`;
  // Without /proc the share is NaN, which must not pass.
  if (!(percent <= maxStolenPercent)) throw failure(`${stolen}, and the limit is ${maxStolenPercent}%`);
  process.stderr.write(`recorded ${part}; ${stolen}\n`);
}
