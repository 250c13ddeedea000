// Sending and installing snapshots while the cluster serves requests.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createRandom } from "../../../../lib/seeded-random.ts";
import { tableNames } from "../../../../server/core/storage/tables.ts";
import { type SnapshotFile, SnapshotStore } from "../../../../server/core/wal/snapshot-store.ts";
import { MemoryDisk } from "../../../../server/testing/memory-disk.ts";
import { mutate } from "../../../robustness/mutation/mutate.ts";
import { World, type WorldMember } from "./world.ts";

/** Creates three members; the third is partitioned and misses more entries than the WAL retains. */
async function withStraggler(write: (leader: WorldMember, i: number) => Promise<unknown>, worlds = World) {
  const world = await worlds.start(3, { snapshotCatchUpEntries: 5, wal: { segmentBytes: 8192 } });
  const leader = world.leader as WorldMember;
  const [second, third] = world.followers as [WorldMember, WorldMember];
  await world.value(leader.put("watched", "x"));
  await world.value(third.read("watched"));
  world.cut(third, leader, second);
  for (let i = 0; i < 60; i++) await world.value(write(leader, i));
  await world.clock.advance(12_000);
  return { world, leader, second, third };
}

const isInstalled = ({ snapshots }: World, { replica }: WorldMember): boolean =>
  replica.machine.appliedIndex >= (snapshots[0]?.snapshot.index ?? Number.POSITIVE_INFINITY);

test("a historical watch gets past and new events across a snapshot of the same revision", async () => {
  // Rejected writes add log entries without changing the revision.
  const { world, leader, third } = await withStraggler((to) => to.put("rejected", "x".repeat(400), 99n));
  const { currentRevision } = third.replica.machine.mvcc;
  third.storeFault = "no-space";
  world.healAll();
  await world.clock.advance(10_000);
  const { hub } = third.core;
  const stream = hub.openStream(() => undefined);
  hub.create(stream, {
    range: { kind: "key", key: "watched" },
    startRevision: 2,
    watchId: 0n,
    wantsPuts: true,
    wantsDeletes: true,
    wantsPrevious: false,
    wantsProgress: false,
    allowsFragments: false,
  });
  third.storeFault = undefined;
  await world.until(() => isInstalled(world, third), 60_000);
  assert.equal(third.replica.machine.mvcc.currentRevision, currentRevision);
  const heard: string[] = [];
  const hears = (text: string) => (): boolean => {
    for (let message = stream.take(); message !== undefined; message = stream.take())
      heard.push(message.kind === "events" ? `events to ${message.revision}` : message.kind);
    return heard.includes(text);
  };
  await world.until(hears(`events to ${currentRevision}`));
  await world.value(leader.put("watched", "y"));
  await world.until(hears(`events to ${currentRevision + 1}`));
  assert.deepEqual(heard, ["created", `events to ${currentRevision}`, `events to ${currentRevision + 1}`]);
  await world.close();
});

async function catchUpWhileWritesGoOn(worlds: typeof World): Promise<void> {
  const { world, leader, third } = await withStraggler((to, i) => to.put(`k${i}`, "x".repeat(400)), worlds);
  // Sending 24 kB takes 20 seconds, during which the store is flushed four times.
  world.snapshotChunkMs = 800;
  world.healAll();
  let written = 0;
  while (!isInstalled(world, third)) {
    assert(world.snapshots.length < 2 && written < 2000, "it never catches up");
    await world.value(leader.put(`k${written++ % 60}`, "y".repeat(400)));
    await world.clock.advance(50);
  }
  await world.value(leader.put("last", "z"));
  await world.until(() => third.local("last") !== undefined);
  assert.equal(world.snapshots.length, 1);
  // The WAL is released once no follower needs it.
  const { firstIndex } = leader.replica.raftStatus();
  await world.clock.advance(10_000);
  await world.value(leader.put("last", "z"));
  await world.clock.advance(10_000);
  assert(
    leader.replica.raftStatus().firstIndex > firstIndex,
    `${written} writes, and the log still begins at ${firstIndex}`,
  );
  await world.close();
}

test("a follower catches up with one snapshot, despite writes during the transfer", async () => {
  await catchUpWhileWritesGoOn(World);
  const broken = new URL("test/server/core/replica/world.ts", mutate(["replica/log-gone-behind-snapshot"]));
  const { World: BrokenWorld }: typeof import("./world.ts") = await import(broken.href);
  await assert.rejects(catchUpWhileWritesGoOn(BrokenWorld), /it never catches up|not so within/);
});

test("a member that is installing a snapshot votes, and serves reads from its old state", async () => {
  const { world, leader, second, third } = await withStraggler((to, i) => to.put(`k${i}`, "x".repeat(400)));
  // The installation cannot finish until the disk has free space.
  third.storeFault = "no-space";
  world.healAll();
  await world.until(() => third.replica.raftStatus().installing !== undefined, 60_000);
  leader.crash();
  await world.until(() => world.leader === second, 5000);
  assert.equal(third.replica.raftStatus().vote, second.id);
  third.replica.localBarrier();
  assert.deepEqual([third.local("watched"), third.local("k1")], ["x", undefined]);
  const reading = third.read("k1");
  third.storeFault = undefined;
  assert.equal((await world.value(reading))?.length, 400);
  await world.value(second.put("after", "y"));
  assert.equal(await world.value(third.read("after")), "y");
  await leader.open();
  await world.close();
});

test("no snapshot is created for a busy follower", async () => {
  const { world, leader, third } = await withStraggler((to, i) => to.put(`k${i}`, "x".repeat(400)));
  const { backend } = leader.core;
  const dump = backend.dump.bind(backend);
  let dumps = 0;
  backend.dump = (onSeal) => {
    dumps++;
    return dump(onSeal);
  };
  // The follower is already receiving a snapshot from a former leader.
  const { confState, term } = leader.replica.raftStatus();
  const { peerHandler } = third.replica;
  const header = { type: "snapshot", from: 9n, to: third.id, term, snapshot: { index: 7, term, confState } } as const;
  const writer = peerHandler.openSnapshot(header);
  world.healAll();
  await world.clock.advance(10_000);
  assert.deepEqual([dumps, world.snapshots.length], [0, 0]);
  await writer?.abort();
  await world.until(() => isInstalled(world, third));
  assert.equal(dumps, 1);
  await world.close();
});

test("a snapshot that has been loaded has no effect if Raft ignores it", async () => {
  const { world, leader, third } = await withStraggler((to, i) => to.put(`k${i}`, "x".repeat(400)));
  const { confState, term } = leader.replica.raftStatus();
  const { peerHandler } = third.replica;
  // The follower has committed this index already.
  const stale = {
    type: "snapshot",
    from: leader.id,
    to: third.id,
    term,
    snapshot: { index: 1, term, confState },
  } as const;
  const dump = await world.value(leader.replica.snapshotter.openDump(tableNames));
  const store = new SnapshotStore(new MemoryDisk({ random: createRandom(1) }), "/snapshots", world.clock);
  const writer = peerHandler.openSnapshot(stale)!;
  const transfer = async (): Promise<SnapshotFile> => {
    for await (const bytes of store.send({ chunks: dump.chunks(), release: dump.close }, 0).raw(1000))
      await writer.addRaw(bytes);
    return writer.finishRaw();
  };
  const file = await world.value(transfer());
  await world.clock.advance(1000);
  peerHandler.onSnapshot(stale, file);
  await world.clock.advance(1000);
  assert.equal(third.core.backend.get("current", "k1"), undefined);
  world.healAll();
  await world.until(() => third.local("k1") !== undefined, 60_000);
  await world.close();
});
