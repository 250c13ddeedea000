// Store identity checks: members of another cluster, or with data older than the client has seen.
// A restore is recognized by its lineage ID. A list of ancestor cluster IDs would miss two restores of one snapshot.

import assert from "node:assert/strict";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { rmSync } from "node:fs";
import { test } from "node:test";
import {
  LeaseGrantResponse,
  LeaseKeepAliveResponse,
  PutResponse,
  RangeResponse,
  TxnResponse,
} from "../../../proto/gen/etcdserverpb/rpc.ts";
import type { ConnectionDiagnostics } from "../../../sdk/for-recipes.ts";
import { type Client, connect, StoreMismatchError } from "../../../sdk/index.ts";
import { waitFor } from "../../support/wait.ts";
import { eachTarget, rejection, type World } from "../harness.ts";
import { ScriptedServer } from "../scripted-server.ts";

async function wipe({ server }: World): Promise<void> {
  await server.stop();
  rmSync(server.dataDir, { recursive: true });
  await server.start();
}

eachTarget((world) => {
  test("a client stays lost after its store is replaced, and its calls, watches and leases fail", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    for (let index = 0; index < 10; index++) await client.kv.put(`${prefix}k`, String(index));
    const lease = await client.lease.open({ ttl: "60s" });
    await using collection = client.watchCollection({ prefix });
    await collection.ready;
    const seen: string[] = [];
    client.on("state", (status) => seen.push(status));
    let refusals = 0;
    const onConnection = (message: unknown): void => {
      if ((message as ConnectionDiagnostics).event === "rejected") refusals += 1;
    };
    subscribe("quorate:connection", onConnection);
    await wipe(world);
    // The client keeps checking the member, in case the original store returns.
    await waitFor("the member was rejected three times", () => refusals >= 3);
    unsubscribe("quorate:connection", onConnection);
    assert.deepEqual(seen, ["suspended", "rejected"]);
    assert(client.storeMismatch instanceof StoreMismatchError);
    assert.equal(lease.lost?.reason, "storeMismatch");
    assert(collection.failure instanceof StoreMismatchError);
    assert((await rejection(client.kv.put("a", "1"))) instanceof StoreMismatchError);
    assert((await rejection(client.lease.open({ ttl: "60s" }))) instanceof StoreMismatchError);
  });

  test("with storeReplacedPolicy follow, leases are lost, collections resync and calls succeed", async () => {
    const client = await world.connect({ storeReplacedPolicy: "follow" });
    const prefix = world.prefix();
    for (const name of ["a", "b", "c", "d", "e"]) await client.kv.put(prefix + name, "old");
    const lease = await client.lease.open({ ttl: "60s" });
    await using collection = client.watchCollection({ prefix });
    await collection.ready;
    await using strict = client.watch({ prefix }, { resync: "error" });
    await using watch = client.watch({ prefix });
    await using deletes = client.watch({ prefix }, { only: "delete" });
    await Promise.all([strict.ready, watch.ready, deletes.ready]);
    const reasons: StoreMismatchError[] = [];
    client.on("storeReplaced", (reason) => {
      reasons.push(reason);
      assert(lease.signal.aborted, "the lease is lost before anything can go on");
    });
    await wipe(world);
    await waitFor("the client has switched to the new store", () => reasons.length === 1);
    assert.equal(lease.lost?.reason, "storeMismatch");
    assert((await rejection(strict.next())) instanceof StoreMismatchError);
    const { value: batch } = await watch.next();
    assert.deepEqual([batch?.kind, batch?.isFullState, batch?.events], ["resync", true, []]);
    const { value: gone } = await deletes.next();
    assert.deepEqual(
      gone?.events.map((event) => event.key).sort(),
      ["a", "b", "c", "d", "e"].map((name) => prefix + name),
    );
    await waitFor("the collection shows the new store", () => collection.size === 0 && collection.staleForMs() === 0);
    const again = await client.lease.open({ ttl: "60s" });
    await client.kv.put(`${prefix}new`, "1", { leaseId: again.id });
    await waitFor("the collection is updated", () => collection.get(`${prefix}new`)?.value === "1");
    const event = (await watch.next()).value?.events[0];
    assert.equal(event?.key, `${prefix}new`);
    assert.deepEqual([client.state, again.state, reasons.length], ["connected", "held", 1]);
  });

  test("reads and watches reject a member whose data was wiped", async () => {
    const client = await world.connect();
    const key = `${world.prefix()}k`;
    for (let index = 0; index < 10; index++) await client.kv.put(key, String(index));
    await using watch = client.watch(key);
    await watch.ready;
    await wipe(world);
    const watchError = await rejection(watch.next());
    const readError = await rejection(client.kv.get(key));
    for (const error of [watchError, readError]) {
      assert(error instanceof StoreMismatchError, String(error));
      assert(["REVISION_REGRESSED", "CLUSTER_MISMATCH"].includes(error.code), error.code);
    }
    // A new client accepts the new store.
    const fresh = await world.connect();
    assert.equal(await fresh.kv.get(key), undefined);
  });
});

function answering(server: ScriptedServer): void {
  server.on("/etcdserverpb.KV/Range", (call) =>
    call.answer(RangeResponse.encode(RangeResponse.fromPartial({ header: server.header })).finish()),
  );
  server.on("/etcdserverpb.KV/Put", (call) =>
    call.answer(PutResponse.encode(PutResponse.fromPartial({ header: server.header })).finish()),
  );
  server.on("/etcdserverpb.KV/Txn", (call) =>
    call.answer(TxnResponse.encode(TxnResponse.fromPartial({ header: server.header, succeeded: true })).finish()),
  );
  server.on("/etcdserverpb.Lease/LeaseGrant", (call) =>
    call.answer(
      LeaseGrantResponse.encode(LeaseGrantResponse.fromPartial({ header: server.header, ID: 5n, TTL: 60n })).finish(),
    ),
  );
}

async function withServers(
  body: (
    first: ScriptedServer,
    second: ScriptedServer,
    connectTo: (...servers: ScriptedServer[]) => Promise<Client>,
  ) => Promise<void>,
): Promise<void> {
  await using first = await ScriptedServer.start();
  await using second = await ScriptedServer.start();
  for (const server of [first, second]) answering(server);
  const clients: Client[] = [];
  try {
    await body(first, second, async (...servers) => {
      // The other servers are added later, so that none of them can win the race for the first connection.
      const client = await connect({
        endpoints: servers[0]!.endpoint,
        loadBalancingPolicy: "pickFirst",
        connectTimeout: "10s",
      });
      clients.push(client);
      client.setEndpoints(servers.map((server) => server.endpoint));
      return client;
    });
  } finally {
    for (const client of clients) await client.close({ revokeLeases: false });
  }
}

test("a member of another cluster is never used, even if no other member is left", () =>
  withServers(async (ours, foreign, connectTo) => {
    foreign.clusterId = 8n;
    const client = await connectTo(ours, foreign);
    ours.on("/etcdserverpb.KV/Range", (call) => call.end(14, "etcdserver: no leader"));
    await rejection(client.kv.get("a"));
    assert.equal(foreign.calls.filter((path) => path.includes("KV")).length, 0);
    answering(ours);
    assert.equal(await client.kv.get("a"), undefined);
    // The remaining endpoint now also belongs to the other cluster, so the read fails.
    ours.clusterId = 8n;
    const error = await rejection(client.kv.get("a"));
    assert(error instanceof StoreMismatchError);
    assert.deepEqual([error.code, error.outcome, error.retryable], ["CLUSTER_MISMATCH", "notApplied", false]);
    await waitFor("the client is lost", () => client.state === "rejected");
    assert((await rejection(client.kv.put("a", "1"))) instanceof StoreMismatchError);
  }));

test("after a revision regression a read is retried on another member and a write fails", () =>
  withServers(async (stale, current, connectTo) => {
    current.revision = 500n;
    stale.revision = 500n;
    const client = await connectTo(stale, current);
    assert.equal(await client.kv.get("a"), undefined);
    stale.revision = 400n;
    assert.equal(await client.kv.get("a"), undefined);
    assert.equal(current.calls.filter((path) => path.endsWith("Range")).length, 1);
    assert.equal(client.revision, 500n);
    current.revision = 300n;
    const error = await rejection(client.kv.put("a", "1"));
    assert(error instanceof StoreMismatchError);
    assert.deepEqual([error.code, error.outcome], ["REVISION_REGRESSED", "applied"]);
  }));

test("a lagging member is not mistaken for a wiped one", () =>
  withServers(async (lagging, current, connectTo) => {
    lagging.revision = 500n;
    current.revision = 500n;
    const client = await connectTo(lagging, current);
    await client.kv.get("a");
    const behind = { ...lagging.header, revision: 400n };
    let answerSlow = (): void => undefined;
    lagging.on("/etcdserverpb.KV/Put", (call) => {
      answerSlow = () => call.answer(PutResponse.encode(PutResponse.fromPartial({ header: behind })).finish());
    });
    lagging.on("/etcdserverpb.KV/Range", (call) =>
      call.answer(RangeResponse.encode(RangeResponse.fromPartial({ header: behind })).finish()),
    );
    const write = client.kv.put("a", "1");
    await waitFor("the write is in flight", () => lagging.calls.some((path) => path.endsWith("Put")));
    const { items } = await client.kv.list({ prefix: "a" });
    assert.deepEqual(items, []);
    assert.equal(current.calls.filter((path) => path.endsWith("Range")).length, 1, "the read was asked elsewhere");
    answerSlow();
    await write;
    assert.equal(client.revision, 500n);
    assert(client.inspect().endpoints.every((endpoint) => endpoint.lastFailure?.includes("data is older") !== true));
  }));

test("a stale serializable read is repeated as linearizable", () =>
  withServers(async (server, _, connectTo) => {
    const client = await connectTo(server);
    await client.kv.put("a", "1");
    const requests: boolean[] = [];
    server.on("/etcdserverpb.KV/Range", (call, message) => {
      const isSerializable = Buffer.from(message).includes(Buffer.from([0x38, 1]));
      requests.push(isSerializable);
      const header = { ...server.header, revision: isSerializable ? 50n : 100n };
      call.answer(RangeResponse.encode(RangeResponse.fromPartial({ header })).finish());
    });
    await client.kv.get("a", { serializable: true });
    assert.deepEqual(requests, [true, false]);
  }));

test("a lease is lost permanently if another cluster responds to its keepalive", () =>
  withServers(async (server, _, connectTo) => {
    const client = await connectTo(server);
    server.on("/etcdserverpb.Lease/LeaseKeepAlive", (call) => {
      const header = { ...server.header, clusterId: 9n };
      call.send(LeaseKeepAliveResponse.encode({ header, ID: 5n, TTL: 60n }).finish());
    });
    server.on("/etcdserverpb.Lease/LeaseGrant", (call) =>
      call.answer(
        LeaseGrantResponse.encode(LeaseGrantResponse.fromPartial({ header: server.header, ID: 5n, TTL: 12n })).finish(),
      ),
    );
    const lease = await client.lease.open({ ttl: "12s" });
    await waitFor("it is lost", () => lease.state === "lost");
    assert.equal(lease.lost?.reason, "storeMismatch");
    assert(lease.lost?.cause instanceof StoreMismatchError);
    assert(lease.signal.aborted);
  }));
