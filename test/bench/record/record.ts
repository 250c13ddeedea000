// `npm run bench -- record`: the one run from which the figures in the README and the docs are generated.
import { execFileSync } from "node:child_process";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { firstMissing } from "../../compat/interop/prepare.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { runCrash } from "../crash/crash.ts";
import { runFleet } from "../fleet/fleet.ts";
import { describeMachine } from "../lib/machine.ts";
import { runMemory } from "../memory/memory.ts";
import { parseFlags, UsageError } from "../options.ts";
import { runRealistic } from "../realistic/realistic.ts";
import { addFigures, type Recorder, type Results, saveResults } from "../realistic/results.ts";
import { runSdk } from "../sdk/sdk.ts";
import { etcdTarget, quorateTarget } from "../target.ts";
import { recordedPath, secureRows, writePages } from "./pages.ts";

export const recordUsage = `Usage: npm run bench -- record [options]

Runs the benchmarks that the README and the docs quote, replaces the recorded samples, and regenerates those pages.
Needs Linux, Go, redis-server, a file descriptor limit above 5,000, and an idle machine for about 45 minutes.
  --etcd DIR    compares with the etcd and etcdctl in DIR
  --pages-only  regenerates the pages from the recorded samples instead
  --help
`;

export async function runRecord(args: readonly string[]): Promise<number> {
  const flag = { type: "boolean" } as const;
  const flags = parseFlags(args, { etcd: { type: "string" }, "pages-only": flag, help: flag });
  if (flags.help) {
    process.stdout.write(recordUsage);
    return 0;
  }
  if ((flags.etcd === undefined) === (flags["pages-only"] === undefined))
    throw new UsageError("pass either --etcd or --pages-only");
  if (flags.etcd !== undefined) saveResults(recordedPath, await measure(flags.etcd));
  writePages();
  return 0;
}

const outputOf = (program: string, ...args: string[]): string =>
  execFileSync(program, args, { cwd: repositoryRoot, encoding: "utf8" }).trim();

async function measure(etcdDir: string): Promise<Results> {
  if (firstMissing("redis-server") !== undefined) throw new UsageError("redis-server is not installed");
  const servers = {
    quorate: `${quorateTarget().version} (${outputOf("git", "describe", "--always", "--dirty")})`,
    etcd: etcdTarget(etcdDir).version,
    redis: outputOf("redis-server", "--version").replace(/ server v=(\S+).*/, " $1"),
  };
  const results: Results = { machine: describeMachine(tmpdir()), servers, samples: {} };
  const record: Recorder = (cell, figures) => addFigures(results, cell, figures);
  const etcd = `--etcd=${etcdDir}`;
  const realistic = [etcd, "--runs=3", "--probe-runs=0"];
  const partialPath = join(tmpdir(), "quorate-bench-record.json");
  let hasFailed = false;
  for (const [run, args] of [
    [runRealistic, [...realistic, "--modes=plain", "--kills=9"]],
    [runRealistic, [...realistic, "--modes=secure", `--rows=${secureRows}`, "--reuse"]],
    [runSdk, [etcd, "--runs=3", "--seconds=1"]],
    [runFleet, [etcd, "--runs=3"]],
    [runCrash, []],
    [runMemory, [etcd, "--runs=1"]],
  ] as const) {
    if ((await run(args, record)) !== 0) hasFailed = true;
    saveResults(partialPath, results);
  }
  if (hasFailed) throw new Error(`failed to record the benchmarks: a run failed; the samples are in ${partialPath}`);
  return results;
}
