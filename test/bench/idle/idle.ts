// `npm run bench -- idle`: the CPU use of three members that are idle or nearly so.
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../../sdk/index.ts";
import { scopedTempDir } from "../../support/temp-dir.ts";
import { describeMachine } from "../lib/machine.ts";
import { totalCpuSeconds } from "../lib/process-usage.ts";
import { inOrderOfRun } from "../lib/run-order.ts";
import { median } from "../lib/statistics.ts";
import { formatTable } from "../lib/text-table.ts";
import { numberOf, parseFlags } from "../options.ts";
import { Cluster } from "../realistic/cluster.ts";
import { type BenchTarget, targetFlags, targetsOf } from "../target.ts";

export const idleUsage = `Usage: npm run bench -- idle [options]

Measures the CPU use of three members, idle and at 20 puts and 20 gets a second. Needs Linux.
  --etcd DIR      adds the etcd in DIR
  --baseline DIR  adds another built checkout
  --runs N        default 5; the servers take turns, and medians are shown
  --seconds N     the duration of each warm-up and of each measurement; default 10
  --help
`;

const rows = ["idle", "20 puts and 20 gets a second"];

export async function runIdle(args: readonly string[]): Promise<number> {
  const { targets, runs, seconds, help } = parseIdleOptions(args);
  if (help) {
    process.stdout.write(idleUsage);
    return 0;
  }
  using scratch = scopedTempDir();
  const workDir = scratch.path;
  const samples = new Map(targets.map((target) => [target, [] as number[][]]));
  for (let run = 1; run <= runs; run++) {
    for (const target of inOrderOfRun(targets, run)) {
      process.stderr.write(`run ${run} of ${runs}: ${target.name}\n`);
      samples.get(target)!.push(await measure(target, workDir, seconds));
    }
  }
  const table = formatTable(
    [{ title: "Percent of a core, three members", align: "left" }, ...targets.map(({ name }) => ({ title: name }))],
    rows.map((row, i) => [row, ...[...samples.values()].map((all) => median(all.map((one) => one[i]!)).toFixed(1))]),
  );
  process.stdout.write(`${describeMachine(workDir)}\n\n${table}\n`);
  return 0;
}

/** Returns the percent of a core for each row. */
async function measure(target: BenchTarget, workDir: string, seconds: number): Promise<number[]> {
  await using cluster = await Cluster.plan({ target, mode: "plain", workDir, driverProgram: "" }, 3);
  await Promise.all(cluster.members.map((member) => member.start()));
  const pids = cluster.members.map(({ pid }) => pid!);
  const percentDuring = async (work: () => Promise<unknown>): Promise<number> => {
    await work();
    const [startMs, before] = [performance.now(), totalCpuSeconds(pids)];
    await work();
    return ((totalCpuSeconds(pids) - before) * 100_000) / (performance.now() - startMs);
  };
  const idle = await percentDuring(() => sleep(seconds * 1000));
  const endpoints = cluster.members.map(({ endpoint }) => endpoint);
  await using client = await connect({ endpoints, loadBalancingPolicy: "roundRobin" });
  const light = await percentDuring(async () => {
    for (let i = 0, startMs = performance.now(); i < seconds * 40; i++) {
      await (i % 2 === 0 ? client.kv.put(`key/${i % 100}`, "v".repeat(100)) : client.kv.get(`key/${(i - 1) % 100}`));
      await sleep(Math.max(0, startMs + (i + 1) * 25 - performance.now()));
    }
  });
  return [idle, light];
}

function parseIdleOptions(args: readonly string[]) {
  const values = parseFlags(args, { ...targetFlags, seconds: { type: "string" } });
  const { runs = "5", seconds = "10", help } = values;
  return {
    targets: targetsOf(values),
    runs: numberOf("runs", runs, 1),
    seconds: numberOf("seconds", seconds, 0.1),
    help,
  };
}
