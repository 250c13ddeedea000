// Corrupts the files of a real member. The corruption must be reported or repaired, and never served.
import assert from "node:assert/strict";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { ClientError, Status } from "nice-grpc";
import { systemDisk } from "../../../lib/files/system-disk.ts";
import { noMetrics } from "../../../lib/metrics.ts";
import { createRandom } from "../../../lib/seeded-random.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { CorruptRecordError } from "../../../server/core/state/errors.ts";
import { LmdbStore } from "../../../server/core/storage/lmdb-store.ts";
import { type TableName, tableNames } from "../../../server/core/storage/tables.ts";
import { frameAt } from "../../../server/core/wal/frame-codec.ts";
import { decodeSegmentHeader, segmentDataStart } from "../../../server/core/wal/segment.ts";
import { WalError } from "../../../server/core/wal/wal-error.ts";
import { loadIdentity, StartError } from "../../../server/lifecycle/datadir/identity.ts";
import { iterations } from "../../support/iterations.ts";
import { contentOf, copyOf, startLocalMember } from "../../support/local-member.ts";
import { seedFromEnvironment } from "../../support/seed.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { allKeys, onlyRequest, openWire, type Wire } from "../../support/wire.ts";

const bytes = (text: string): Uint8Array => Buffer.from(text);
const longKey = "long".repeat(300);
const keys = ["a", "b", "c", "leased", longKey];

/** Writes and flushes nearly every kind of row. */
async function fill(wire: Wire): Promise<void> {
  const put = (key: string, value: string, lease = 0n) => wire.kv.put({ key: bytes(key), value: bytes(value), lease });
  await wire.lease.leaseGrant({ ID: 7n, TTL: 10_000n });
  for (const round of ["first", "second", "third"]) {
    for (const key of keys)
      await put(key, `${round} value of ${key.slice(0, 10)}`, key === "leased" || key === longKey ? 7n : 0n);
  }
  await wire.kv.deleteRange({ key: bytes("b") });
  await wire.kv.compact({ revision: 3n, physical: true });
}

/** Runs reads that must return correct data or fail. Headers are omitted because terms differ. */
async function readEverything(wire: Wire): Promise<{ readonly answers: readonly string[]; readonly errors: string[] }> {
  const errors: string[] = [];
  const answers: string[] = [];
  const json = (value: unknown): string =>
    JSON.stringify(value, (_, part) => (typeof part === "bigint" ? String(part) : part));
  const ask = async (what: string, question: () => Promise<unknown>): Promise<void> => {
    try {
      answers.push(`${what}: ${json(await question())}`);
    } catch (error) {
      assert(error instanceof ClientError && error.code === Status.DATA_LOSS, `${what}: ${error}`);
      answers.push("");
      errors.push(`${what}: ${error.details}`);
    }
  };
  // These revisions together cover every version of every key.
  for (const revision of [0n, 8n, 12n, 14n]) {
    for (const key of keys) {
      await ask(`${key} at ${revision}`, async () => (await wire.kv.range({ key: bytes(key), revision })).kvs);
    }
    await ask(`all at ${revision}`, async () => (await wire.kv.range({ ...allKeys, revision })).kvs);
  }
  await ask("lease", async () => {
    const { ID, grantedTTL, keys: attached } = await wire.lease.leaseTimeToLive({ ID: 7n, keys: true });
    return [ID, grantedTTL, attached];
  });
  await ask("history", () => readHistory(wire));
  return { answers, errors };
}

async function readHistory(wire: Wire): Promise<unknown> {
  const events: unknown[] = [];
  const create = { ...allKeys, startRevision: 4n, prevKv: true };
  const requests = onlyRequest({ requestUnion: { $case: "createRequest", value: create } as const });
  for await (const response of wire.watch.watch(requests)) {
    if (response.canceled) throw new ClientError("Watch", Status.DATA_LOSS, response.cancelReason);
    events.push(...response.events);
    if (events.length === 14) return events;
  }
  throw new ClientError("Watch", Status.DATA_LOSS, "ended");
}

test("a flipped bit in a stored row is reported at startup or on read, and never served", async (t) => {
  const seed = seedFromEnvironment();
  t.diagnostic(`QUORATE_SEED=${seed}`);
  const random = createRandom(seed);
  const folder = tempDir(t);
  const pristine = join(folder, "pristine");
  let member = await startLocalMember(pristine);
  let wire = openWire(member.clientUrls[0] as string);
  await fill(wire);
  wire.close();
  await member.close();
  member = await startLocalMember(pristine);
  wire = openWire(member.clientUrls[0] as string);
  const expected = await readEverything(wire);
  assert.deepEqual(expected.errors, []);
  wire.close();
  await member.close();

  const rows: { readonly table: TableName; readonly value: Buffer }[] = [];
  const store = new LmdbStore({ dir: join(pristine, "member", "store"), clock: systemClock, metrics: noMetrics });
  for (const table of tableNames) {
    const found = [...store.scan(table, "", undefined)].map(({ value }) => ({ table, value: Buffer.from(value) }));
    for (let i = 0; i < iterations(1, 3) && found.length > 0; i++)
      rows.push(...found.splice(random.below(found.length), 1));
  }
  await store.close();
  const kinds = new Set(rows.map(({ table }) => table));
  for (const kind of ["meta", "current", "events", "history", "longCurrent", "longHistory", "leases"] as const) {
    assert(kinds.has(kind), kind);
  }

  const reported = new Map<TableName, string[]>();
  for (const [index, { table, value }] of rows.entries()) {
    const dataDir = copyOf(pristine, join(folder, `damaged-${index}`));
    const path = join(dataDir, "member", "store", "gen-1", "data.mdb");
    const flipped = flipBitOf(readFileSync(path), value, random.below(value.length * 8));
    writeFileSync(path, flipped);
    const report = await reportOf(dataDir, expected.answers, `${table} row ${value.toString("hex").slice(0, 80)}`);
    reported.set(table, [...(reported.get(table) ?? []), report]);
  }
  for (const [table, reports] of reported) t.diagnostic(`${table}: ${reports.join("; ")}`);
});

/** Checks that a member does not serve corrupt data, and returns the error that it reports. */
async function reportOf(dataDir: string, expected: readonly string[], what: string): Promise<string> {
  const before = contentOf(dataDir);
  let member: Awaited<ReturnType<typeof startLocalMember>>;
  try {
    member = await startLocalMember(dataDir, () => undefined);
  } catch (error) {
    assert(error instanceof CorruptRecordError, `${what}: ${error}`);
    assert.equal(contentOf(dataDir), before, `${what}: a start that failed has changed something`);
    return `start: ${error.message.slice(0, 60)}`;
  }
  const wire = openWire(member.clientUrls[0] as string);
  const { answers, errors } = await readEverything(wire);
  wire.close();
  // The alarm must be raised immediately, not by the next scrub.
  const health = `${member.clientUrls[0]}/health`;
  await waitFor(`${what}: an alarm`, async () => (await fetch(health)).status === 503);
  await member.close();
  for (const [index, answer] of answers.entries()) if (answer !== "") assert.equal(answer, expected[index], what);
  assert(errors.length > 0, `${what}: not detected`);
  return `${errors.length} reads`;
}

/** Flips the bit in every copy of a value, because freed pages contain stale copies of unchanged rows. */
function flipBitOf(file: Buffer, value: Buffer, bit: number): Buffer {
  let count = 0;
  for (let at = file.indexOf(value); at >= 0; at = file.indexOf(value, at + 1)) {
    file[at + (bit >>> 3)] = (file[at + (bit >>> 3)] as number) ^ (1 << (bit & 7));
    count++;
  }
  assert(count > 0, "the row is in the file");
  return file;
}

test("a flipped bit in the identity file is reported, and the file is not modified", async (t) => {
  const dataDir = join(tempDir(t), "d");
  const member = await startLocalMember(dataDir);
  await member.close();
  const folder = join(dataDir, "member");
  const path = join(folder, "identity.json");
  const whole = readFileSync(path);
  const load = async () => loadIdentity(systemDisk, folder, { dataDir } as never);
  assert.equal((await load()).memberId, member.memberId);
  // The stride is coprime to 8, so it covers every bit position.
  for (let bit = 0; bit < whole.length * 8; bit += iterations(5, 1)) {
    const flipped = Buffer.from(whole);
    flipped[bit >>> 3] = (flipped[bit >>> 3] as number) ^ (1 << (bit & 7));
    writeFileSync(path, flipped);
    await assert.rejects(load(), StartError, `bit ${bit & 7} of byte ${bit >>> 3}: ${flipped}`);
    assert(readFileSync(path).equals(flipped));
  }
  for (const size of [0, 1, whole.length >> 1, whole.length - 1]) {
    writeFileSync(path, whole.subarray(0, size));
    await assert.rejects(load(), StartError, `${size} bytes`);
  }
  await assert.rejects(startLocalMember(dataDir), { name: "StartError", message: /identity\.json is corrupt/ });
});

/** Returns the active WAL segment and its frame boundaries. */
function newestLog(dataDir: string): {
  readonly path: string;
  readonly file: Buffer;
  readonly ends: readonly number[];
} {
  const folder = join(dataDir, "member", "log");
  const name = readdirSync(folder)
    .filter((each) => each.endsWith(".log"))
    .sort()
    .at(-1) as string;
  const path = join(folder, name);
  const file = readFileSync(path);
  const salt = decodeSegmentHeader(file)?.salt ?? 0;
  const ends = [segmentDataStart];
  for (let at = segmentDataStart; ;) {
    const frame = frameAt(file, at, salt);
    if (frame.kind !== "valid") return { path, file, ends };
    ends.push(frame.payloadEnd);
    at += frame.length;
  }
}

test("a WAL truncated at any byte of its last three records prevents startup and modifies nothing", async (t) => {
  const folder = tempDir(t);
  const pristine = join(folder, "pristine");
  const running = await startLocalMember(pristine);
  const wire = openWire(running.clientUrls[0] as string);
  for (let i = 1; i <= 6; i++) await wire.kv.put({ key: bytes(`k${i}`), value: bytes(`value ${i}`) });
  // Simulate a crash: the writes are in the WAL but not in the store.
  const crashed = copyOf(pristine, join(folder, "crashed"));
  wire.close();
  await running.close();

  const { path, file, ends } = newestLog(crashed);
  const lastEnd = ends.at(-1) as number;
  const from = ends.at(-4) as number;
  const random = createRandom(seedFromEnvironment());
  const cuts = new Set([from, ...ends.slice(-3), ...ends.slice(-3).map((end) => end - 1)]);
  while (cuts.size < iterations(8, 40)) cuts.add(from + random.below(lastEnd - from));
  for (const cut of cuts) {
    writeFileSync(path, file.subarray(0, cut));
    const before = contentOf(crashed);
    await assert.rejects(startLocalMember(crashed), { code: "corrupt", message: /truncated/ }, `cut at byte ${cut}`);
    assert.equal(contentOf(crashed), before);
  }
});

test("a flipped bit in the middle of the WAL prevents startup and modifies nothing", async (t) => {
  const folder = tempDir(t);
  const pristine = join(folder, "pristine");
  const running = await startLocalMember(pristine);
  const wire = openWire(running.clientUrls[0] as string);
  for (let i = 1; i <= 20; i++) await wire.kv.put({ key: bytes(`k${i}`), value: bytes(`value ${i}`) });
  const crashed = copyOf(pristine, join(folder, "crashed"));
  wire.close();
  await running.close();
  const { path, file, ends } = newestLog(crashed);
  const random = createRandom(seedFromEnvironment());
  const lastEnd = ends.at(-1) as number;
  for (let round = 0; round < iterations(4, 20); round++) {
    const bit = segmentDataStart * 8 + random.below((lastEnd - segmentDataStart) * 8);
    const at = bit >>> 3;
    // Skip the frame's alignment padding.
    if (ends.some((end) => at >= end && at < Math.ceil(end / 8) * 8)) continue;
    const flipped = Buffer.from(file);
    flipped[at] = (flipped[at] as number) ^ (1 << (bit & 7));
    writeFileSync(path, flipped);
    const before = contentOf(crashed);
    await assert.rejects(
      startLocalMember(crashed),
      (error: unknown) => error instanceof WalError && error.code === "corrupt" && error.message.includes(path),
      `bit ${bit & 7} of byte ${at}`,
    );
    assert.equal(contentOf(crashed), before);
  }
});
