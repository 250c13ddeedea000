// Three real members under random client requests and maintenance operations, checked against a model.
// m1 is never restarted, so a memory leak shows; m2 is never defragmented, so a page leak shows. Linux only.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ClientError, Status } from "nice-grpc";
import { createRandom, type SeededRandom } from "../../../lib/seeded-random.ts";
import { planMembers } from "../../support/members.ts";
import { createMember, type ServerUnderTest } from "../../support/server-under-test.ts";
import { sleep } from "../../support/wait.ts";
import { openWire, type Wire } from "../../support/wire.ts";
import { retry, retryOnce, SoakClient } from "./client.ts";

export interface SoakOptions {
  readonly seed: number;
  /** The run lasts at least this long, and until every maintenance operation has run. */
  readonly durationSeconds: number;
  /** The live data grows to this size and shrinks again, repeatedly. */
  readonly maxLiveBytes: number;
  /** Receives one record per round. */
  readonly onRound: (record: { readonly [column: string]: string | number }) => void;
}

interface Cluster {
  readonly members: readonly ServerUnderTest[];
  readonly wires: readonly Wire[];
  readonly random: SeededRandom;
}

const mebibyte = 2 ** 20;
const roundMs = 2000;
const statusOf = (wire: Wire) => retry(() => wire.maintenance.status({}));

async function restart({ members, wires, random }: Cluster, signal: "SIGKILL" | "SIGTERM"): Promise<void> {
  const member = members[1 + random.below(2)]!;
  await sleep(random.below(roundMs));
  assert(member.pid !== undefined && process.kill(member.pid, 0));
  await member.kill(signal);
  // After a longer outage the member needs a snapshot.
  await sleep(random.below(4 * roundMs));
  await member.start();
  // The channel fails calls until its reconnect backoff ends.
  await Promise.all(wires.map(statusOf));
}

const maintenance = {
  defragment: ({ wires, random }) => wires[2 * random.below(2)]!.maintenance.defragment({}),
  kill: (cluster) => restart(cluster, "SIGKILL"),
  restart: (cluster) => restart(cluster, "SIGTERM"),
  async moveLeader({ wires, random }) {
    await retry(async () => {
      const statuses = await Promise.all(wires.map(statusOf));
      const leader = statuses.findIndex((status) => status.leader === status.header!.memberId);
      if (leader < 0) throw new ClientError("MoveLeader", Status.UNAVAILABLE, "the cluster has no leader");
      const target = statuses[(leader + 1 + random.below(2)) % 3]!;
      await wires[leader]!.maintenance.moveLeader({ targetID: target.header!.memberId });
    });
  },
  async snapshot({ wires, random }) {
    const hash = createHash("sha256");
    let last: Uint8Array = Buffer.alloc(0);
    for await (const { blob } of wires[random.below(3)]!.maintenance.snapshot({})) {
      hash.update(last);
      last = blob;
    }
    assert(hash.digest().equals(last), "the snapshot does not match its digest");
  },
} satisfies Record<string, (cluster: Cluster) => Promise<unknown>>;

function anonymousRssBytes({ pid }: ServerUnderTest): number {
  return 1024 * Number(/RssAnon:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/status`, "utf8"))![1]);
}

async function verify(wires: readonly Wire[], clients: readonly SoakClient[]): Promise<void> {
  const hashes = new Set<number>();
  for (const wire of wires) {
    for (const client of clients) await client.verify(wire);
    hashes.add((await retry(() => wire.maintenance.hashKV({}))).hash);
    assert.deepEqual((await retry(() => wire.maintenance.alarm({}))).alarms, []);
  }
  assert.equal(hashes.size, 1, "the members have different hashes");
}

async function runRounds(cluster: Cluster, clients: readonly SoakClient[], options: SoakOptions): Promise<void> {
  const { members, wires, random } = cluster;
  const names = Object.keys(maintenance) as (keyof typeof maintenance)[];
  const startedMs = performance.now();
  const seconds = (): number => Math.round((performance.now() - startedMs) / 1000);
  const rssSamples: number[] = [];
  let peakInUse = 0;
  let revision = 0n;
  for (let round = 0; round <= names.length || seconds() < options.durationSeconds; round++) {
    const name = names[round <= names.length ? round % names.length : random.below(names.length)]!;
    const targetBytes = options.maxLiveBytes * (round % 50 < 35 ? 1 : random.next() ** 4);
    const physical = random.below(2) === 0;
    // Bounds the history that accumulates during a slow maintenance operation.
    const endMs = performance.now() + 5 * roundMs;
    let isDone = false;
    const maintain = async (): Promise<void> => {
      if (revision > 0n) await retryOnce(/compacted/, () => wires[0]!.kv.compact({ revision, physical }));
      await Promise.all([maintenance[name](cluster), sleep(roundMs)]);
    };
    const txnOnly = name !== "defragment" && name !== "snapshot";
    await Promise.all([
      maintain().finally(() => {
        isDone = true;
      }),
      ...clients.map((client) =>
        client.runRound(targetBytes / clients.length, txnOnly, () => isDone || performance.now() > endMs),
      ),
    ]);
    if (round % 25 === 24) await verify(wires, clients);

    revision = (await statusOf(wires[0]!)).header!.revision;
    const { dbSize, dbSizeInUse } = await statusOf(wires[1]!);
    peakInUse = Math.max(peakInUse, Number(dbSizeInUse));
    // Reading the RSS fails for a member that has crashed.
    const rss = members.map(anonymousRssBytes)[0]!;
    rssSamples.push(rss);
    options.onRound({
      seconds: seconds(),
      maintenance: name,
      operations: clients.reduce((sum, client) => sum + client.operations, 0),
      inUseMiB: Math.round(Number(dbSizeInUse) / mebibyte),
      fileMiB: Math.round(Number(dbSize) / mebibyte),
      rssMiB: Math.round(rss / mebibyte),
      openFiles: readdirSync(`/proc/${members[0]!.pid}/fd`).length,
    });
    // Installing a snapshot replaces every row in one transaction, so the file holds two copies for a moment.
    assert(dbSize < 2.5 * peakInUse + 256 * mebibyte, "the file keeps growing");
  }
  await verify(wires, clients);
  const quarter = Math.ceil(rssSamples.length / 4);
  const earlyPeak = Math.max(...rssSamples.slice(0, 2 * quarter));
  assert(Math.min(...rssSamples.slice(-quarter)) < earlyPeak + 128 * mebibyte, "memory keeps growing");
}

/** Rejects at the first violation, after writing the end of each member's log to standard error. */
export async function soak(options: SoakOptions): Promise<void> {
  const dir = mkdtempSync(join(tmpdir(), "quorate-soak-"));
  const args = ["--snapshot-catchup-entries=200", `--quota-backend-bytes=${8 * 2 ** 30}`];
  const members = (await planMembers(dir, 3)).map((spec) => createMember(spec, { args, startTimeoutMs: 300_000 }));
  const wires = members.map(({ endpoint }) => openWire(endpoint));
  const random = createRandom(options.seed);
  const clients = [1, 2, 3, 4].map((id) => new SoakClient(id, wires, random.fork(`client ${id}`)));
  const watches = new AbortController();
  try {
    await Promise.all(members.map((member) => member.start()));
    await Promise.race([
      runRounds({ members, wires, random }, clients, options),
      ...clients.map((client) => client.watch(wires[0]!, watches.signal)),
    ]);
  } catch (error) {
    for (const { dataDir, log } of members) console.error(`${dataDir}:\n${log.slice(-5000)}`);
    throw error;
  } finally {
    watches.abort();
    for (const wire of wires) wire.close();
    await Promise.all(members.map((member) => member.kill()));
    rmSync(dir, { recursive: true, force: true });
  }
}
