// `npm run bench -- [BENCHMARK] [options]`. The default is `realistic`.
import "./use-bundle.ts";
import { callsUsage, runCalls } from "./calls/calls.ts";
import { cliUsage, runCli } from "./cli/cli.ts";
import { contentionUsage, runContention } from "./contention/contention.ts";
import { crashUsage, runCrash } from "./crash/crash.ts";
import { discoveryUsage, runDiscovery } from "./discovery/discovery.ts";
import { runXds, xdsUsage } from "./discovery/xds.ts";
import { featuresUsage, runFeatures } from "./features/features.ts";
import { fetchUsage, runFetch } from "./fetch/fetch.ts";
import { fleetUsage, runFleet } from "./fleet/fleet.ts";
import { growthUsage, runGrowth } from "./growth/growth.ts";
import { idleUsage, runIdle } from "./idle/idle.ts";
import { jobsUsage, runJobs } from "./jobs/jobs.ts";
import { leasesUsage, runLeases } from "./leases/leases.ts";
import { localApiUsage, runLocalApi } from "./local-api/local-api.ts";
import { locksUsage, runLocks } from "./locks/locks.ts";
import { memoryUsage, runMemory } from "./memory/memory.ts";
import { UsageError } from "./options.ts";
import { realisticUsage } from "./realistic/options.ts";
import { runRealistic } from "./realistic/realistic.ts";
import { recordUsage, runRecord } from "./record/record.ts";
import { releasesUsage, runReleases } from "./releases/releases.ts";
import { runSdk, sdkUsage } from "./sdk/sdk.ts";
import { runShards, shardsUsage } from "./shards/shards.ts";

const benchmarks = new Map([
  ["realistic", { run: runRealistic, usage: realisticUsage }],
  ["record", { run: runRecord, usage: recordUsage }],
  ["jobs", { run: runJobs, usage: jobsUsage }],
  ["features", { run: runFeatures, usage: featuresUsage }],
  ["sdk", { run: runSdk, usage: sdkUsage }],
  ["contention", { run: runContention, usage: contentionUsage }],
  ["cli", { run: runCli, usage: cliUsage }],
  ["fleet", { run: runFleet, usage: fleetUsage }],
  ["crash", { run: runCrash, usage: crashUsage }],
  ["shards", { run: runShards, usage: shardsUsage }],
  ["idle", { run: runIdle, usage: idleUsage }],
  ["memory", { run: runMemory, usage: memoryUsage }],
  ["discovery", { run: runDiscovery, usage: discoveryUsage }],
  ["xds", { run: runXds, usage: xdsUsage }],
  ["fetch", { run: runFetch, usage: fetchUsage }],
  ["calls", { run: runCalls, usage: callsUsage }],
  ["growth", { run: runGrowth, usage: growthUsage }],
  ["leases", { run: runLeases, usage: leasesUsage }],
  ["local-api", { run: runLocalApi, usage: localApiUsage }],
  ["locks", { run: runLocks, usage: locksUsage }],
  ["releases", { run: runReleases, usage: releasesUsage }],
]);

const args = process.argv.slice(2);
const name = args.length === 0 || args[0]!.startsWith("-") ? "realistic" : args.shift()!;
const benchmark = benchmarks.get(name);
try {
  if (benchmark === undefined) throw new UsageError(`unknown benchmark ${name}`);
  process.exitCode = await benchmark.run(args);
} catch (error) {
  if (!(error instanceof UsageError)) throw error;
  const usage = benchmark?.usage ?? `Benchmarks: ${[...benchmarks.keys()].join(", ")}`;
  process.stderr.write(`bench: ${error.message}\n\n${usage}\n`);
  process.exitCode = 2;
}
