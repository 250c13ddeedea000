// A StatefulSet of real replicas shrinks, in simulated time. test/e2e/deploy/chart.nightly-test.ts does it on an API server.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { StructuredLogger } from "../../../../lib/log/logger.ts";
import { repeat } from "../../../../lib/time/timers.ts";
import { ScaleDown } from "../../../../server/core/replica/membership/scale-down.ts";
import { systemUser } from "../../../../server/core/state/auth/auth-command.ts";
import { World, type WorldMember } from "./world.ts";

/** The longest delay before a peer link dials again, and with that learns of a removal. */
const redialMs = 1000;

async function startPods(count: number, leaderOrdinal: number) {
  const world = await World.start(count, { strictReconfigCheck: true, wal: { segmentBytes: 8192 } });
  const { clock, members } = world;
  for (const [ordinal, member] of members.entries()) {
    await world.value(member.publish());
    const update = { kind: "member-update", id: member.id, peerUrls: [`https://set-${ordinal}.set:2380`] } as const;
    await world.value(world.leader!.replica.changeMembership(update, systemUser));
  }
  const leader = members[leaderOrdinal]!;
  await world.value(world.leader!.replica.leaderTransfer.moveTo(leader.id));
  await world.until(() => world.leader === leader);

  const api = { replicas: count, failsUntilMs: 0 };
  const errors: string[] = [];
  const logger: StructuredLogger = {
    log: (level, message) => level === "error" && errors.push(message),
    child: () => logger,
  };
  const runPod = (member: WorldMember) => {
    const removal = new AbortController();
    const scaleDown = new ScaleDown({
      statefulSet: "set",
      readReplicas: async () => (clock.nowMs() < api.failsUntilMs ? Promise.reject(new Error("busy")) : api.replicas),
      replica: member.replica,
      transport: member.core.transport,
      removed: removal.signal,
      clock,
      logger,
      onFailed: (error) => errors.push(String(error)),
    });
    repeat(clock, redialMs, () => {
      if (members.some((peer) => peer !== member && peer.isUp && peer.core.peerHandler.isRemoved(member.id)))
        removal.abort();
    });
    return () => scaleDown.close().then(() => member.close());
  };
  const pods = members.map(runPod);
  return {
    world,
    api,
    errors,
    /** Sends SIGTERM to these pods, and waits for their exits. */
    async stop(...ordinals: number[]): Promise<void> {
      const exits = Promise.all(ordinals.map((ordinal) => pods[ordinal]!()));
      // Longer steps than those of `world.value`, which save most of the test's time.
      for (let step = 0; step < 60 && ordinals.some((ordinal) => members[ordinal]!.isUp); step++)
        await clock.advance(500);
      await world.value(exits);
    },
    /** Restarts pod 0 alone, and checks that it has a quorum. */
    async expectSingleMember(): Promise<void> {
      await members[0]!.open();
      await world.until(() => world.leader === members[0], 5000);
      await world.close();
      assert.deepEqual(errors, []);
    },
  };
}

test("all pods are told to stop, and none does before the removed ones have learned of their removal", async () => {
  for (const leader of [0, 2]) {
    const { world, api, stop, expectSingleMember } = await startPods(3, leader);
    // The signal arrives just after one of the leader's polls, so pod 0 sees each removal at once.
    await world.clock.advance(100);
    api.replicas = 1;
    await stop(0, 1, 2);
    await expectSingleMember();
  }
});

test("a failed request for the size does not let the surplus pods take the quorum with them", async () => {
  const { world, api, stop, expectSingleMember } = await startPods(3, 0);
  api.replicas = 1;
  api.failsUntilMs = world.clock.nowMs() + 3000;
  await stop(0, 1, 2);
  await expectSingleMember();
});

test("a removal just before the time limit is not reported as a failure", async () => {
  const { world, api, stop, expectSingleMember } = await startPods(3, 0);
  await world.clock.advance(1000);
  // The leader rejects the removals until its peers have been connected for 5 seconds.
  const connectedAtMs = world.clock.nowMs() + 13_000;
  world.leader!.connectedMs = () => Math.max(0, world.clock.nowMs() - connectedAtMs);
  api.replicas = 1;
  await stop(0, 1, 2);
  await expectSingleMember();
});

test("no member is removed if only surplus ones are voters", async () => {
  const { world, api, errors, stop } = await startPods(3, 1);
  const [first, second] = world.members as [WorldMember, WorldMember];
  await stop(0);
  await world.value(second.replica.changeMembership({ kind: "member-remove", id: first.id }, systemUser));
  const { members } = second.replica.machine;
  api.replicas = 1;
  await world.clock.advance(5000);
  assert.equal(members.list().length, 2);
  await stop(1, 2);
  assert.match(errors.join(), /failed to finish the scale-down/);
});
