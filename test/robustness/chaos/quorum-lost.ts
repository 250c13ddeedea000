// Stops two of three members and measures the errors, latency, memory and recovery time of the third. Usage: `node
// test/robustness/chaos/quorum-lost.ts [--seconds 60]`.
import { readFileSync } from "node:fs";
import { sleep } from "../../support/wait.ts";
import { Cluster, type ClusterMember } from "./cluster/cluster.ts";

export interface QuorumLost {
  readonly survivor: "leader" | "follower";
  /** Response counts by outcome, for writes and for linearizable reads. */
  readonly writes: ReadonlyMap<string, number>;
  readonly reads: ReadonlyMap<string, number>;
  readonly serializableReads: number;
  readonly serializableFailures: number;
  readonly rssBeforeMebibytes: number;
  readonly rssMaxMebibytes: number;
  /** The time from restarting the other members to the first acknowledged write. */
  readonly backMs: number;
  /** Whether a write acknowledged before the outage still exists. */
  readonly isKept: boolean;
}

const mebibyte = 1024 * 1024;
const writersCount = 64;
const valueBytes = 64 * 1024;
/** Keeps writers from spinning on immediate rejections. */
const restMs = 20;

function residentBytes(pid: number): number {
  return Number(readFileSync(`/proc/${pid}/statm`, "utf8").split(" ")[1]) * 4096;
}

/**
 * @param deadlineMs The client deadline. If it exceeds the server's request timeout, the server's error is observed.
 */
export async function loseQuorum(
  cluster: Cluster,
  survivor: "leader" | "follower",
  options: { readonly lastsMs: number; readonly deadlineMs: number },
): Promise<QuorumLost> {
  const leader = await cluster.untilLeader();
  const left = survivor === "leader" ? leader : (cluster.members.find((member) => member !== leader) as ClusterMember);
  const others = cluster.members.filter((member) => member !== left);
  const key = Buffer.from("quorum/kept");
  const kept = await left.wire.call("KV/Put", { key, value: Buffer.from("kept") });
  if (!("response" in kept)) throw new Error(`no write before the loss: ${kept.status.message}`);
  await Promise.all(others.map(({ process }) => process.kill()));

  const rssBefore = residentBytes(left.process.pid);
  let rssMax = rssBefore;
  const watching = setInterval(() => {
    rssMax = Math.max(rssMax, residentBytes(left.process.pid));
  }, 100);
  const writes = new Map<string, number>();
  const reads = new Map<string, number>();
  const stop = new AbortController();
  const count = (counts: Map<string, number>, what: string): void => void counts.set(what, (counts.get(what) ?? 0) + 1);
  const ask = async (counts: Map<string, number>, method: string, request: object): Promise<void> => {
    while (!stop.signal.aborted) {
      const answer = await left.wire.call(method, request, { deadlineMs: options.deadlineMs });
      if ("response" in answer) count(counts, "yes");
      else
        count(
          counts,
          `${answer.status.code} ${answer.status.message.replace(/^Deadline exceeded.*/, "deadline exceeded")}`,
        );
      await sleep(restMs);
    }
  };
  const value = Buffer.alloc(valueBytes, 1);
  const asking = [
    ...Array.from({ length: writersCount }, (_, at) =>
      ask(writes, "KV/Put", { key: Buffer.from(`quorum/${at}`), value }),
    ),
    ...Array.from({ length: 4 }, () => ask(reads, "KV/Range", { key })),
  ];
  const alone = { yes: 0, no: 0 };
  for (const endMs = performance.now() + options.lastsMs; performance.now() < endMs;) {
    const answer = await left.wire.call("KV/Range", { key, serializable: true }, { deadlineMs: options.deadlineMs });
    if ("response" in answer) alone.yes += 1;
    else alone.no += 1;
    await sleep(50);
  }
  clearInterval(watching);
  stop.abort();
  await Promise.all(asking);

  for (const { process } of others) process.start();
  const backMs = await untilWritten(left);
  let read = await left.wire.call("KV/Range", { key });
  // The restarted members may cause another election.
  for (const endMs = performance.now() + backMsMax; !("response" in read) && performance.now() < endMs;) {
    await sleep(100);
    read = await left.wire.call("KV/Range", { key });
  }
  return {
    survivor,
    writes,
    reads,
    serializableReads: alone.yes,
    serializableFailures: alone.no,
    rssBeforeMebibytes: rssBefore / mebibyte,
    rssMaxMebibytes: rssMax / mebibyte,
    backMs,
    isKept: "response" in read && (read.response as { readonly kvs: readonly unknown[] }).kvs.length === 1,
  };
}

const backMsMax = 60_000;

async function untilWritten(member: ClusterMember): Promise<number> {
  const startedMs = performance.now();
  while (performance.now() - startedMs < backMsMax) {
    const request = { key: Buffer.from("quorum/back"), value: Buffer.from("back") };
    const answer = await member.wire.call("KV/Put", request, { deadlineMs: 5000 });
    if ("response" in answer) return performance.now() - startedMs;
    await sleep(50);
  }
  throw new Error(`no write was acknowledged within ${backMsMax} ms of the others' return`);
}

if (import.meta.main) {
  const at = process.argv.indexOf("--seconds");
  const lastsMs = (at === -1 ? 60 : Number(process.argv[at + 1])) * 1000;
  for (const survivor of ["leader", "follower"] as const) {
    await using cluster = await Cluster.start({ size: 3, hasNetwork: false });
    const found = await loseQuorum(cluster, survivor, { lastsMs, deadlineMs: 5000 });
    console.log(
      `the ${survivor} is left, for ${lastsMs / 1000} s, with ${writersCount} writers of ${valueBytes} bytes`,
    );
    for (const [what, times] of found.writes) console.log(`  writes: ${times} x ${what}`);
    for (const [what, times] of found.reads) console.log(`  linearizable reads: ${times} x ${what}`);
    console.log(`  serializable reads: ${found.serializableReads} succeeded, ${found.serializableFailures} failed`);
    console.log(
      `  memory: ${found.rssBeforeMebibytes.toFixed(0)} MiB before, ${found.rssMaxMebibytes.toFixed(0)} MiB at most`,
    );
    console.log(
      `  recovery: first write ${found.backMs.toFixed(0)} ms after the restart; data preserved: ${found.isKept}`,
    );
    if (found.serializableFailures > 0 || !found.isKept) process.exitCode = 1;
  }
}
