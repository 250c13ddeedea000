// Tests the Maintenance service: alarms, downgrade and hashes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createChannel, createClient } from "nice-grpc";
import {
  AlarmRequest_AlarmAction,
  AlarmType,
  DowngradeRequest_DowngradeAction,
  MaintenanceDefinition,
} from "../../../proto/gen/etcdserverpb/rpc.ts";
import { BboltReader } from "../../../server/backup/bbolt/file-reader.ts";
import { startLocalMember } from "../../support/local-member.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { openWire } from "../../support/wire.ts";
import { plainCrc32c } from "../core/state/etcd-bucket.ts";

function openMaintenance(url: string) {
  const channel = createChannel(url, undefined, { "grpc.use_local_subchannel_pool": 1 });
  return { client: createClient(MaintenanceDefinition, channel), close: () => channel.close() };
}

test("an alarm fails /health until it is disarmed, unless it is excluded", async (t) => {
  await using member = await startLocalMember(tempDir(t));
  const url = member.clientUrls[0] as string;
  const { client, close } = openMaintenance(url);
  t.after(close);
  const health = async (query = ""): Promise<readonly [number, unknown]> => {
    const answer = await fetch(`${url}/health${query}`);
    return [answer.status, await answer.json()];
  };
  const well = [200, { health: "true", reason: "" }];
  assert.deepEqual(await health(), well);
  const memberID = 42n;
  await client.alarm({ action: AlarmRequest_AlarmAction.ACTIVATE, alarm: AlarmType.NOSPACE, memberID });
  assert.deepEqual(await health(), [503, { health: "false", reason: "ALARM NOSPACE" }]);
  assert.deepEqual(await health("?exclude=NOSPACE"), well);
  assert.equal((await health("?exclude=CORRUPT"))[0], 503);
  await client.alarm({ action: AlarmRequest_AlarmAction.ACTIVATE, alarm: AlarmType.CORRUPT, memberID });
  assert.deepEqual(await health("?exclude=NOSPACE"), [503, { health: "false", reason: "ALARM CORRUPT" }]);
  assert.deepEqual(await health("?exclude=NOSPACE&exclude=CORRUPT"), well);
  assert.equal((await fetch(`${url}/readyz`)).status, 503);
  await client.alarm({ action: AlarmRequest_AlarmAction.DEACTIVATE, alarm: AlarmType.NOSPACE, memberID });
  await client.alarm({ action: AlarmRequest_AlarmAction.DEACTIVATE, alarm: AlarmType.CORRUPT, memberID });
  assert.deepEqual(await health(), well);
});

test("a CORRUPT alarm fails /readyz unless it names another member", async (t) => {
  await using member = await startLocalMember(tempDir(t));
  const url = member.clientUrls[0] as string;
  const { client, close } = openMaintenance(url);
  t.after(close);
  const statusWithAlarmOf = async (memberID: bigint): Promise<number> => {
    await client.alarm({ action: AlarmRequest_AlarmAction.ACTIVATE, alarm: AlarmType.CORRUPT, memberID });
    const { status } = await fetch(`${url}/readyz`);
    await client.alarm({ action: AlarmRequest_AlarmAction.DEACTIVATE, alarm: AlarmType.CORRUPT, memberID });
    return status;
  };
  const body = JSON.stringify({ peerURLs: ["http://127.0.0.1:1"], isLearner: true });
  const added = await fetch(`${url}/v3/cluster/member/add`, { method: "POST", body });
  const other = (await added.json()) as { member: { ID: string } };
  assert.equal(await statusWithAlarmOf(BigInt(other.member.ID)), 200);
  assert.equal(await statusWithAlarmOf(member.memberId), 503);
  assert.equal(await statusWithAlarmOf(0n), 503);
});

test("a downgrade is reported, also after a restart, until it is cancelled", async (t) => {
  const { VALIDATE, ENABLE, CANCEL } = DowngradeRequest_DowngradeAction;
  const dataDir = tempDir(t);
  const first = await startLocalMember(dataDir);
  t.after(() => first.close());
  const { client, close } = openMaintenance(first.clientUrls[0] as string);
  t.after(close);
  const own = (await client.status({})).version;
  const [major, minor] = own.split(".").map(Number) as [number, number];
  const target = `${major}.${minor - 1}.0`;
  for (const version of [own, `${major}.${minor - 2}.0`, `${major}.${minor + 1}.0`]) {
    await assert.rejects(client.downgrade({ action: ENABLE, version }), /invalid downgrade target version/);
  }
  await assert.rejects(
    client.downgrade({ action: VALIDATE, version: "older" }),
    /wrong downgrade target version format/,
  );
  assert.equal((await client.downgrade({ action: VALIDATE, version: target })).version, own);
  assert.equal((await client.status({})).downgradeInfo?.enabled, false, "asking changes nothing");
  assert.equal((await client.downgrade({ action: ENABLE, version: target })).version, own);
  await assert.rejects(client.downgrade({ action: ENABLE, version: target }), /has a downgrade job in progress/);
  close();
  await first.close();

  await using again = await startLocalMember(dataDir);
  const url = again.clientUrls[0] as string;
  const later = openMaintenance(url);
  t.after(later.close);
  const shown = async (): Promise<unknown> =>
    ((await (await fetch(`${url}/version`)).json()) as { etcdcluster: string }).etcdcluster;
  assert.deepEqual((await later.client.status({})).downgradeInfo, { enabled: true, targetVersion: target });
  assert.equal(await shown(), target);
  assert.equal((await later.client.downgrade({ action: CANCEL })).version, target);
  assert.equal(await shown(), own);
});

test("Hash covers the snapshot's contents except its origin and the Raft position", async (t) => {
  await using member = await startLocalMember(tempDir(t));
  const url = member.clientUrls[0] as string;
  const { client, close } = openMaintenance(url);
  const wire = openWire(url);
  t.after(() => {
    close();
    wire.close();
  });
  const empty = (await client.hash({})).hash;
  const { ID } = await wire.lease.leaseGrant({ TTL: 1000n });
  for (const name of ["a", "b", "a"]) {
    await wire.kv.put({ key: Buffer.from(name), value: Buffer.alloc(5000, name), lease: ID });
  }
  await wire.kv.deleteRange({ key: Buffer.from("b") });
  await wire.kv.compact({ revision: 3n, physical: true });
  const { hash, header } = await client.hash({});
  assert.equal(header?.revision, 5n);
  assert.notEqual(hash, empty);
  const pieces: Uint8Array[] = [];
  for await (const { blob } of client.snapshot({})) pieces.push(blob);
  const bytes = Buffer.concat(pieces);
  const file = new BboltReader({
    sizeBytes: () => bytes.length,
    read: (offset, length) => bytes.subarray(offset, offset + length),
  });
  const summed: Buffer[] = [];
  for (const bucket of file.bucketNames.filter((name) => !name.startsWith("quorate"))) {
    summed.push(Buffer.from(bucket));
    for (const { key, value } of file.rows(bucket)) {
      const isPosition = bucket === "meta" && ["consistent_index", "term"].includes(String(key));
      if (!isPosition) summed.push(Buffer.from(key), Buffer.from(value));
    }
  }
  assert.equal(hash, plainCrc32c(Buffer.concat(summed)));
});
