// On a full disk, a member rejects writes with a specific error, keeps serving reads, loses nothing, and recovers when
// space is freed.
import assert from "node:assert/strict";
import { test } from "node:test";
import { sleep } from "../../support/wait.ts";
import { Cluster, type ClusterMember } from "./cluster/cluster.ts";
import { DataVolume } from "./cluster/data-volume.ts";

const sizeBytes = 192 * 1024 * 1024;
const writesMax = 20_000;
const value = Buffer.alloc(16 * 1024, 7);

async function put(member: ClusterMember, number: number): Promise<string | undefined> {
  const answer = await member.wire.call("KV/Put", { key: Buffer.from(`full/${number}`), value });
  return "response" in answer ? undefined : answer.status.message;
}

async function countOf(member: ClusterMember): Promise<number> {
  const request = { key: Buffer.from("full/"), rangeEnd: Buffer.from("full0"), countOnly: true };
  const answer = await member.wire.call("KV/Range", request);
  assert("response" in answer, "status" in answer ? answer.status.message : "");
  return Number((answer.response as { readonly count: bigint }).count);
}

/** Writes until a put is rejected. Returns the number of acknowledged writes and the error. */
async function writeUntilRejected(member: ClusterMember, from: number): Promise<{ acknowledged: number; why: string }> {
  for (let number = from; number < writesMax; number++) {
    const why = await put(member, number);
    if (why !== undefined) return { acknowledged: number, why };
  }
  throw new Error(`${writesMax} writes fitted on the disk`);
}

test("a full disk rejects only writes, also after a restart", DataVolume.requiresMount(), async () => {
  await using cluster = await Cluster.start({ size: 1, smallDisk: { name: "m1", sizeBytes } });
  const [member] = cluster.members as [ClusterMember];
  assert.equal(await put(member, 0), undefined);
  member.volume.fill(16 * 1024);
  const { acknowledged, why } = await writeUntilRejected(member, 1);
  assert.match(why, /database space exceeded/);
  // The member must also survive a flush that fails for lack of space.
  await sleep(1000);
  assert.deepEqual(cluster.unexpectedEnds, []);
  assert.equal(await countOf(member), acknowledged);

  await member.process.kill();
  member.process.start();
  assert(await member.process.untilReady(20_000), member.process.logTail);
  assert.equal(await countOf(member), acknowledged);

  member.volume.free();
  for (let tries = 0; (await put(member, acknowledged)) !== undefined; tries++) {
    assert(tries < 100, await put(member, acknowledged));
    await member.wire.call("Maintenance/Alarm", { action: 2, memberID: member.id, alarm: 1 });
    await sleep(100);
  }
  assert.equal(await countOf(member), acknowledged + 1);
  assert.deepEqual(cluster.unexpectedEnds, []);
});
