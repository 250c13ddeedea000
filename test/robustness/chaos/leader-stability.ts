// Measures elections, lost leases and write latency during a member's stall, a slow leader disk, and a large snapshot
// transfer. Usage: `node test/robustness/chaos/leader-stability.ts [--mebibytes 200]`.

import type { LeaseHandle } from "../../../sdk/for-recipes.ts";
import { type Client, connect } from "../../../sdk/index.ts";
import { sleep } from "../../support/wait.ts";
import { Cluster, failpointMember } from "./cluster/cluster.ts";
import { quantile } from "./failover.ts";

export interface Stability {
  readonly what: string;
  readonly seconds: number;
  /** The increase in the Raft term. */
  readonly elections: number;
  readonly leasesHeld: number;
  readonly leasesLost: number;
  readonly writes: number;
  readonly failedWrites: number;
  readonly medianMs: number;
  readonly p99Ms: number;
  readonly maxMs: number;
}

const leaseCount = 20;
/** The minimum TTL at default election timeouts. */
const leaseTtlMs = 4000;
const everyMs = 10;

/** Starts a cluster of members with failpoints. */
export function startWithFailpoints(args: readonly string[] = []): Promise<Cluster> {
  return Cluster.start({ size: 3, hasNetwork: false, args, program: () => [failpointMember] });
}

/** Runs a disturbance under load and measures its effects. */
export async function measureStability(
  cluster: Cluster,
  what: string,
  trouble: () => Promise<void>,
): Promise<Stability> {
  const endpoints = cluster.members.map(({ endpoint }) => endpoint);
  await using client = await connect({ endpoints, loadBalancingPolicy: "roundRobin" });
  const leader = await cluster.untilLeader();
  const before = await cluster.statusOf(leader);
  const leases: LeaseHandle[] = [];
  for (let at = 0; at < leaseCount; at++) {
    const lease = await client.lease.open({ ttl: `${leaseTtlMs}ms` });
    await client.kv.put(`steady/lease-${at}`, "held", { leaseId: lease.id });
    leases.push(lease);
  }
  const startedMs = performance.now();
  const stop = new AbortController();
  const writing = writeOn(client, stop.signal);
  try {
    await trouble();
    // Wait for delayed effects such as lease expiry.
    await sleep(leaseTtlMs);
  } finally {
    stop.abort();
  }
  const times = await writing;
  const seconds = (performance.now() - startedMs) / 1000;
  const after = await cluster.statusOf(await cluster.untilLeader(), 5000);
  const held = await client.kv.count({ prefix: "steady/lease-" });
  const leasesLost = Math.max(leaseCount - held, leases.filter(({ lost }) => lost !== undefined).length);
  await Promise.all(leases.map((lease) => lease.close()));
  return {
    what,
    seconds,
    elections: (after?.term ?? 0) - (before?.term ?? 0),
    leasesHeld: leaseCount,
    leasesLost,
    writes: times.taken.length,
    failedWrites: times.failed,
    medianMs: quantile(times.taken, 0.5),
    p99Ms: quantile(times.taken, 0.99),
    maxMs: Math.max(0, ...times.taken),
  };
}

/** Starts writes at a fixed rate (open loop). */
async function writeOn(client: Client, signal: AbortSignal): Promise<{ taken: number[]; failed: number }> {
  const result = { taken: [] as number[], failed: 0 };
  const underWay = new Set<Promise<void>>();
  while (!signal.aborted) {
    const startedMs = performance.now();
    const write = client.kv.put("steady/write", "on").then(
      () => {
        result.taken.push(performance.now() - startedMs);
      },
      () => {
        result.failed += 1;
      },
    );
    underWay.add(write);
    void write.then(() => underWay.delete(write));
    await sleep(everyMs);
  }
  await Promise.all(underWay);
  return result;
}

/** Pauses a follower's process, or only its event loop, for two seconds. */
export async function followerStalls(cluster: Cluster, how: "process" | "event loop"): Promise<Stability> {
  const leader = await cluster.untilLeader();
  const follower = cluster.members.find((member) => member !== leader)!.process;
  return measureStability(cluster, `follower's ${how} stalls for 2 s`, async () => {
    if (how === "event loop") {
      process.kill(follower.pid, "SIGUSR2");
      await sleep(2500);
    } else {
      await follower.freeze();
      await sleep(2000);
      follower.thaw();
    }
  });
}

/** Pauses the leader. One election is expected, but no lease may expire. */
export async function leaderStalls(cluster: Cluster): Promise<Stability> {
  const leader = await cluster.untilLeader();
  return measureStability(cluster, "leader's event loop stalls for 2 s", async () => {
    process.kill(leader.process.pid, "SIGUSR2");
    await sleep(3000);
  });
}

/** Adds 500 ms to each WAL fsync of the leader. */
export async function leaderDiskIsSlow(cluster: Cluster, lastsMs: number): Promise<Stability> {
  const leader = await cluster.untilLeader();
  return measureStability(cluster, "leader's disk takes 500 ms", async () => {
    process.kill(leader.process.pid, "SIGWINCH");
    await sleep(lastsMs);
    process.kill(leader.process.pid, "SIGWINCH");
    await sleep(1000);
  });
}

/** Fills the store, then adds a member, which gets all of it as a snapshot. */
export async function snapshotOf(cluster: Cluster, mebibytes: number): Promise<Stability> {
  await fill(cluster, mebibytes);
  const through = await cluster.untilLeader();
  let joined = false;
  const found = await measureStability(cluster, `a snapshot of ${mebibytes} MiB to a new member`, async () => {
    const added = await cluster.add(through, false);
    joined = (await added?.process.untilReady(120_000)) ?? false;
    if (!joined) throw new Error(`the new member does not serve\n${added?.process.logTail}`);
    const status = await cluster.statusOf(added!, 30_000);
    const leader = await cluster.statusOf(through, 5000);
    if (status === undefined || status.revision < (leader?.revision ?? 0) - 1000)
      throw new Error(`the new member is at revision ${status?.revision}, the leader at ${leader?.revision}`);
  });
  return found;
}

async function fill(cluster: Cluster, mebibytes: number): Promise<void> {
  await using client = await connect({ endpoints: cluster.members.map(({ endpoint }) => endpoint) });
  const value = "v".repeat(256 * 1024);
  for (let at = 0; at < mebibytes * 4; at += 8) {
    await Promise.all(Array.from({ length: 8 }, (_, i) => client.kv.put(`fill/${at + i}`, value, { timeout: 30_000 })));
  }
}

export function formatStability(rows: readonly Stability[]): string {
  const head = "elections  leases lost   writes   failed   median ms   p99 ms   max ms   seconds";
  const lines = rows.map((row) => {
    const cells = [
      String(row.elections).padStart(9),
      `${row.leasesLost} of ${row.leasesHeld}`.padStart(13),
      String(row.writes).padStart(9),
      String(row.failedWrites).padStart(9),
      row.medianMs.toFixed(1).padStart(12),
      row.p99Ms.toFixed(0).padStart(9),
      row.maxMs.toFixed(0).padStart(9),
      row.seconds.toFixed(0).padStart(10),
    ];
    return `${row.what.padEnd(46)}${cells.join("")}`;
  });
  return [`${"".padEnd(46)}${head}`, ...lines].join("\n");
}

if (import.meta.main) {
  const at = process.argv.indexOf("--mebibytes");
  const mebibytes = at === -1 ? 200 : Number(process.argv[at + 1]);
  const rows: Stability[] = [];
  {
    await using cluster = await startWithFailpoints();
    rows.push(await followerStalls(cluster, "process"));
    rows.push(await followerStalls(cluster, "event loop"));
    rows.push(await leaderStalls(cluster));
    rows.push(await leaderDiskIsSlow(cluster, 10_000));
    rows.push(await snapshotOf(cluster, mebibytes));
  }
  console.log(formatStability(rows));
  const isSteady = ({ what, elections, leasesLost }: Stability): boolean =>
    leasesLost === 0 && elections <= (what.startsWith("leader's event loop") ? 1 : 0);
  process.exitCode = rows.every(isSteady) ? 0 : 1;
}
