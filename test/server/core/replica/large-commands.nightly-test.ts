// Commands that span several event loop turns must not block other requests or be partially visible.
import assert from "node:assert/strict";
import { test } from "node:test";
import { WireReader } from "../../../../lib/bytes/wire-reader.ts";
import { CompactionRequest, DeleteRangeRequest, TxnRequest } from "../../../../proto/gen/etcdserverpb/rpc.ts";
import { systemUser } from "../../../../server/core/state/auth/auth-command.ts";
import type { ApplyOutcome } from "../../../../server/core/state/outcome.ts";
import { decodeDeleteRange, decodeTxn } from "../../../../server/core/state/request-codec.ts";
import { inTurn, World, type WorldMember } from "./world.ts";

const keys = 400;

/** Creates a member with many keys under "many/" and a very small step size. */
async function withManyKeys(lease = 0n) {
  const world = await World.start(1, {
    commandSteps: { incrementalDeleteThreshold: 8, stepRows: 4, turnSteps: 16, maxEventsKept: 100 },
  });
  const member = world.members[0] as WorldMember;
  const grant = { kind: "lease-grant", id: 5n, ttlSeconds: 1000 } as const;
  if (lease !== 0n) await world.value(member.replica.proposeInternal(grant));
  await world.value(Promise.all(Array.from({ length: keys }, (_, i) => member.put(`many/${i}`, "x", lease))));
  await world.value(member.put("other", "before"));
  member.told.length = 0;
  return { world, member };
}

function deleteAll(member: WorldMember, prefix = "many") {
  const request = DeleteRangeRequest.encode(
    DeleteRangeRequest.fromPartial({ key: Buffer.from(`${prefix}/`), rangeEnd: Buffer.from(`${prefix}0`) }),
  ).finish();
  return member.replica.propose(decodeDeleteRange(new WireReader(request)), request);
}

const countOf = (member: WorldMember): number => {
  const { mvcc } = member.replica.machine;
  return Array.from({ length: keys }, (_, i) => mvcc.versionAt(`many/${i}`, mvcc.currentRevision)).filter(Boolean)
    .length;
};

for (const what of ["range", "lease"] as const) {
  test(`an incremental delete (${what}) is visible immediately and does not block writes`, async () => {
    const { world, member } = await withManyKeys(what === "lease" ? 5n : 0n);
    const { replica } = member;
    const before = replica.machine.mvcc.currentRevision;
    const order: string[] = [];
    const revoke = { kind: "lease-revoke", id: 5n, expiry: undefined } as const;
    const deletion = what === "range" ? deleteAll(member) : replica.proposeInternal(revoke);
    deletion.then(() => order.push("deletion"), assert.fail);
    const others = await inTurn(
      world,
      () => replica.machine.mvcc.currentRevision > before,
      () => {
        assert.equal(countOf(member), 0, "readers see none of its keys any more");
        const beside = member.put("other", "beside").then(() => order.push("beside"));
        const within = member.put("many/99", "again").then(() => order.push("within"));
        return [beside, within];
      },
    );
    await world.value(Promise.all(others));
    const expected = what === "range" ? ["beside", "within", "deletion"] : ["deletion", "beside", "within"];
    assert.deepEqual(order, expected, "no write waits for it, and a revoke does not wait for its rows");
    assert.equal(countOf(member), 1);
    assert.equal(await member.read("other"), "beside");
    const { result } = await deletion;
    assert(result.kind === "lease-revoke" || (result.kind === "delete-range" && result.deleted === keys));
    assert.equal(result.revision, before + 1);
    const watched = member.told.filter((line) => line.startsWith("watch"));
    assert.deepEqual(
      watched,
      [1, 2, 3].map((n) => `watch ${before + n}`),
      "watchers hear of revisions in order",
    );
    await world.close();
  });
}

test("a delete that first has to skip tombstones continues as an incremental delete", async (t) => {
  const { world, member } = await withManyKeys();
  const { machine } = member.replica;
  const before = machine.mvcc.currentRevision;
  t.mock.method(machine.mvcc, "tryStoredIn", () => undefined);
  const step = t.mock.method(machine, "step");
  const order: string[] = [];
  const deletion = deleteAll(member).finally(() => order.push("deletion"));
  const put = member.put("many/99", "again").then(() => order.push("put"));
  const [{ result }] = await world.value(Promise.all([deletion, put]));
  assert(step.mock.callCount() > 1 && step.mock.calls.at(-1)?.result === "deleting");
  assert.deepEqual(order, ["put", "deletion"]);
  assert(result.kind === "delete-range" && result.deleted === keys);
  assert.equal(countOf(member), 1);
  assert.deepEqual(
    member.told.filter((line) => line.startsWith("watch")),
    [`watch ${before + 1}`, `watch ${before + 2}`],
  );
  await world.close();
});

test("an incremental delete blocks neither an unrelated delete nor a second revoke of its lease", async () => {
  const { world, member } = await withManyKeys(5n);
  const { replica } = member;
  await world.value(Promise.all([1, 2, 3].map((i) => member.put(`few/${i}`, "x"))));
  const before = replica.machine.mvcc.currentRevision;
  const order: string[] = [];
  const revoke = { kind: "lease-revoke", id: 5n, expiry: undefined } as const;
  const deletion = replica.proposeInternal(revoke);
  const others = await inTurn(
    world,
    () => replica.machine.mvcc.currentRevision > before,
    () => [
      replica.proposeInternal(revoke).then(({ result }) => order.push(`again: ${result.kind}`)),
      deleteAll(member, "few").then(({ result }) => order.push(result.kind === "delete-range" ? "small" : "")),
      replica.waitForCommandBoundary().then(() => order.push("wide")),
    ],
  );
  await world.value(Promise.all([deletion, ...others]));
  assert.deepEqual(order, ["again: rejected", "small", "wide"]);
  await world.close();
});

const waitingCommands: Record<string, (member: WorldMember) => Promise<ApplyOutcome>> = {
  "lease-grant": ({ replica }) => replica.proposeInternal({ kind: "lease-grant", id: 5n, ttlSeconds: 1000 }),
  "delete-range": (member) => deleteAll(member, "next"),
};
for (const [kind, propose] of Object.entries(waitingCommands)) {
  test(`a ${kind} that waits for the rows of an acknowledged revoke does not block other clients`, async () => {
    const { world, member } = await withManyKeys(5n);
    const { replica } = member;
    await world.value(Promise.all(Array.from({ length: 20 }, (_, i) => member.put(`next/${i}`, "x"))));
    const revoke = replica.proposeInternal({ kind: "lease-revoke", id: 5n, expiry: undefined });
    const [{ result }, isLastRowLeft] = await world.value(
      revoke.then(() =>
        Promise.all([
          propose(member),
          member.put("other", "beside").then(() => replica.machine.mvcc.stored("many/99") !== undefined),
        ]),
      ),
    );
    assert(isLastRowLeft, "the put waited for the removal");
    assert.equal(result.kind, kind);
    await world.close();
  });
}

test("an expiry is logged at once during an incremental delete, so that a later grant cannot overtake it", async () => {
  const { world, member } = await withManyKeys();
  const { replica } = member;
  const grant = { kind: "lease-grant", id: 6n, ttlSeconds: 1000 } as const;
  await world.value(replica.proposeInternal(grant));
  await world.value(Promise.all(Array.from({ length: 20 }, (_, i) => member.put(`next/${i}`, "x", 6n))));
  const expiry = { kind: "lease-revoke", id: 6n, expiry: { term: replica.roleState.term } } as const;
  const deletion = deleteAll(member);
  const others = await inTurn(
    world,
    () => replica.machine.isBlocked(expiry),
    () => [replica.proposeInternal(expiry, systemUser), replica.proposeInternal(grant)],
  );
  await world.value(Promise.all([deletion, ...others]));
  assert(replica.machine.leases.has(6n));
  await world.close();
});

test("a txn that joins a wait queue during an incremental delete is not overtaken by its retry", async () => {
  const { world, member } = await withManyKeys();
  const { replica } = member;
  await world.value(replica.proposeInternal({ kind: "lease-grant", id: 6n, ttlSeconds: 1000 }));
  const put = { $case: "requestPut", value: { key: Buffer.from("lock/6"), lease: 6n } } as const;
  const list = { $case: "requestRange", value: { key: Buffer.from("lock/"), rangeEnd: Buffer.from("lock0") } } as const;
  const request = TxnRequest.encode(
    TxnRequest.fromPartial({ success: [{ request: put }, { request: list }] }),
  ).finish();
  const join = decodeTxn(new WireReader(request));
  const order: string[] = [];
  const deletion = deleteAll(member);
  const others = await inTurn(
    world,
    () => replica.machine.isBlocked(join),
    () => [
      replica.propose(join, request).then(() => order.push("join")),
      member.put("lock/6", "", 6n).then(() => order.push("retry")),
    ],
  );
  await world.value(Promise.all([deletion, ...others]));
  assert.deepEqual(order, ["join", "retry"]);
  await world.close();
});

test("slow watchers receive incremental deletes and the events between them in order", async () => {
  const { world, member } = await withManyKeys();
  await world.value(Promise.all(Array.from({ length: 20 }, (_, i) => member.put(`next/${i}`, "x"))));
  const { mvcc } = member.replica.machine;
  const before = mvcc.currentRevision;
  member.told.length = 0;
  member.tellingMs = 1;
  await world.value(
    Promise.all([
      deleteAll(member),
      ...Array.from({ length: 50 }, (_, i) => member.put(`beside/${i}`, "x")),
      deleteAll(member, "next"),
      member.put("last", "x"),
    ]),
  );
  await world.until(() => member.told.includes(`watch ${mvcc.currentRevision}`));
  assert.deepEqual(
    member.told.filter((line) => line.startsWith("watch")),
    Array.from({ length: 53 }, (_, i) => `watch ${before + 1 + i}`),
  );
  assert.deepEqual(member.failures, []);
  await world.close();
});

test("flush and shutdown wait for a command boundary, and a crash mid-command loses nothing", async () => {
  const { world, member } = await withManyKeys();
  await world.clock.advance(6000);
  const before = member.replica.machine.mvcc.currentRevision;
  const { replica } = member;
  deleteAll(member).catch(() => undefined);
  let isWholeAtEnd: boolean | undefined;
  const [closing] = await inTurn(
    world,
    () => replica.machine.mvcc.currentRevision > before,
    () => [
      member.put("other", "acknowledged").then(() => {
        isWholeAtEnd = replica.machine.isAtCommandBoundary;
        return member.close();
      }),
    ],
  );
  await world.value(closing as Promise<void>);
  assert.equal(isWholeAtEnd, false, "it ended in the middle");
  await member.open();
  await world.until(() => world.leader === member && member.replica.machine.isAtCommandBoundary);
  assert.equal(await member.read("other"), "acknowledged");
  assert.equal(countOf(member), 0);
  assert.deepEqual(member.failures, []);
  await world.close();
});

test("a large txn is applied in steps, and readers see the previous state until it ends", async () => {
  const { world, member } = await withManyKeys();
  const { machine } = member.replica;
  const range = { key: Buffer.from("many/"), rangeEnd: Buffer.from("many0") };
  const request = TxnRequest.encode(
    TxnRequest.fromPartial({
      success: [
        { request: { $case: "requestPut", value: { key: Buffer.from("other"), value: Buffer.from("inside") } } },
        { request: { $case: "requestDeleteRange", value: range } },
        { request: { $case: "requestRange", value: range } },
      ],
    }),
  ).finish();
  const before = machine.mvcc.currentRevision;
  const outcome = member.replica.propose(decodeTxn(new WireReader(request)), request);
  const { mvcc } = machine;
  await inTurn(
    world,
    () => mvcc.tableRevision > before,
    () => {
      assert.equal(mvcc.currentRevision, before);
      assert.equal(countOf(member), keys);
      assert.equal(Buffer.from(mvcc.valueOf(mvcc.versionAt("other", before) as never)).toString(), "before");
    },
  );
  const { result } = await world.value(outcome);
  assert(result.kind === "txn");
  assert.deepEqual(
    result.results.map((part) =>
      part.kind === "delete-range" ? part.deleted : part.kind === "range" ? part.count : 0,
    ),
    [0, keys, 0],
  );
  assert.equal(countOf(member), 0);
  await world.close();
});

test("revisions pinned by a read are removed after the read finishes", async () => {
  const { world, member } = await withManyKeys();
  const { replica } = member;
  const { mvcc } = replica.machine;
  const release = mvcc.pin(mvcc.currentRevision - 10, () => undefined);
  await world.value(member.put("other", "new"));
  const revision = mvcc.currentRevision;
  const request = CompactionRequest.encode(CompactionRequest.fromPartial({ revision: BigInt(revision) })).finish();
  await world.value(replica.propose({ kind: "compact", revision, isPhysical: true }, request));
  let isSwept = false;
  const sweep = replica.maintenance.waitForSweep(revision).then(() => {
    isSwept = true;
  });
  await world.clock.advance(5000);
  assert.equal(isSwept, false);
  release();
  await world.value(sweep);
  assert.equal(mvcc.position.sweptRevision, revision);
  await world.close();
});

test("an incremental delete that ends after entries of a newer term is not proposed again", async () => {
  const world = await World.start(3, {
    commandSteps: { incrementalDeleteThreshold: 8, stepRows: 4, turnSteps: 1, maxEventsKept: 100 },
  });
  const leader = world.leader as WorldMember;
  const [proposer, other] = world.followers as [WorldMember, WorldMember];
  await world.value(Promise.all(Array.from({ length: 20 }, (_, i) => proposer.put(`many/${i}`, "x"))));
  proposer.pauseApply();
  const deletion = deleteAll(proposer);
  await world.until(() => countOf(leader) === 0 && countOf(other) === 0);
  world.cut(leader, proposer, other);
  await world.until(() => (world.leader ?? leader) !== leader);
  await world.value(other.put("many/1", "after"));
  proposer.resumeApply();
  await world.value(deletion);
  // A second delete would be in the log before this put.
  await world.value(proposer.put("last", "x"));
  assert.equal(proposer.local("many/1"), "after");
  await world.close();
});

test("a large revoke that a follower has acknowledged survives a crash of all members", async (t) => {
  const world = await World.start(3, {
    commandSteps: { incrementalDeleteThreshold: 8, stepRows: 1, turnSteps: 1, maxEventsKept: 100 },
  });
  const follower = world.followers[0] as WorldMember;
  await world.value(follower.replica.proposeInternal({ kind: "lease-grant", id: 5n, ttlSeconds: 1000 }));
  await world.value(Promise.all(Array.from({ length: keys }, (_, i) => follower.put(`many/${i}`, "x", 5n))));
  const ended = t.mock.method(follower.replica.lessor, "onResult");
  const revoke = follower.replica.proposeInternal({ kind: "lease-revoke", id: 5n, expiry: undefined });
  await world.value(
    revoke.then(({ result }) => {
      assert.equal(follower.replica.machine.isAtCommandBoundary, false);
      assert.deepEqual(ended.mock.calls.at(-1)?.arguments, [result]);
      for (const member of world.members) member.crash();
    }),
  );
  for (const member of world.members) await member.open();
  await world.until(() => world.leader !== undefined);
  for (const member of world.members) {
    assert.equal(await world.value(member.read("many/0")), undefined);
    assert.deepEqual([countOf(member), member.replica.machine.leases.size, member.failures], [0, 0, []]);
  }
  await world.close();
});
