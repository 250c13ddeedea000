// "Unhealthy cluster member" tells clients that nothing was applied, so a call must not return it after its write.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createChannel, createClient, Status } from "nice-grpc";
import { ClusterDefinition } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { ElectionDefinition } from "../../../proto/gen/v3electionpb/v3election.ts";
import { LockDefinition } from "../../../proto/gen/v3lockpb/v3lock.ts";
import { connect } from "../../../sdk/index.ts";
import { ReplicaError } from "../../../server/core/replica/errors.ts";
import { LeaderForwarder } from "../../../server/core/replica/leader-forwarder.ts";
import { MemberHealth } from "../../../server/core/replica/member-health.ts";
import { Replica } from "../../../server/core/replica/replica.ts";
import { startLocalMember } from "../../support/local-member.ts";
import { tempDir } from "../../support/temp-dir.ts";

const timedOut = { code: Status.UNAVAILABLE, details: "etcdserver: request timed out" };
const stalled = { code: Status.UNAVAILABLE, details: "etcdserver: unhealthy cluster member: its storage has stalled" };
const rejectRead = (): Promise<void> => Promise.reject(new ReplicaError("stalled"));

test("a member that stalls during a call", async (t) => {
  await using member = await startLocalMember(tempDir(t));
  await using client = await connect({ endpoints: [member.clientUrls[0]!], requestTimeout: "60s" });
  const channel = createChannel(member.clientUrls[0]!);
  t.after(() => channel.close());

  await t.test("MemberPromote reports an unknown outcome after the promotion", async ({ mock }) => {
    mock.method(LeaderForwarder.prototype, "promoteMember", async () => undefined);
    mock.method(Replica.prototype, "readBarrier", rejectRead);
    await assert.rejects(createClient(ClusterDefinition, channel).memberPromote({ ID: 1n }), timedOut);
  });

  const calls = {
    Lock: (name: Buffer, lease: bigint) => createClient(LockDefinition, channel).lock({ name, lease }),
    Campaign: (name: Buffer, lease: bigint) => createClient(ElectionDefinition, channel).campaign({ name, lease }),
  };
  for (const [name, call] of Object.entries(calls)) {
    const { id } = await client.lease.grant({ ttl: "10m" });
    // A long queue is read in a separate request after the write.
    for (let i = 0; i < 20; i++) await client.kv.put(`${name}/${i}`, "");

    await t.test(`${name} is rejected as stalled before its key is written`, async ({ mock }) => {
      mock.getter(MemberHealth.prototype, "isStalledFollower", () => true);
      await assert.rejects(call(Buffer.from(name), id), stalled);
    });

    await t.test(`${name} reports an unknown outcome after its key was written`, async ({ mock }) => {
      const before = await client.maintenance.status();
      mock.method(Replica.prototype, "readBarrier", rejectRead);
      await assert.rejects(call(Buffer.from(name), id), timedOut);
      assert((await client.maintenance.status()).header.revision > before.header.revision);
    });
  }
});
