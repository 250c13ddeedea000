// The Cluster and Maintenance services.
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { QuorateError } from "../../../sdk/index.ts";
import { sleep } from "../../support/wait.ts";
import { eachTarget } from "../harness.ts";

eachTarget((world) => {
  test("status and members", async () => {
    const client = await world.connect();
    await client.kv.put("a", "1");
    const status = await client.maintenance.status();
    assert.match(status.version, /^3\.\d+\.\d+/);
    assert.equal(status.leaderId, status.header.memberId);
    assert(status.dbSizeBytes >= 0 && status.raftTerm > 0n && status.raftAppliedIndex > 0n && !status.isLearner);
    const { members, header } = await client.cluster.list();
    assert.deepEqual(
      members.map((member) => [member.id, member.name, member.clientUrls, member.isLearner]),
      [[header.memberId, "default", [world.server.endpoint], false]],
    );
    assert.deepEqual((await client.cluster.list({ serializable: true })).members, members);
    assert.equal(client.clusterId, header.clusterId);
  });

  test("hashes, alarms, defragmentation", async () => {
    const client = await world.connect();
    const before = await client.maintenance.hashKv();
    const { revision } = await client.kv.put("a", "2");
    assert.notEqual((await client.maintenance.hashKv()).hash, before.hash);
    assert.equal((await client.maintenance.hashKv({ revision: revision - 1n })).hash, before.hash);
    const memberId = (await client.cluster.list()).members[0]!.id;
    assert.deepEqual((await client.maintenance.alarms()).alarms, []);
    await client.maintenance.raiseAlarm({ memberId, alarm: "NOSPACE" });
    assert.deepEqual((await client.maintenance.alarms()).alarms, [{ memberId, alarm: "NOSPACE" }]);
    await assert.rejects(
      client.kv.put("a", "3"),
      (error) => error instanceof QuorateError && error.code === "NO_SPACE",
    );
    await client.maintenance.disarmAlarm({ memberId, alarm: "NOSPACE" });
    await client.kv.put("a", "3");
    await client.maintenance.defragment();
  });

  test("a snapshot arrives complete, with backpressure", async () => {
    const client = await world.connect();
    const value = "x".repeat(100_000);
    for (let index = 0; index < 60; index++) await client.kv.put(`big/${index}`, value);
    const chunks: Uint8Array[] = [];
    for await (const { blob, remainingBytes } of client.maintenance.snapshot()) {
      chunks.push(blob);
      if (chunks.length % 50 === 0) await sleep(5);
      assert(remainingBytes >= 0);
    }
    const all = Buffer.concat(chunks);
    assert(all.length > 60 * value.length);
    const digest = createHash("sha256").update(all.subarray(0, -32)).digest();
    assert.deepEqual(all.subarray(-32), digest);
  });
});
