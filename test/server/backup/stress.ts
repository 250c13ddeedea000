// Snapshot stress test. Saves a store of a million keys under 1,000 writes per second and reports memory use and
// latency, migrates to and from etcd if it is installed, and flips every bit of a small snapshot.
//
//     npm run tool -- snapshots [keys]
import assert from "node:assert/strict";
import { readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { createHistogram, type Histogram } from "node:perf_hooks";
import type { Clock } from "../../../lib/time/clock.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { type Client, connect, op } from "../../../sdk/index.ts";
import { CorruptFileError } from "../../../server/backup/bbolt/file-reader.ts";
import { digestOf } from "../../../server/backup/snapshot-file.ts";
import { ProgressBar } from "../../../tools/cli/client/progress-bar.ts";
import { quorateProgram } from "../../support/paths.ts";
import { quorateTarget, type ServerUnderTest } from "../../support/server-under-test.ts";
import { scopedTempDir } from "../../support/temp-dir.ts";
import { sleep } from "../../support/wait.ts";
import { fileOf, writtenFile } from "./bbolt/memory-file.ts";
import { assertSame, bothSides, requiresBothSides, run, save, startFrom } from "./move.ts";
import { withDigest } from "./restored.ts";

const keysInTxn = 100;
const txnsAtOnce = 20;
const valueBytes = 100;
const steadySeconds = 5;
/** A generous timeout: latency is reported, not asserted. */
const longTimeout = { timeout: "2m" } as const;
const maxMemoryBytes = 200 * 1024 * 1024;

/** Memory of a process in bytes: anonymous, and file-backed (which the kernel can reclaim). */
interface Memory {
  readonly own: number;
  readonly files: number;
}

function memoryOf(pid: number): Memory {
  try {
    const status = readFileSync(`/proc/${pid}/status`, "latin1");
    const field = (name: string): number =>
      Number(new RegExp(`^${name}:\\s+(\\d+) kB$`, "m").exec(status)?.[1] ?? 0) * 1024;
    return { own: field("RssAnon"), files: field("RssFile") };
  } catch {
    // The process has exited, or there is no /proc.
    return { own: 0, files: 0 };
  }
}

/** Samples memory periodically. The returned function stops sampling and returns the peaks. */
function watchMemory(pid: number): () => Memory {
  let most = memoryOf(pid);
  const timer = setInterval(() => {
    const { own, files } = memoryOf(pid);
    most = { own: Math.max(own, most.own), files: Math.max(files, most.files) };
  }, 20);
  return () => {
    clearInterval(timer);
    return most;
  };
}

const mebibytes = (bytes: number): string => `${(bytes / 1024 / 1024).toFixed(0)} MiB`;

async function fill(client: Client, keys: number, progress: ProgressBar): Promise<void> {
  let next = 0;
  const fillOn = async (): Promise<void> => {
    for (;;) {
      const from = next;
      next += keysInTxn;
      if (from >= keys) return;
      const puts = Array.from({ length: Math.min(keysInTxn, keys - from) }, (_, at) => {
        const key = `key/${String(from + at).padStart(9, "0")}`;
        return op.put(key, key.padEnd(valueBytes, "x"));
      });
      await client
        .txn()
        .then(...puts)
        .commit(longTimeout);
      progress.update(from / keys, `${from} keys`);
    }
  };
  await Promise.all(Array.from({ length: txnsAtOnce }, fillOn));
  progress.clear();
}

/** Runs an open-loop load of 1,000 puts per second until `work` settles. */
async function underWrites<T>(client: Client, work: () => Promise<T>): Promise<{ latencies: Histogram; result: T }> {
  const latencies = createHistogram();
  const startMs = performance.now();
  const inFlight = new Set<Promise<void>>();
  let sent = 0;
  const timer = setInterval(() => {
    for (; sent < performance.now() - startMs; sent++) {
      const dueMs = startMs + sent;
      const put = client.kv.put(`busy/${sent % 1000}`, "x".repeat(valueBytes), longTimeout).then(() => {
        latencies.record(Math.ceil((performance.now() - dueMs) * 1000));
        inFlight.delete(put);
      });
      inFlight.add(put);
    }
  }, 5);
  const result = await work();
  clearInterval(timer);
  await Promise.all(inFlight);
  return { latencies, result };
}

const describe = (latencies: Histogram): string =>
  [50, 99, 100].map((part) => `${(latencies.percentile(part) / 1000).toFixed(1)} ms`).join(", ");

/** Checks that every single-bit flip in a small snapshot is detected. Returns the number of bits. */
async function flipEveryBit(): Promise<number> {
  const clock: Clock = { ...systemClock, nextTurn: (callback) => callback() };
  const options = { isCompared: true, clock, signal: new AbortController().signal };
  const snapshot = withDigest(
    writtenFile(1024, (file) => file.bucket("meta").add(Buffer.from("key"), Buffer.alloc(100))),
  );
  for (let bit = 0; bit < snapshot.length * 8; bit++) {
    const at = bit >>> 3;
    const right = snapshot[at] as number;
    snapshot[at] = right ^ (1 << (bit % 8));
    await assert.rejects(digestOf(fileOf(snapshot), options), CorruptFileError, `bit ${bit}`);
    snapshot[at] = right;
  }
  return snapshot.length * 8;
}

/** The server's memory before a snapshot, and its peak during one. */
interface Disturbance {
  readonly before: Memory;
  readonly most: Memory;
}

interface FullServer {
  readonly name: string;
  readonly server: ServerUnderTest;
  readonly client: Client;
  /** The command that saves snapshots. */
  readonly saver: readonly string[];
}

/** Saves a snapshot of a full store under write load, and reports the impact on the writes. */
async function saveUnderWrites({ name, server, client, saver }: FullServer, path: string): Promise<Disturbance> {
  const pid = server.pid as number;
  const pause = () => sleep(steadySeconds * 1000);
  const alone = await underWrites(client, pause);
  console.log(`${name}: puts without a snapshot: ${describe(alone.latencies)} (half, 99 of 100, all)`);
  const before = memoryOf(pid);
  const endWatch = watchMemory(pid);
  const startedMs = performance.now();
  const beside = await underWrites(client, () =>
    run([...saver, "--endpoints", server.endpoint, "snapshot", "save", path]),
  );
  const most = endWatch();
  const tookSeconds = ((performance.now() - startedMs) / 1000).toFixed(1);
  console.log(`${name}: puts beside a snapshot:  ${describe(beside.latencies)}`);
  console.log(
    `${name}: saved ${mebibytes(statSync(path).size)} in ${tookSeconds} s; the member took ` +
      `${mebibytes(most.own - before.own)} more, and ${mebibytes(most.files - before.files)} more of its files were in memory`,
  );
  return { before, most };
}

async function main(keys: number): Promise<void> {
  console.log(`${await flipEveryBit()} flipped bits, all rejected`);
  using scratch = scopedTempDir();
  const dir = scratch.path;
  await using server = await quorateTarget().start();
  await using client = await connect(server.endpoint);
  await fill(client, keys, new ProgressBar("filling"));
  const path = join(dir, "snapshot");
  const own = { name: "quorate", server, client, saver: [process.execPath, quorateProgram] };
  const { before, most } = await saveUnderWrites(own, path);
  if (keys <= 1_000_000) assert(most.own - before.own <= maxMemoryBytes, "more memory than a snapshot may take");

  if (requiresBothSides.skip) {
    console.log(`skipped the migration: it ${requiresBothSides.skip}`);
    return;
  }
  const sides = bothSides();
  const { header } = await client.kv.put("last", "x");
  await save(sides.etcd, server, path);
  await using etcd = await startFrom(sides.etcd, path, dir);
  await using there = await connect(etcd.endpoint);
  await assertSame(client, there, header.revision);
  console.log("etcd started from it with the same keys and history");

  await save(sides.quorate, etcd, path);
  let restoreMemory = (): Memory => ({ own: 0, files: 0 });
  const restoreStartMs = performance.now();
  await using back = await startFrom(sides.quorate, path, dir, (restorePid) => {
    restoreMemory = watchMemory(restorePid);
  });
  const restoreSeconds = ((performance.now() - restoreStartMs) / 1000).toFixed(1);
  await using again = await connect(back.endpoint);
  await assertSame(client, again, header.revision);
  console.log(
    `and a member from etcd's, in ${restoreSeconds} s; restoring took ${mebibytes(restoreMemory().own)} in all`,
  );
  await saveUnderWrites({ name: "etcd", server: etcd, client: there, saver: sides.etcd.save }, `${path}-etcd`);
}

await main(Number(process.argv[2] ?? 1_000_000));
