// One run of each scenario against one server.
import { dirname, join } from "node:path";
import { mustRun } from "../../support/process.ts";
import type { ServerUnderTest } from "../../support/server-under-test.ts";
import { peakMemoryBytes, totalCpuSeconds } from "../lib/process-usage.ts";
import { median } from "../lib/statistics.ts";
import { Cluster, copyDurably, credentials, type Setup } from "./cluster.ts";
import { type DataSet, directoryOf, flagsOf, joinDataSet, mainDataSet } from "./data-sets.ts";
import { monotonicMs } from "./driver.ts";
import { failLeader } from "./failover.ts";
import type { Figures } from "./results.ts";
import type { Scenario } from "./rows.ts";

export interface Run extends Setup {
  readonly dataRoot: string;
  /** The selected rows of the scenario. */
  readonly rows: ReadonlySet<string>;
  readonly driverFlags: readonly string[];
  readonly kills: number;
  /** Ignores rows that are not selected. */
  record(row: string, figures: Figures): void;
}

export const scenarios: { readonly [name in Scenario]: { run(run: Run): Promise<void>; dataSet?: DataSet } } = {
  loaded: { run: runLoaded, dataSet: mainDataSet },
  replicated: { run: runReplicated },
  join: { run: runJoin, dataSet: joinDataSet },
  size: { run: runSize },
  startup: { run: runStartup },
};

/**
 * Reads come first, so that they see the store as it was loaded, and in order of the memory that they leave allocated.
 * Deletions come before the inserts, whose number varies.
 */
const loadedSteps = [
  ...["get", "hash", "snapshot", "list-keys", "list-prefix", "list-cached", "list-all", "list-paged"],
  ...["cas", "delete-prefix", "delete-wide", "put-lone", "put"],
  ...["keep-alive", "watch-fan-out", "watch-events", "revoke", "compact"],
];

/** CPU time and peak memory since the member started. */
const usageOf = ({ pid }: ServerUnderTest) => ({
  cpuMs: totalCpuSeconds([pid!]) * 1000,
  rssMib: peakMemoryBytes(pid!) / 2 ** 20,
});

/** Brings the program into the page cache. */
export async function startOnce(setup: Setup): Promise<void> {
  await using cluster = await Cluster.plan(setup, 1);
  await cluster.members[0]!.start();
  await cluster.members[0]!.stop();
}

/** Starts the only member, and measures the time to its first response. */
async function startTimed(cluster: Cluster): Promise<Figures> {
  const member = cluster.members[0]!;
  await using driver = cluster.drive(["first-response"]);
  await driver.ready();
  const startMs = monotonicMs();
  await member.start();
  const atMs = (await driver.finish()).get("first-response")!["atMs"]!;
  return { value: atMs - startMs, ...usageOf(member) };
}

async function runLoaded(run: Run): Promise<void> {
  await using cluster = await Cluster.plan(run, 1);
  copyDurably(directoryOf(run.dataRoot, run.target, mainDataSet), cluster.members[0]!.dataDir);
  run.record("restart", await startTimed(cluster));
  const steps = loadedSteps.filter((step) => run.rows.has(step));
  if (steps.length === 0) return;
  await cluster.secure();
  await using driver = cluster.drive([...run.driverFlags, ...flagsOf(mainDataSet), ...steps]);
  driver.onReport = run.record;
  await driver.finish();
}

async function runReplicated(run: Run): Promise<void> {
  await using cluster = await Cluster.plan(run, 3);
  await Promise.all(cluster.members.map((member) => member.start()));
  await cluster.secure();
  for (const [row, warmUp] of [
    ["put-lone-3", []],
    // Three JIT compilers on the same cores take longer than the usual warm-up.
    ["put-lone-3-warm", ["-warm-up=6s"]],
  ] as const) {
    if (!run.rows.has(row)) continue;
    const flags = [...run.driverFlags, ...warmUp, "-value-bytes=256"];
    run.record(row, await cluster.step("put-lone", flags, [await cluster.leader()]));
  }
  for (const [row, how] of [
    ["failover", "kill"],
    ["silent", "pause"],
  ] as const) {
    if (![...run.rows].some((name) => name.startsWith(row))) continue;
    for (let i = 0; i < run.kills; i++) {
      const { goMs, sdkOnFollowerMs, sdkOnLeaderMs } = await failLeader(cluster, how);
      run.record(row, { value: goMs });
      run.record(`${row}-sdk`, { value: sdkOnFollowerMs });
      run.record(`${row}-sdk-leader`, { value: sdkOnLeaderMs });
    }
  }
}

async function runJoin(run: Run): Promise<void> {
  await using cluster = await Cluster.plan(run, 1, 1);
  const [existing, joining] = [cluster.members[0]!, cluster.members[1]!];
  copyDurably(directoryOf(run.dataRoot, run.target, joinDataSet), existing.dataDir);
  await existing.start();
  await cluster.secure();
  const peerUrls = `-peer-urls=${existing.peerUrl},${joining.peerUrl}`;
  await using driver = cluster.drive([...run.driverFlags, ...flagsOf(joinDataSet), peerUrls, "join"]);
  // The driver observes only the existing member, and its check of the hashes must not count.
  let joiner = { cpuMs: 0, rssMib: 0 };
  driver.onReport = (name) => {
    if (name === "joined") joiner = usageOf(joining);
  };
  await driver.ready();
  await joining.start();
  const { cpuMs = 0, rssMib = 0, anonymousMib: _, ...figures } = (await driver.finish()).get("join")!;
  run.record("join", { ...figures, cpuMs: cpuMs + joiner.cpuMs, rssMib: Math.max(rssMib, joiner.rssMib) });
}

async function runSize(run: Run): Promise<void> {
  await using cluster = await Cluster.plan(run, 1);
  const member = cluster.members[0]!;
  await member.start();
  await cluster.secure();
  await cluster.step("overwrite");
  // A graceful stop flushes everything.
  await member.restart();
  run.record("size", { value: (await cluster.step("status"))["storeMib"]! });
}

const cliRepetitions = 3;
/** etcd waits for a random election timeout, so a few samples say little. */
const startupRepetitions = 5;

async function runStartup(run: Run): Promise<void> {
  for (let i = 0; i < startupRepetitions; i++) {
    await using empty = await Cluster.plan(run, 1);
    run.record("startup", await startTimed(empty));
  }
  if (!run.rows.has("cli-get")) return;
  await using cluster = await Cluster.plan(run, 1);
  await cluster.members[0]!.start();
  await cluster.secure();
  const { kind, program, programArgs } = run.target;
  const cli = kind === "etcd" ? join(dirname(program), "etcdctl") : program;
  const flags = [`--endpoints=${cluster.members[0]!.endpoint}`];
  if (cluster.caFile !== undefined)
    flags.push(`--cacert=${cluster.caFile}`, `--user=${credentials.username}:${credentials.password}`);
  await mustRun(cli, [...programArgs, "put", "/bench/key", "value", ...flags]);
  const timesMs: number[] = [];
  for (let i = 0; i <= cliRepetitions; i++) {
    const startMs = monotonicMs();
    const { stdout } = await mustRun(cli, [...programArgs, "get", "/bench/key", ...flags]);
    timesMs.push(monotonicMs() - startMs);
    if (stdout !== "/bench/key\nvalue\n") throw new Error(`get printed ${JSON.stringify(stdout)}`);
  }
  // The first one brings the program into the page cache.
  run.record("cli-get", { value: median(timesMs.slice(1)) });
}
