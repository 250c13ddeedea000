// `npm run bench -- shards`: the moves, the failover time and the traffic at rest of `startShards`.
import { setTimeout as sleep } from "node:timers/promises";
import { scopedTempDir } from "../../support/temp-dir.ts";
import { describeMachine } from "../lib/machine.ts";
import { formatCount, formatTable } from "../lib/text-table.ts";
import { numberOf, parseFlags } from "../options.ts";
import { Cluster } from "../realistic/cluster.ts";
import { type BenchTarget, targetFlags, targetsOf } from "../target.ts";
import { Fleet, type Member } from "./fleet.ts";

export const shardsUsage = `Usage: npm run bench -- shards [options]

Runs 1,000 named shards on five processes and a cluster of three. The options are the defaults, with crash detection on Quorate.
Exits with 1 if tasks overlap, a token does not increase, or a target other than the time is missed.
  --etcd DIR   adds the etcd in DIR
  --seconds N  the duration of the measurement at rest; default 60
  --help
`;

const memberCount = 5;
/** Longer than the default `rebalanceDelay`, so that late moves are counted. */
const quietMs = 7000;
const maxJoinStarts = 167;
const maxDeployStarts = 1200;

type Result = Awaited<ReturnType<typeof measure>>;

const rows: readonly (readonly [title: string, target: string, value: (result: Result) => number])[] = [
  ["task starts for a sixth member", formatCount(maxJoinStarts), ({ joinStarts }) => joinStarts],
  ["task starts for a rolling deploy", formatCount(maxDeployStarts), ({ deployStarts }) => deployStarts],
  ["ms from SIGKILL until all items run", "2,000 on Quorate", ({ recoveryMs }) => recoveryMs],
  ["requests of a member at rest", "the next row", ({ atRest }) => atRest.requests],
  ["requests of an idle client", "", ({ idle }) => idle.requests],
  ["bytes of a member at rest", "the next row", ({ atRest }) => atRest.bytes],
  ["bytes of an idle client", "", ({ idle }) => idle.bytes],
  ["overlaps and tokens out of order", "0", ({ violations }) => violations],
];

export async function runShards(args: readonly string[]): Promise<number> {
  const flags = parseFlags(args, { etcd: targetFlags.etcd, help: targetFlags.help, seconds: { type: "string" } });
  if (flags.help) {
    process.stdout.write(shardsUsage);
    return 0;
  }
  const seconds = numberOf("seconds", flags.seconds ?? "60", 1);
  const targets = targetsOf(flags);
  using scratch = scopedTempDir();
  const workDir = scratch.path;
  const results: Result[] = [];
  for (const target of targets) results.push(await measure(target, workDir, seconds));
  const titles = ["at most", ...targets.map(({ name }) => name)].map((title) => ({ title }));
  const table = formatTable(
    [{ title: `1,000 items, five members, ${seconds} s at rest`, align: "left" }, ...titles],
    rows.map(([title, target, value]) => [title, target, ...results.map((result) => formatCount(value(result)))]),
  );
  process.stdout.write(`${describeMachine(workDir)}\n\n${table}\n`);
  return results.every(meetsTargets) ? 0 : 1;
}

function meetsTargets({ joinStarts, deployStarts, atRest, idle, violations }: Result): boolean {
  // Keepalives and probes are periodic, so the measurement may include one more of each.
  const tolerance = (idle.requests + 2) / idle.requests;
  const isQuiet = atRest.requests <= idle.requests * tolerance && atRest.bytes <= idle.bytes * tolerance;
  return violations === 0 && joinStarts <= maxJoinStarts && deployStarts <= maxDeployStarts && isQuiet;
}

async function measure(target: BenchTarget, workDir: string, seconds: number) {
  await using cluster = await Cluster.plan({ target, mode: "plain", workDir, driverProgram: "" }, 3);
  await Promise.all(cluster.members.map((member) => member.start()));
  const endpoints = cluster.members.map(({ endpoint }) => endpoint);
  await using fleet = new Fleet(target.kind, endpoints);
  const members: Member[] = [];
  /** Returns the number of task starts from `change` until the shares are even and stable. */
  const startsOf = async (phase: string, change: () => Promise<unknown>): Promise<number> => {
    process.stderr.write(`${target.name}: ${phase}\n`);
    const before = fleet.tasks.length;
    await change();
    for (let seen = -1; seen !== fleet.tasks.length; await sleep(quietMs)) {
      await fleet.untilRunning(members, 1);
      seen = fleet.tasks.length;
    }
    return fleet.tasks.length - before;
  };

  const idleClients: Member[] = [];
  await startsOf("startup", async () => {
    while (members.length < memberCount) members.push(await fleet.start());
    while (idleClients.length < memberCount) idleClients.push(await fleet.start("idle"));
  });
  const [atRest, idle] = await Promise.all([meanTraffic(members, seconds), meanTraffic(idleClients, seconds)]);
  await Promise.all(idleClients.map((client) => fleet.kill(client)));

  const joinStarts = await startsOf("a sixth member", async () => members.push(await fleet.start()));
  await startsOf("back to five", () => fleet.stop(members.pop()!));
  const deployStarts = await startsOf("a rolling deploy", async () => {
    for (let i = 0; i < memberCount; i++) {
      members.push(await fleet.start());
      await fleet.stop(members.shift()!);
      await fleet.untilRunning(members);
    }
  });

  process.stderr.write(`${target.name}: a kill\n`);
  const killNs = await fleet.kill(members.shift()!);
  await fleet.untilRunning(members);
  const recoveryMs = Math.max(...fleet.tasks.map(({ startNs }) => Number(startNs - killNs) / 1e6));
  await Promise.all(members.map((member) => fleet.stop(member)));
  return { joinStarts, deployStarts, recoveryMs, atRest, idle, violations: fleet.countViolations() };
}

async function meanTraffic(processes: readonly Member[], seconds: number) {
  for (const { traffic } of processes) Object.assign(traffic, { bytes: 0, requests: 0 });
  await sleep(seconds * 1000);
  const mean = (field: "bytes" | "requests"): number =>
    processes.reduce((sum, { traffic }) => sum + traffic[field], 0) / processes.length;
  return { bytes: mean("bytes"), requests: mean("requests") };
}
