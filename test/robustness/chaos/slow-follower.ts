// A follower that needs a snapshot over a slow link, under continuous writes, must catch up with a single snapshot.
// Usage: `node test/robustness/chaos/slow-follower.ts [--mebibytes 1024] [--link 20] [--writes 5]`. The link and
// write rates are in MB/s.
import { type Client, connect } from "../../../sdk/index.ts";
import { sleep } from "../../support/wait.ts";
import { Cluster, type ClusterMember } from "./cluster/cluster.ts";

export interface SlowFollowerOptions {
  readonly storeMebibytes: number;
  readonly linkBytesPerSecond: number;
  readonly writeBytesPerSecond: number;
  /** The time limit for catching up. */
  readonly withinMs: number;
}

export interface SlowFollower {
  /** The number of snapshots sent to the follower. */
  readonly snapshots: number;
  /** The time from its restart until it has caught up. Undefined if it never does. */
  readonly seconds: number | undefined;
  readonly writtenMebibytes: number;
  /** The errors that writers received. */
  readonly failures: readonly string[];
  readonly elections: number;
}

const valueBytes = 64 * 1024;
/** These keys are overwritten repeatedly, so the store grows through their history. */
const keyCount = 256;
const mebibyte = 1024 * 1024;

export async function catchUpUnderWrites(options: SlowFollowerOptions): Promise<SlowFollower> {
  await using cluster = await Cluster.start({ size: 3, args: ["--snapshot-catchup-entries", "5"] });
  const leader = await cluster.untilLeader();
  const follower = cluster.members.find((member) => member !== leader) as ClusterMember;
  const others = cluster.members.filter((member) => member !== follower);
  await using client = await connect({ endpoints: others.map(({ endpoint }) => endpoint) });
  await follower.process.freeze();
  await fill(client, options.storeMebibytes);
  // Until the flush, the WAL may still contain all entries.
  await untilFlushed(leader);
  const termBefore = (await cluster.statusOf(leader, 30_000))?.term ?? 0;
  cluster.network.throttle(follower.name, options.linkBytesPerSecond);
  const stop = new AbortController();
  const writing = writeOn(client, options.writeBytesPerSecond, stop.signal);
  const startedMs = performance.now();
  follower.process.thaw();
  const isThere = await untilItKeepsUp(cluster, follower, startedMs + options.withinMs);
  const seconds = isThere ? (performance.now() - startedMs) / 1000 : undefined;
  stop.abort();
  const { written, failures } = await writing;
  const termAfter = (await cluster.statusOf(await cluster.untilLeader(), 30_000))?.term ?? 0;
  return {
    snapshots: cluster.logs().join("").split('"sending snapshot"').length - 1,
    seconds,
    writtenMebibytes: (written * valueBytes) / mebibyte,
    failures,
    elections: termAfter - termBefore,
  };
}

async function fill(client: Client, mebibytes: number): Promise<void> {
  const value = "v".repeat(valueBytes);
  const count = (mebibytes * mebibyte) / valueBytes;
  for (let at = 0; at < count; at += 16) {
    const puts = Array.from({ length: 16 }, (_, i) => client.kv.put(`fill/${at + i}`, value, { timeout: 60_000 }));
    await Promise.all(puts);
  }
}

/** Waits for the leader to flush its store, which releases the WAL. */
async function untilFlushed(leader: ClusterMember): Promise<void> {
  const flushMs = 6000;
  await sleep(flushMs);
  if (leader.process.state !== "running") throw new Error(`the leader ended\n${leader.process.logTail}`);
}

async function writeOn(
  client: Client,
  bytesPerSecond: number,
  signal: AbortSignal,
): Promise<{ readonly written: number; readonly failures: readonly string[] }> {
  const value = "w".repeat(valueBytes);
  const startedMs = performance.now();
  const underWay = new Set<Promise<void>>();
  let begun = 0;
  let written = 0;
  const failures: string[] = [];
  while (!signal.aborted) {
    const due = ((performance.now() - startedMs) / 1000) * (bytesPerSecond / valueBytes);
    while (begun < due && underWay.size < 32) {
      const write = client.kv.put(`steady/${begun++ % keyCount}`, value, { timeout: 30_000 }).then(
        () => {
          written++;
        },
        (error: unknown) => {
          failures.push(String(error));
        },
      );
      underWay.add(write);
      void write.then(() => underWay.delete(write));
    }
    await sleep(10);
  }
  await Promise.all(underWay);
  return { written, failures };
}

/** Waits until the follower has applied what the leader had a second before. */
async function untilItKeepsUp(cluster: Cluster, follower: ClusterMember, endMs: number): Promise<boolean> {
  while (performance.now() < endMs) {
    const leader = await cluster.leader();
    const before = leader === undefined ? undefined : await cluster.statusOf(leader, 5000);
    await sleep(1000);
    const after = await cluster.statusOf(follower, 5000);
    if (before !== undefined && after !== undefined && after.appliedIndex >= before.appliedIndex) return true;
  }
  return false;
}

if (import.meta.main) {
  const numberOf = (flag: string, usual: number): number => {
    const at = process.argv.indexOf(flag);
    return at === -1 ? usual : Number(process.argv[at + 1]);
  };
  const storeMebibytes = numberOf("--mebibytes", 1024);
  const found = await catchUpUnderWrites({
    storeMebibytes,
    linkBytesPerSecond: numberOf("--link", 20) * 1_000_000,
    writeBytesPerSecond: numberOf("--writes", 5) * 1_000_000,
    withinMs: 1_800_000,
  });
  const { seconds, snapshots, writtenMebibytes, failures, elections } = found;
  console.log(
    `a follower ${storeMebibytes} MiB behind: ${seconds === undefined ? "never there" : `${seconds.toFixed(0)} s`}`,
  );
  console.log(
    `${snapshots} snapshots, ${writtenMebibytes.toFixed(0)} MiB written meanwhile, ${failures.length} writes failed, ${elections} elections`,
  );
  for (const failure of new Set(failures)) console.log(failure);
  process.exitCode = seconds !== undefined && snapshots === 1 ? 0 : 1;
}
