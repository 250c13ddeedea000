// The revision log, driven through the log encoding and the state machine.
import assert from "node:assert/strict";
import { test } from "node:test";
import { endOfPrefix } from "../../../../lib/bytes/byte-string.ts";
import { silentLogger } from "../../../../lib/log/logger.ts";
import { DeleteRangeRequest, PutRequest, TxnRequest } from "../../../../proto/gen/etcdserverpb/rpc.ts";
import { ClusterClock } from "../../../../server/core/replica/cluster-clock.ts";
import { decodeEnvelope, encodeEnvelope, encodeInternalCommand } from "../../../../server/core/state/command-codec.ts";
import { CorruptRecordError } from "../../../../server/core/state/errors.ts";
import { type ProposalStamp, revisionLogPrefix } from "../../../../server/core/state/mvcc/revision-log.ts";
import { scrub } from "../../../../server/core/state/scrub.ts";
import { StateMachine } from "../../../../server/core/state/state-machine.ts";
import { BufferedBackend } from "../../../../server/core/storage/buffered-backend.ts";
import { MemoryStore } from "../../../../server/core/storage/memory-store.ts";
import { finish } from "./finish.ts";

const id = { proposer: 1, sequence: 1 };
const startMs = Date.UTC(2030, 0);
const dayMs = 86_400_000;
const at = (offsetMs: number, address = "10.0.0.1:4000"): ProposalStamp => ({ timeMs: startMs + offsetMs, address });

class Store {
  readonly backend = new BufferedBackend(new MemoryStore());
  machine = new StateMachine(this.backend);

  apply(entry: Uint8Array): number {
    const { command, principal, stamp } = decodeEnvelope(entry);
    this.machine.apply(this.machine.appliedIndex + 1, 1, command, principal, stamp);
    return this.machine.mvcc.currentRevision;
  }

  put(
    stamp: ProposalStamp | undefined,
    { key = "k", user = undefined as string | undefined, lease = 0n } = {},
  ): number {
    const request = PutRequest.encode(PutRequest.create({ key: Buffer.from(key), lease })).finish();
    return this.apply(encodeEnvelope(id, user, "put", request, stamp));
  }

  async restart(): Promise<void> {
    await this.backend.flush(() => this.machine.recordPosition());
    this.machine = new StateMachine(this.backend);
  }

  rows() {
    return [...this.backend.scan("meta", revisionLogPrefix, endOfPrefix(revisionLogPrefix))];
  }

  /** The recorded times of all revisions, relative to `startMs`. */
  times(): number[] {
    const { mvcc, revisionLog } = this.machine;
    return Array.from({ length: mvcc.currentRevision - 1 }, (_, i) => revisionLog.get(i + 2)!.timeMs - startMs);
  }
}

test("metadata takes a few bytes per revision, does not depend on restarts, and is removed by compaction", async () => {
  const [steady, restarted] = [new Store(), new Store()];
  const addresses = ["", "unknown", "[::1]:65535", "host:0", "host:99999", "host:007"];
  const expected = Array.from({ length: 4000 }, (_, i) => ({
    timeMs: startMs + i,
    user: i === 700 ? "u".repeat(1000) : `user-${i % 3}`,
    address: addresses[i % 1000] ?? `10.0.0.${i % 10}:${30_000 + (i % 997)}`,
    cause: "request",
  }));
  for (const [i, { user, ...stamp }] of expected.entries()) {
    for (const store of [steady, restarted]) store.put(stamp, { user });
    if (i % 450 === 0) await restarted.restart();
  }
  for (const store of [steady, restarted]) await store.restart();
  assert.deepEqual(restarted.rows(), steady.rows());
  const { mvcc, revisionLog } = restarted.machine;
  assert.deepEqual(
    expected.map((_, i) => revisionLog.get(i + 2)),
    expected,
  );
  const sizeBytes = (): number => restarted.rows().reduce((sum, { value }) => sum + value.length, 0);
  assert(sizeBytes() < 7 * expected.length, `${sizeBytes()} bytes`);

  mvcc.compact(3500);
  assert.equal(revisionLog.get(3499), undefined);
  while (!mvcc.sweep(500));
  assert(sizeBytes() < 2 * 4096, `${sizeBytes()} bytes`);
  assert.deepEqual(
    expected.slice(3498).map((_, i) => revisionLog.get(i + 3500)),
    expected.slice(3498),
  );
  assert.equal(revisionLog.revisionAt(startMs + 3498), 3500);
  assert.throws(() => revisionLog.revisionAt(startMs + 3497), { code: "time-not-recorded" });
});

test("incremental commands and lease deletions are recorded with their cause, and commands without a write are not", () => {
  const store = new Store();
  const { revisionLog } = store.machine;
  for (const [lease, keys, expiry, cause] of [
    [1n, 1, undefined, "lease-revoked"],
    [2n, 1, { term: 1 }, "lease-expired"],
    [3n, 300, undefined, "lease-revoked"],
    [4n, 300, { term: 1 }, "lease-expired"],
  ] as const) {
    store.apply(encodeInternalCommand(id, undefined, { kind: "lease-grant", id: lease, ttlSeconds: 5 }));
    for (let i = 0; i < keys; i++) store.put(at(0), { key: `k${i}`, lease });
    const revision = store.apply(encodeInternalCommand(id, "bob", { kind: "lease-revoke", id: lease, expiry }, at(0)));
    assert.deepEqual(revisionLog.get(revision), { ...at(0), user: "bob", cause });
  }
  const range = DeleteRangeRequest.create({ key: Buffer.from("k"), rangeEnd: Buffer.from("l") });
  const txn = TxnRequest.create({ success: [{ request: { $case: "requestDeleteRange", value: range } }] });
  for (const [kind, request] of [
    ["delete-range", DeleteRangeRequest.encode(range).finish()],
    ["txn", TxnRequest.encode(txn).finish()],
  ] as const) {
    for (let i = 0; i < 600; i++) store.put(at(0), { key: `k${i}` });
    const revision = store.apply(encodeEnvelope(id, "eve", kind, request, at(0, "10.0.0.2:1")));
    assert.equal(store.apply(encodeEnvelope(id, "late", kind, request, at(0))), revision);
    assert.deepEqual(revisionLog.get(revision), { ...at(0, "10.0.0.2:1"), user: "eve", cause: "request" });
  }
});

test("nothing is stored before the first stamped entry, and later unstamped entries repeat the time", async () => {
  const store = new Store();
  store.put(undefined);
  await store.restart();
  assert.deepEqual(store.rows(), []);
  const { revisionLog } = store.machine;
  assert.throws(() => revisionLog.revisionAt(startMs), { code: "time-not-recorded" });
  store.put(at(5));
  store.put(undefined, { user: "bob" });
  store.put(at(9));
  assert.equal(revisionLog.get(2), undefined);
  assert.deepEqual(revisionLog.get(4), { ...at(5, ""), user: "bob", cause: "request" });
  assert.deepEqual(
    [5, 8, 9, dayMs].map((ms) => revisionLog.revisionAt(startMs + ms)),
    [4, 4, 5, 5],
  );
  assert.throws(() => revisionLog.revisionAt(startMs + 4), { code: "time-not-recorded" });
});

test("skewed, delayed and reset clocks do not move the recorded time back", () => {
  const store = new Store();
  const offsets = [0, dayMs, dayMs - 500, 1000, 6000, dayMs + 1, 20_000, -startMs, 60_000 - startMs];
  for (const offsetMs of offsets) store.put(at(offsetMs));
  assert.deepEqual(store.times(), [0, ...Array(4).fill(dayMs), ...Array(4).fill(dayMs + 1)]);
});

test("times from a fast clock are corrected once the clock is, and stay in order", async () => {
  const store = new Store();
  for (const offsetMs of [0, 365 * dayMs, 366 * dayMs, 5000]) store.put(at(offsetMs));
  await store.restart();
  for (const offsetMs of [15_000, 16_000, 700 * dayMs, 30_000, 50_000]) store.put(at(offsetMs));
  await store.restart();
  assert.deepEqual(store.times(), [0, 5000, 5000, 5000, 15_000, 16_000, 30_000, 30_000, 50_000]);
  assert.equal(store.machine.revisionLog.revisionAt(startMs + 15_500), 6);
});

test("a Raft snapshot replaces the metadata, including the open block", async () => {
  const [leader, follower] = [new Store(), new Store()];
  for (let i = 0; i < 1000; i++) leader.put(at(i));
  follower.put(at(dayMs));
  assert.deepEqual(follower.times(), [dayMs]);
  const dump = await leader.backend.dump(() => leader.machine.recordPosition());
  await follower.backend.load(dump.chunks(), () => follower.machine.reload());
  await dump.close();
  for (const store of [leader, follower]) store.put(at(0));
  assert.deepEqual(follower.machine.revisionLog.get(2), leader.machine.revisionLog.get(2));
  assert.deepEqual(follower.times(), leader.times());
});

test("a corrupt block fails reads and the scrub", () => {
  const store = new Store();
  for (let i = 0; i < 1000; i++) store.put(at(i));
  const { key, value } = store.rows()[0]!;
  store.backend.set(
    "meta",
    key,
    value.map((byte, i) => (i === 100 ? byte ^ 1 : byte)),
  );
  assert.throws(() => store.machine.revisionLog.get(2), CorruptRecordError);
  assert.throws(() => finish((budget) => scrub(store.machine.mvcc, budget)), CorruptRecordError);
});

test("proposals are stamped with the member's own clock unless the other members outvote it", () => {
  const stampOf = (ownMs: number, ...peersMs: number[]): number => {
    const clock = { nowMs: () => 7, wallMs: () => startMs + ownMs };
    const peerOffsetsMs = () => peersMs.map((ms) => startMs + ms - 7);
    return new ClusterClock({ clock, peerOffsetsMs, logger: silentLogger }).wallMs() - startMs;
  };
  assert.deepEqual([stampOf(dayMs), stampOf(dayMs, 0), stampOf(300, 0, 10)], [dayMs, dayMs, 300]);
  assert.deepEqual([stampOf(dayMs, 10, 0), stampOf(-dayMs, 10, 0), stampOf(0, dayMs, 10)], [10, 0, 0]);
  assert.deepEqual([stampOf(dayMs, dayMs, 0, 5, 10), stampOf(0, dayMs, dayMs, 5, 10)], [10, 0]);
});
