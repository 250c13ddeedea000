// Starts and closes test servers concurrently, sequentially and in every state, and checks for leaks.
import assert from "node:assert/strict";
import { test } from "node:test";
import { queryObjects } from "node:v8";
import { connect } from "../../../sdk/index.ts";
import { Replica } from "../../../server/core/replica/replica.ts";
import { StorageError } from "../../../server/core/storage/backend.ts";
import { MemoryStore } from "../../../server/core/storage/memory-store.ts";
import { startTestServer, type TestServer } from "../../../server/testing/index.ts";
import { MemoryDisk } from "../../../server/testing/memory-disk.ts";
import { GrpcServer } from "../../../server/transport/grpc-server.ts";
import { rejection } from "../../sdk/harness.ts";
import { waitFor } from "../../support/wait.ts";

/** Returns the process's active handles and event listeners. */
const traces = () => ({
  resources: process.getActiveResourcesInfo().filter((name) => /TCP|Worker|Pipe|Timeout|Message/.test(name)).length,
  listeners: process.eventNames().map((name) => `${String(name)} ${process.listenerCount(name)}`),
});

/** A timer that never fires, like a fake timer that is not advanced. */
const never = (): object => {
  const timer = { ref: () => timer, unref: () => timer };
  return timer;
};

async function use(server: TestServer, value: string): Promise<void> {
  await using client = await connect(server.endpoint);
  const watch = client.watch("key");
  await watch.ready;
  await client.kv.put("key", value);
  await watch.next();
  assert.equal((await client.kv.get("key"))?.value, value);
  assert.equal((await client.kv.list({ prefix: "" })).count, 1);
}

test("sequential servers leak no handles or memory", async () => {
  const before = traces();
  // Use a separate function, because a loop variable would keep the last server reachable.
  const live = async (round: number): Promise<void> => {
    await using server = await startTestServer();
    await use(server, `${round}`);
    if (round % 5 === 0) await server.crash();
  };
  for (let round = 0; round < 20; round++) await live(round);
  await waitFor("all handles are closed", () => traces().resources <= before.resources);
  assert.deepEqual(traces().listeners, before.listeners);
  const left = () => [Replica, MemoryDisk, GrpcServer].map((part) => queryObjects(part, { format: "count" }));
  await waitFor("the memory is free", () => left().every((count) => count === 0));
});

test("concurrent servers are isolated", async () => {
  const servers = await Promise.all(Array.from({ length: 10 }, () => startTestServer()));
  try {
    assert.equal(new Set(servers.map(({ endpoint }) => endpoint)).size, servers.length);
    await Promise.all(servers.map((server, index) => use(server, `${index}`)));
    const clusters = servers.map(async ({ endpoint }) => {
      await using client = await connect(endpoint);
      return (await client.cluster.list()).header.clusterId;
    });
    assert.equal(new Set(await Promise.all(clusters)).size, servers.length);
  } finally {
    await Promise.all(servers.map((server) => server.close()));
  }
});

test("close works in every state, and later calls report that the server is closed", async () => {
  const states: ((server: TestServer) => unknown)[] = [
    () => undefined,
    (server) => server.pause(),
    (server) => server.partition(),
    (server) => server.partition({ as: "silence" }),
  ];
  for (const bring of states) {
    const server = await startTestServer();
    await using client = await connect(server.endpoint);
    const watch = client.watch("key");
    const reading = rejection(watch.next());
    bring(server);
    await Promise.all([server.close(), server.close()]);
    await server.close();
    await watch.close();
    await reading.catch(() => undefined);
    const text = /this test server is closed; start another one/;
    for (const call of [() => server.pause(), () => server.resume(), () => server.partition(), () => server.heal()])
      assert.throws(call, text);
    const calls = [server.advance(1), server.expire(1n), server.compact(), server.restart(), server.crash()];
    for (const call of calls) assert.match((await rejection(call)).message, text);
  }
});

test("closing a server during a restart leaks nothing", async () => {
  const before = traces();
  for (const begin of ["restart", "crash"] as const) {
    const server = await startTestServer();
    const again = rejection(server[begin]());
    await server.close();
    assert.match((await again).message, /this test server is closed/);
  }
  await waitFor("all handles are closed", () => traces().resources <= before.resources);
});

test("a fatal error resets connections and is reported to the test", async (t) => {
  const server = await startTestServer();
  await using client = await connect(server.endpoint);
  await client.kv.put("key", "value");
  const { mock } = t.mock.method(MemoryStore.prototype, "write", async () => {
    throw new StorageError("io", "planned");
  });
  const text = /the test server failed: planned/;
  // Advance far enough to trigger a flush.
  assert.match((await rejection(server.advance("10s"))).message, text);
  mock.restore();
  await assert.rejects(client.kv.get("key", { timeout: 200 }), { code: /^(UNAVAILABLE|TIMEOUT)$/ });
  assert.match((await rejection(server.compact())).message, text);
  assert.match((await rejection(server.close())).message, text);
});

test("a server keeps running under fake timers", async () => {
  await using server = await startTestServer();
  await using client = await connect(server.endpoint);
  const fakes = { setTimeout: never, setImmediate: never, setInterval: never, queueMicrotask: never };
  const original = Object.fromEntries(Object.keys(fakes).map((name) => [name, Reflect.get(globalThis, name)]));
  const { now } = performance;
  Object.assign(globalThis, fakes);
  performance.now = () => 0;
  try {
    const { id } = await client.lease.grant({ ttl: "10s" });
    await client.kv.put("key", "value", { leaseId: id });
    await server.advance("10s");
    assert.equal(await client.kv.get("key"), undefined);
    await server.restart();
  } finally {
    Object.assign(globalThis, original);
    performance.now = now;
  }
});

test("an invalid duration is rejected", async () => {
  await using server = await startTestServer();
  assert.match(
    (await rejection(server.advance("soon" as "1s"))).message,
    /duration: expected milliseconds or a duration/,
  );
});
