// The conditions under which the leader grants a repair. The simulator's repair scenario covers corrupt majorities.
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../../../lib/log/logger.ts";
import { joinerSetting, putSetting, repairsSetting } from "../../../../server/core/replica/membership/records.ts";
import { RepairHandler } from "../../../../server/core/replica/membership/repair-handler.ts";
import { World, type WorldMember } from "./world.ts";

async function start(size: number) {
  const world = await World.start(size);
  const { replica, core } = world.leader as WorldMember;
  for (const member of world.members) await world.value(member.publish());
  core.transport.buildOf = () => "same";
  let lastId = 0n;
  const handler = new RepairHandler({
    replica,
    transport: core.transport,
    unreachableMs: () => 0,
    maxLearners: 1,
    storeBytes: () => 0,
    randomId: () => ++lastId,
    clock: world.clock,
    signal: new AbortController().signal,
    logger: silentLogger,
  });
  /** Returns the response after an examination has had time to end. */
  const ask = async ({ id }: WorldMember): Promise<string> => {
    const { peerUrls } = replica.machine.members.get(id)!;
    const fields = { clusterId: 1n, maxFeatureVersion: 4, token: undefined, credential: undefined };
    const request = { kind: "repair", memberId: id, peerUrls, freeBytes: 2 ** 30, ...fields } as const;
    await world.value(handler.handle(request));
    await world.clock.advance(2500);
    const response = await world.value(handler.handle(request));
    return "reason" in response ? `${response.kind}: ${response.reason}` : response.kind;
  };
  const set = (name: string, value: string | undefined) => world.value(putSetting(replica, { name, value }));
  return { world, replica, ask, set };
}

test("a repair is granted to one stopped member at a time, and to three within an hour", async () => {
  const { world, replica, ask, set } = await start(5);
  const [first, second] = world.followers as [WorldMember, WorldMember];
  assert.match(await ask(first), /^wait: the leader is still connected/);
  for (const member of [first, second]) await world.value(member.close());
  assert.equal(await ask(first), "granted");
  assert.match(await ask(second), /^wait: another member is being repaired/);
  const setRepairs = (...agesMs: number[]) => {
    const repairs = agesMs.map((ageMs, index) => ({ memberId: `a${index}`, name: "", atMs: replica.wallMs() - ageMs }));
    return set(repairsSetting, JSON.stringify(repairs));
  };
  await setRepairs(3_000_000, 2_000_000, 1_000_000);
  assert.match(await ask(second), /^wait: the cluster has had 3 repairs/);
  await setRepairs(3_700_000, 2_000_000, 1_000_000);
  await set(joinerSetting(99n), "");
  assert.match(await ask(second), /^wait: another member is being repaired or is joining/);
  await set(joinerSetting(99n), undefined);
  assert.equal(await ask(second), "granted");
  await world.close();
});

test("one of two voters is not repaired", async () => {
  const { world, ask } = await start(2);
  assert.match(await ask(world.followers[0] as WorldMember), /^rejected: the cluster has fewer than 3 voting/);
  await world.close();
});
