// The list of the shards of one name.
import assert from "node:assert/strict";
import { shardKey } from "../../../recipes/for-tools.ts";
import { watchShards } from "../../../recipes/index.ts";
import { type Client, connect, op } from "../../../sdk/index.ts";
import type { ShardList } from "../../../tools/console/shared/coordination.ts";
import { explain } from "../../../tools/diagnostics/index.ts";
import { testEachStore } from "../../support/each-store.ts";
import { callApi } from "./api-client.ts";
import { startConsole } from "./console.ts";

const name = "app/rooms";
const pathOf = (query: Record<string, string> = {}): string =>
  `/coordination/shards/${encodeURIComponent(name)}?${new URLSearchParams(query)}`;
const record = (fields: object): string =>
  JSON.stringify({ host: "vm", pid: 1, since: new Date().toISOString(), ...fields });
const putCount = (client: Client, count: string) => client.kv.put(`${name}//shards/count`, count);

testEachStore("shows each state of a shard, for IDs of any text", async ({ endpoint }) => {
  await using client = await connect(endpoint);
  await using server = await startConsole({ endpoints: endpoint });
  const list = async (query?: Record<string, string>) => (await callApi<ShardList>(server, pathOf(query))).body;
  const { id: leaseId } = await client.lease.grant({ ttl: "60s" });
  const shards = [
    { id: " a b ", status: "owned", owner: record({ member: "m" }) },
    { id: "a/b?c=%20&d#", status: "failing", owner: record({ member: "m", failures: 3 }) },
    { id: "recovered", status: "owned", owner: record({ member: "m", failures: 3, since: "2020-01-01T00:00:00Z" }) },
    { id: "房间\n7", status: "stuck", owner: record({ member: "m" }) },
    { id: "..", status: "leaving", owner: record({ member: "gone" }) },
    { id: "foreign", status: "leaving", owner: "" },
    { id: "old", status: "removed", owner: record({ member: "m" }) },
    { id: "7", status: "unowned" },
  ];
  await putCount(client, "ids");
  await client.kv.put(shardKey(name, "members", "m"), record({ member: "m", stuck: ["房间\n7"] }), { leaseId });
  for (const { id, status, owner } of shards) {
    if (status !== "removed") await client.kv.put(shardKey(name, "ids", id), "");
    if (owner !== undefined) await client.kv.put(shardKey(name, "owners", id), owner, { leaseId });
  }
  for (const { id, status } of shards) {
    const found = (await list({ find: id, show: "unhealthy" })).shards;
    assert.deepEqual(
      found.map((row) => [row.id, row.status]),
      [[id, status]],
    );
  }
  assert.equal((await list({ find: "a/b?c=%20&d#" })).shards[0]?.failures, 3);
  assert.deepEqual((await list({ find: "a b" })).shards, []);
  const { total, unhealthy, hasFixedCount, shards: rows } = await list({ show: "unhealthy" });
  assert.deepEqual([total, unhealthy, rows.length, hasFixedCount], [8, 6, 6, false]);
  for (const query of [{ find: "7", by: "key" }, { page: "-1" }, { by: "guess" }])
    assert.equal((await callApi(server, pathOf(query))).status, 400);

  const readBlocked = async () =>
    (await explain(client, "shards", name)).findings.filter(({ code }) => code === "shards.blocked");
  assert.deepEqual(await readBlocked(), []);
  await client.kv.put(shardKey(name, "members", "b"), record({ isBlocked: true, service: "chat" }), { leaseId });
  assert.deepEqual(
    (await readBlocked()).map(({ level, values }) => [level, values["who"]]),
    [["warning", "vm (pid 1) [service chat]"]],
  );
});

testEachStore("pages through 10,000 shards, and tells an ID from a key", async ({ endpoint }, t) => {
  await using client = await connect(endpoint);
  await using server = await startConsole({ endpoints: endpoint });
  const list = async (query?: Record<string, string>) => (await callApi<ShardList>(server, pathOf(query))).body;
  const { id: leaseId } = await client.lease.grant({ ttl: "10m" });
  const value = record({ member: "m", address: "10.0.0.1:8080" });
  await putCount(client, "10000");
  await client.kv.put(shardKey(name, "members", "m"), value, { leaseId });
  for (let start = 0; start < 10_000; start += 100) {
    const ids = Array.from({ length: 100 }, (_, index) => `${start + index}`).filter((id) => id !== "9876");
    await client
      .txn()
      .then(...ids.map((id) => op.put(shardKey(name, "owners", id), value, { leaseId })))
      .commit();
  }
  const startMs = performance.now();
  const last = await list({ page: "999" });
  t.diagnostic(`${Math.round(performance.now() - startMs)} ms, ${JSON.stringify(last).length} bytes`);
  assert.deepEqual([last.total, last.page, last.pages, last.shards.length], [10_000, 199, 200, 50]);
  assert.equal(last.shards[0]?.id, "9950");
  const idsOf = async (query: Record<string, string>) => (await list(query)).shards.map(({ id }) => id);
  await using map = await watchShards(client, name);
  assert.deepEqual(await idsOf({ show: "unhealthy" }), ["9876"]);
  assert.deepEqual(await idsOf({ find: "7", by: "id" }), ["7"]);
  assert.deepEqual(await idsOf({ find: "7", by: "key" }), [map.shardOf("7")]);
});

testEachStore("shows only the shards and services that the user may read", async ({ endpoint }) => {
  await using client = await connect(endpoint);
  const { id: leaseId } = await client.lease.grant({ ttl: "10m" });
  await putCount(client, "1");
  await client.kv.put(shardKey(name, "owners", "0"), record({}), { leaseId });
  await client.kv.put(`app/leader/${leaseId.toString(16)}`, "vm", { leaseId });
  await client.kv.put("services/chat/a:1", JSON.stringify({ Op: 0, Addr: "a:1", Metadata: null }), { leaseId });
  for (const user of ["root", "ann"]) {
    await client.auth.roles.add(user);
    await client.auth.users.add(user, "secret");
    await client.auth.users.grantRole(user, user);
  }
  await client.auth.roles.grantPermission("ann", "read", { prefix: "app/" });
  await client.auth.enable();
  await using root = client.clone({ credentials: { username: "root", password: "secret" } });
  await using server = await startConsole({ endpoints: endpoint });
  const logIn = async (name: string) =>
    (await callApi(server, "/login", { body: { name, password: "secret" } })).cookie;
  const cookies = { root: await logIn("root"), ann: await logIn("ann") };
  for (const path of ["/coordination/names/app%2Fleader", "/explanations/election/app%2Fleader"]) {
    for (const [user, cookie] of Object.entries(cookies)) {
      const text = JSON.stringify((await callApi(server, path, { cookie })).body);
      assert.deepEqual([text.includes("vm"), text.includes("chat")], [true, user === "root"], `${user}: ${text}`);
    }
  }
  assert.equal((await callApi(server, pathOf(), { cookie: cookies.ann })).status, 200);
  await root.auth.users.revokeRole("ann", "ann");
  assert.equal((await callApi(server, pathOf(), { cookie: cookies.ann })).status, 403);
});
