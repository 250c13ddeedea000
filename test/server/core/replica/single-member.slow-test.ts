// A single-member cluster, including disk failures and corruption.
import assert from "node:assert/strict";
import { test } from "node:test";
import { WireReader } from "../../../../lib/bytes/wire-reader.ts";
import { TxnRequest } from "../../../../proto/gen/etcdserverpb/rpc.ts";
import { decodeTxn } from "../../../../server/core/state/request-codec.ts";
import { StorageError } from "../../../../server/core/storage/backend.ts";
import { World, type WorldMember } from "./world.ts";

async function alone(settings: Parameters<typeof World.start>[1] = {}) {
  const world = await World.start(1, settings);
  return { world, member: world.members[0] as WorldMember };
}

test("a command is applied once, and watchers are notified before the response", async () => {
  const { world, member } = await alone();
  const outcomes = await world.value(Promise.all([member.put("a", "1"), member.put("b", "2"), member.put("a", "3")]));
  assert.deepEqual(
    outcomes.map(({ result }) => result.kind === "put" && result.revision),
    [2, 3, 4],
  );
  assert.equal(await member.read("a"), "3");
  const seen = member.told.filter((line) => line.startsWith("watch")).map((line) => Number(line.split(" ")[1]));
  assert.deepEqual(seen, [2, 3, 4]);
  for (const [index, line] of member.told.entries()) {
    if (!line.startsWith("answer")) continue;
    assert(
      member.told.slice(0, index).some((earlier) => earlier.startsWith("watch")),
      line,
    );
  }
  await world.close();
});

test("oversized commands are rejected, as are all commands after shutdown", async () => {
  const { world, member } = await alone({ maxRequestBytes: 1000 });
  const before = member.replica.machine.appliedIndex;
  assert.equal(await world.failure(member.put("a", Buffer.alloc(1000))), "too-large");
  await world.clock.advance(100);
  assert.equal(member.replica.machine.appliedIndex, before);
  const { replica } = member;
  const pending = member.put("b", "x");
  const closing = member.close();
  // The proposal may already be in the log, so its outcome is unknown.
  assert.equal(await world.failure(pending), "stopped-waiting");
  await world.value(closing);
  assert.throws(() => replica.readBarrier(), { code: "stopped" });
  await assert.rejects(replica.proposeInternal({ kind: "lease-grant", id: 1n, ttlSeconds: 5 }), { code: "stopped" });
});

test("acknowledged writes survive a crash at any moment, and none is applied twice", async () => {
  const { world, member } = await alone();
  const acknowledged = new Map<string, string>();
  let value = 0;
  for (let life = 0; life < 12; life++) {
    for (let i = 0; i < 6; i++) {
      const [key, text] = [`k${i % 4}`, `v${++value}`];
      const outcome = member.put(key, text);
      outcome.then(
        () => acknowledged.set(key, text),
        () => undefined,
      );
      // Crash either after the response or while the proposal is in flight.
      if ((life + i) % 3 !== 0) await world.value(outcome);
    }
    if (life % 4 === 3) await world.clock.advance(6000);
    const { currentRevision } = member.replica.machine.mvcc;
    member.crash();
    await member.open();
    await world.until(() => world.leader === member);
    const { mvcc } = member.replica.machine;
    assert(mvcc.currentRevision >= acknowledged.size && mvcc.currentRevision <= currentRevision + 6);
    for (const [key, text] of acknowledged) {
      const found = Number((await member.read(key))?.slice(1));
      assert(found >= Number(text.slice(1)), `${key} is ${found}, ${text} was acknowledged`);
    }
  }
  assert(member.replica.machine.mvcc.currentRevision <= value + 1);
  await world.close();
});

test("a restart replays no entries after a shutdown, and the unflushed ones after a crash", async () => {
  const { world, member } = await alone();
  await world.value(member.put("a", "1"));
  const { appliedIndex } = member.replica.machine;
  await world.value(member.close());
  const flushed = Buffer.from(member.image.current.get("a") as Uint8Array);
  await member.open();
  assert.equal(member.replica.machine.appliedIndex, appliedIndex);
  await world.until(() => world.leader === member);
  await world.value(member.put("a", "2"));
  member.crash();
  assert(flushed.equals(member.image.current.get("a") as Uint8Array), "what was put since is in the log only");
  await member.open();
  await world.until(() => world.leader === member);
  assert.equal(await member.read("a"), "2");
  await world.close();
});

test("the store is flushed automatically after a few seconds", async () => {
  const { world, member } = await alone();
  await world.value(member.put("a", "1"));
  const isFlushed = (): boolean => member.image.current.get("a") !== undefined;
  await world.clock.advance(3000);
  assert.equal(isFlushed(), false);
  await world.clock.advance(3000);
  assert.equal(isFlushed(), true);
  assert.equal(member.core.backend.memoryBytes, 0);
  await world.close();
});

test("an exceeded quota raises NOSPACE once, which allows deletes and blocks puts until cleared", async () => {
  const { world, member } = await alone({ quotaBytes: 20_000 });
  const { replica } = member;
  const put = { kind: "put", key: "k", value: Buffer.alloc(0), lease: 0n } as never;
  for (let i = 0; i < 12; i++) await world.value(member.put(`k${i}`, Buffer.alloc(2000)));
  const before = replica.machine.appliedIndex;
  for (let i = 0; i < 50; i++) assert.throws(() => replica.checkQuota(put), { code: "no-space" });
  await world.clock.advance(1000);
  assert.equal(replica.machine.alarms.isRaised("no-space"), true);
  assert.equal(replica.machine.appliedIndex, before + 1, "one alarm for fifty requests");
  // A proposal that bypassed the quota check is rejected at apply.
  const rejected = await world.value(member.put("late", "x"));
  assert(rejected.result.kind === "rejected" && rejected.result.error.code === "no-space");
  const { result } = await world.value(member.delete("k1"));
  assert(result.kind === "delete-range" && result.deleted === 1);
  const alarm = { memberId: member.id, type: "no-space" } as const;
  await world.value(replica.proposeInternal({ kind: "alarm", alarm, isRaised: false }));
  assert.equal((await world.value(member.put("k1", "x"))).result.kind, "put");
  await world.close();
});

test("a full store rejects writes, serves reads and deletes, and retries the flush", async () => {
  const { world, member } = await alone();
  await world.value(member.put("a", "1"));
  await world.value(member.put("b", "1"));
  member.storeFault = "no-space";
  await world.clock.advance(6000);
  assert.equal(await world.failure(member.put("a", "2")), "no-space");
  assert.equal(
    await world.failure(member.replica.proposeInternal({ kind: "lease-grant", id: 1n, ttlSeconds: 9 })),
    "no-space",
  );
  assert.equal(await member.read("a"), "1");
  assert.equal((await world.value(member.delete("b"))).result.kind, "delete-range");
  await world.clock.advance(5000);
  member.storeFault = undefined;
  await world.clock.advance(1100);
  assert.equal((await world.value(member.put("a", "3"))).result.kind, "put");
  assert.deepEqual(member.failures, []);
  // Writes accepted in the meantime are flushed too.
  await world.clock.advance(6000);
  assert.equal(member.image.current.get("b"), undefined);
  await world.close();
});

test("a full WAL disk rejects writes before its reserve is used up, and recovers", async () => {
  const { world, member } = await alone();
  // Preallocating the next WAL segment fails.
  member.diskFault = ({ kind, path }) => (kind === "write" && path.endsWith("spare.tmp") ? "ENOSPC" : undefined);
  const taken: string[] = [];
  for (let i = 0; i < 100; i++) {
    const result = await world.settled(member.put(`k${i}`, Buffer.alloc(900_000, i)));
    if (result.status === "rejected") {
      assert.equal(result.reason.code, "no-space");
      break;
    }
    taken.push(`k${i}`);
  }
  // One file of 16 MiB. The second one is the reserve.
  assert(taken.length >= 18 && taken.length <= 20, `${taken.length} were taken`);
  for (const key of taken.slice(0, 3))
    assert.equal((await world.value(member.delete(key))).result.kind, "delete-range");
  member.crash();
  await member.open();
  await world.until(() => world.leader === member);
  for (const key of taken.slice(3)) assert.equal((await member.read(key))?.length, 900_000, key);
  assert.equal(await world.failure(member.put("still", Buffer.alloc(900_000))), "no-space");
  member.diskFault = undefined;
  await world.until(() => member.replica.health.alarms().length === 0, 3000);
  assert.equal((await world.value(member.put("after", "x"))).result.kind, "put");
  assert.deepEqual(member.failures, []);
  await world.close();
});

test("a store or WAL error stops the member once, and only durable writes are acknowledged", async () => {
  for (const kind of ["store", "log"] as const) {
    const { world, member } = await alone();
    await world.value(member.put("a", "1"));
    if (kind === "store") member.storeFault = "io";
    else member.diskFault = ({ kind: operation }) => (operation === "write-durably" ? "EIO" : undefined);
    const second = member.put("a", "2");
    second.catch(() => undefined);
    await world.until(() => member.failures.length > 0, 20_000);
    await world.clock.advance(20_000);
    assert.equal(member.failures.length, 1, kind);
    if (kind === "log") assert.equal((await world.settled(second)).status, "rejected");
    else assert(member.failures[0] instanceof StorageError);
    assert.throws(() => member.replica.readBarrier(), { code: "stopped" });
    assert.throws(() => member.replica.localBarrier(), { code: "stopped" });
    assert.equal(await world.failure(member.put("a", "3")), "stopped");
    member.storeFault = undefined;
    member.diskFault = undefined;
    member.crash();
    await member.open();
    await world.until(() => world.leader === member);
    const found = await member.read("a");
    assert(found === "1" || found === "2", found);
    await world.close();
  }
});

test("corruption during apply stops the member without exposing or flushing a partial command", async () => {
  const { world, member } = await alone();
  await world.value(member.put("a", "1"));
  await world.value(member.put("z", "1"));
  await world.value(member.close());
  const row = Buffer.from(member.image.current.get("z") as Uint8Array);
  row[20] = (row[20] as number) ^ 1;
  member.image.current.set("z", row);
  await member.open();
  await world.until(() => world.leader === member);
  // The first operation has been applied when the second hits the corrupt row.
  const before = Buffer.from(member.image.current.get("a") as Uint8Array);
  const put = (key: string) =>
    ({ $case: "requestPut", value: { key: Buffer.from(key), value: Buffer.from("2") } }) as const;
  const txn = TxnRequest.fromPartial({ success: [{ request: put("a") }, { request: put("z") }] });
  const request = TxnRequest.encode(txn).finish();
  const outcome = member.replica.propose(decodeTxn(new WireReader(request)), request);
  outcome.catch(() => undefined);
  await world.until(() => member.failures.length > 0);
  assert.equal((member.failures[0] as Error).name, "CorruptRecordError");
  assert.throws(() => member.replica.readBarrier(), { code: "stopped" });
  await world.clock.advance(20_000);
  const assertUntouched = (): void =>
    assert(before.equals(member.image.current.get("a") as Uint8Array), "half a command");
  assertUntouched();
  assert.equal(member.failures.length, 1);
  await world.value(member.close());
  assertUntouched();
});

test("leases expire unless they are renewed", async () => {
  const { world, member } = await alone();
  const { replica } = member;
  for (const id of [1n, 2n]) {
    await world.value(replica.proposeInternal({ kind: "lease-grant", id, ttlSeconds: 10 }));
    await world.value(member.put(`k${id}`, "x", id));
  }
  for (let i = 0; i < 8; i++) {
    await world.clock.advance(3000);
    assert.equal(await world.value(replica.leaderForwarder.renewLease(1n)), 10);
  }
  assert.equal(await member.read("k1"), "x");
  assert.equal(await member.read("k2"), undefined);
  assert.equal(await world.value(replica.leaderForwarder.renewLease(2n)), 0);
  // After a crash, the lease's TTL restarts.
  member.crash();
  await world.clock.advance(60_000);
  await member.open();
  await world.until(() => world.leader === member);
  assert.equal(await member.read("k1"), "x");
  await world.clock.advance(13_000);
  assert.equal(await member.read("k1"), undefined);
  await world.close();
});

test("a physical compaction resolves once the rows are removed from disk", async () => {
  const { world, member } = await alone();
  for (let i = 0; i < 30; i++) await world.value(member.put("k", `v${i}`));
  const { result } = await world.value(
    member.replica.propose({ kind: "compact", revision: 30, isPhysical: true }, Buffer.from([0x08, 30, 0x10, 1])),
  );
  assert.equal(result.kind, "compact");
  await world.value(member.replica.maintenance.waitForSweep(30));
  const rows = [...member.image.events.entries()].length;
  assert.equal(rows, 2);
  member.storeFault = "no-space";
  await world.value(member.put("k", "last"));
  const compaction = { kind: "compact", revision: 32, isPhysical: true } as const;
  await world.value(member.replica.propose(compaction, Buffer.from([0x08, 32, 0x10, 1])));
  // The compaction is applied but not yet on disk, so the error is not a rejection.
  assert.equal(await world.failure(member.replica.maintenance.waitForSweep(32)), "timed-out");
  await world.close();
});

test("a store failure during the flush for a snapshot stops the member", async () => {
  const { world, member } = await alone();
  await world.value(member.put("a", "1"));
  member.storeFault = "io";
  assert.equal((await world.settled(member.replica.snapshotter.openDump(["meta"]))).status, "rejected");
  member.storeFault = undefined;
  assert.equal(member.failures.length, 1);
  await world.close();
});
