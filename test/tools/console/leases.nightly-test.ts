import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { Election, Mutex, openSession, Registry } from "../../../recipes/index.ts";
import { formatLeaseId } from "../../../sdk/for-recipes.ts";
import { type Client, connect } from "../../../sdk/index.ts";
import { startTestServer, type TestServer } from "../../../server/testing/index.ts";
import type { ConsoleServer } from "../../../tools/console/console-server.ts";
import { LeaseReader } from "../../../tools/console/leases/lease-reader.ts";
import type { LeasedKey, LeasePage, LeaseView } from "../../../tools/console/shared/leases.ts";
import type { ErrorResponse } from "../../../tools/console/shared/session.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";
import { waitFor } from "../../support/wait.ts";
import { callApi } from "./api-client.ts";
import { startConsole } from "./console.ts";

let server: TestServer;
let client: Client;
let shown: ConsoleServer;

before(async () => {
  server = await startTestServer();
  client = await connect(server.endpoint);
  shown = await startConsole({ endpoints: server.endpoint });
});

after(async () => {
  await shown.close(1_000);
  await client.close();
  await server.close();
});

const find = async (text: string): Promise<LeasePage> =>
  (await callApi<LeasePage>(shown, `/leases?find=${encodeURIComponent(text)}`)).body;

/** Returns the keys attached to the single lease that matches `prefix`. */
async function usesBelow(prefix: string): Promise<readonly Omit<LeasedKey, "key">[]> {
  const { leases } = await find(prefix);
  assert.equal(leases.length, 1);
  return leases[0]!.keys.map(({ use, name, owner }) => ({ use, name, owner }));
}

test("classifies attached keys as locks, elections, instances or plain keys", async () => {
  const owner = `${(await import("node:os")).hostname()}, ${process.pid}`;
  const session = await openSession(client, { ttl: "60s" });
  await new Mutex(client, "orders/42", { session }).acquire();
  assert.deepEqual(await usesBelow("orders/"), [{ use: "lock", name: "orders/42", owner }]);

  const other = await openSession(client, { ttl: "60s" });
  await new Election(client, "scheduler", { session: other }).campaign("worker-1");
  assert.deepEqual(await usesBelow("scheduler/"), [{ use: "election", name: "scheduler", owner: "worker-1" }]);

  await new Registry(client).register({ service: "web/shop", address: "10.0.0.7:8443" });
  assert.deepEqual(await usesBelow("services/web/"), [{ use: "instance", name: "web/shop", owner: "10.0.0.7:8443" }]);

  const { id } = await client.lease.grant({ ttl: "60s" });
  await client.kv.put("plain/<b>\u202e", "x", { leaseId: id });
  assert.deepEqual(await usesBelow("plain/"), [{ use: "key", name: "plain/<b>\\u{202e}", owner: undefined }]);
});

test("paginates leases and finds them by ID substring", async () => {
  const ids = await Promise.all(
    Array.from({ length: 120 }, async (_, index) => (await client.lease.grant({ ttl: `${100 + index}s` })).id),
  );
  const load = async (): Promise<LeasePage> => (await callApi<LeasePage>(shown, "/leases")).body;
  await waitFor("all leases are listed", async () => (await load()).total! >= ids.length);
  const first = await load();
  const last = (await callApi<LeasePage>(shown, "/leases?page=999")).body;
  assert.equal(first.leases.length, first.pageSize);
  assert.equal(last.page, Math.ceil(first.total! / first.pageSize) - 1);
  const id = formatLeaseId(ids[7]!);
  const { leases } = await find(id.slice(2));
  assert.deepEqual([leases[0]?.id, leases[0]?.ttlMs, leases[0]?.keyCount], [id, 107_000, 0]);
  assert.equal((await find("nothing is called like this")).found, 0);
  assert.equal((await callApi(shown, "/leases?page=-1")).status, 400);
});

test("concurrent reads of a lease share one RPC", async () => {
  const { id } = await client.lease.grant({ ttl: "60s" });
  let requests = 0;
  const counting = client.clone();
  const { timeToLive } = counting.lease;
  counting.lease.timeToLive = (...request) => {
    requests += 1;
    return timeToLive.apply(counting.lease, request);
  };
  const reader = new LeaseReader(counting, systemClock);
  const found = await Promise.all(Array.from({ length: 100 }, () => reader.read(id, 3)));
  assert(found.every((lease) => lease?.ttlMs === 60_000));
  assert.equal(requests, 1);
  await counting.close();
});

test("shows a leader's newly proclaimed value after the cache expires", async () => {
  const session = await openSession(client, { ttl: "60s" });
  const leadership = await new Election(client, "moving", { session }).campaign("here");
  const clock = new VirtualClock();
  const reader = new LeaseReader(client, clock);
  const owner = async () => (await reader.read(session.id, 3))?.keys[0]?.owner;
  assert.equal(await owner(), "here");
  await leadership.proclaim("there");
  await clock.advance(60_000);
  assert.equal(await owner(), "there");
});

test("the lease detail bypasses the cache and lists the current keys", async () => {
  const { id } = await client.lease.grant({ ttl: "60s" });
  await client.kv.put("growing/1", "x", { leaseId: id });
  assert.equal((await usesBelow("growing/")).length, 1);
  await client.kv.put("growing/2", "x", { leaseId: id });
  assert.equal((await callApi<LeaseView>(shown, `/leases/${formatLeaseId(id)}`)).body.keyCount, 2);
});

test("revoking a lease deletes its keys, and revoking it again returns 404", async () => {
  const { id } = await client.lease.grant({ ttl: "60s" });
  await client.kv.put("going/1", "x", { leaseId: id });
  const path = `/leases/${formatLeaseId(id)}`;
  const { body: lease } = await callApi<LeaseView>(shown, path);
  assert.deepEqual([lease.keyCount, lease.keys[0]?.key], [1, "going/1"]);

  await using readOnly = await startConsole({ endpoints: server.endpoint, canWrite: false });
  const rejected = await callApi<ErrorResponse>(readOnly, `${path}/revoke`, { body: {} });
  assert.equal(rejected.body.error.code, "READ_ONLY");
  assert.equal(await client.kv.get("going/1").then((found) => found?.value), "x");

  assert.equal((await callApi(shown, `${path}/revoke`, { body: {} })).status, 200);
  assert.equal(await client.kv.get("going/1"), undefined);
  assert.equal((await callApi(shown, `${path}/revoke`, { body: {} })).status, 404);
  assert.equal((await callApi(shown, path)).status, 404);
  assert.equal((await callApi(shown, "/leases/nonsense")).status, 400);
});

test("a user who cannot read a lease's keys still sees its TTL", async () => {
  await using closed = await startTestServer();
  await using root = await connect(closed.endpoint);
  const { id } = await root.lease.grant({ ttl: "60s" });
  await root.kv.put("secret/1", "x", { leaseId: id });
  const { id: openId } = await root.lease.grant({ ttl: "60s" });
  await root.kv.put("open/1", "x", { leaseId: openId });
  for (const name of ["root", "ada"]) await root.auth.users.add(name, "secret");
  await root.auth.roles.add("reader");
  await root.auth.roles.grantPermission("reader", "read", { prefix: "open/" });
  await root.auth.users.grantRole("root", "root");
  await root.auth.users.grantRole("ada", "reader");
  await root.auth.enable();
  await using guarded = await startConsole({ endpoints: closed.endpoint });
  const { cookie } = await callApi(guarded, "/login", { body: { name: "ada", password: "secret" } });
  const { body } = await callApi<LeaseView>(guarded, `/leases/${formatLeaseId(id)}`, { cookie });
  assert.deepEqual([body.ttlMs, body.keyCount, body.keys], [60_000, undefined, []]);
  assert.equal((await callApi(guarded, "/leases", { cookie })).status, 403);
  // The user can still find a lease through a readable key.
  const { body: found } = await callApi<LeasePage>(guarded, "/leases?find=open/", { cookie });
  assert.deepEqual([found.total, found.found, found.leases[0]?.keys[0]?.name], [undefined, 1, "open/1"]);
});
