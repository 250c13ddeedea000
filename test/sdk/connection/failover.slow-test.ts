// Connecting, load balancing and failover, including half-open and refused connections.

import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer as createHttpServer } from "node:http";
import { type AddressInfo, connect as connectTcp, createServer as createTcpServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { TimeLimit } from "../../../lib/time/time-limit.ts";
import { PutResponse, RangeResponse, WatchRequest, WatchResponse } from "../../../proto/gen/etcdserverpb/rpc.ts";
import {
  AbortError,
  type Client,
  type ClientOptions,
  ClosedError,
  connect,
  QuorateError,
  TimeoutError,
} from "../../../sdk/index.ts";
import { Faults } from "../../support/faults.ts";
import { freePorts } from "../../support/free-ports.ts";
import { type SimulatedClient, type Simulation, simulate } from "../../support/simulation.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { eachTarget, rejection, type World } from "../harness.ts";
import { ScriptedServer } from "../scripted-server.ts";
import { testCertificate, testKey } from "./tls-fixture.ts";

/** Short enough for the tests, and long enough for a server on a busy machine. */
const attentive = { liveness: { probeAfter: "2500ms", deadAfter: "5s" } } as const;

/** Connects through the first proxy. The second refuses connections meanwhile, so that it cannot win the race. */
async function connectToFirst(
  world: World,
  first: TcpProxy,
  second: TcpProxy,
  options: Partial<ClientOptions> = {},
): Promise<Client> {
  await second.refuse();
  const endpoints = [first.endpoint, second.endpoint];
  const client = await world.connect({ endpoints, loadBalancingPolicy: "pickFirst", ...options });
  await second.accept();
  return client;
}

/** Starts a client that uses its `proxy`, and has a second endpoint. */
async function startWithFallback(world: Simulation): Promise<SimulatedClient> {
  const started = await world.start({ loadBalancingPolicy: "pickFirst" });
  started.client.setEndpoints([started.proxy.endpoint, world.route().endpoint]);
  return started;
}

eachTarget(
  (world) => {
    test("a half-open connection is detected, and calls and watches fail over", async (t) => {
      await using first = await TcpProxy.start(world.server.endpoint);
      await using second = await TcpProxy.start(world.server.endpoint);
      const direct = await world.connect();
      const client = await connectToFirst(world, first, second, attentive);
      const key = `${world.prefix()}k`;
      await using watch = client.watch(key);
      await watch.ready;
      assert.equal(client.inspect().watchEndpoint, first.endpoint);
      const startMs = performance.now();
      first.blackhole();
      // An idle watch can detect the failure only through the liveness check.
      await direct.kv.put(key, "1");
      const { value: batch } = await watch.next();
      const event = batch?.events[0];
      assert(event?.type === "put" && event.kv.value === "1");
      t.diagnostic(`an idle watch resumed after ${Math.round(performance.now() - startMs)} ms`);
      assert.equal(client.inspect().watchEndpoint, second.endpoint);
      assert.equal((await client.kv.get(key))?.value, "1");
    });

    test("an endpoint that has failed is not preferred by later calls", async () => {
      await using first = await TcpProxy.start(world.server.endpoint);
      await using second = await TcpProxy.start(world.server.endpoint);
      const client = await connectToFirst(world, first, second);
      await first.refuse();
      await client.kv.get("a");
      const { accepted } = first;
      await first.accept();
      for (let index = 0; index < 20; index++) await client.kv.get("a");
      assert.equal(first.accepted, accepted);
      assert.equal(second.connections, 1);
      const [one] = client.inspect().endpoints;
      assert(one !== undefined && one.failures > 0 && !one.isConnected);
      await second.refuse();
      assert.equal(await client.kv.get("nothing"), undefined);
      assert(first.accepted > accepted, "and it is tried again when there is no other");
    });

    test("status events report the connection state", async () => {
      await using proxy = await TcpProxy.start(world.server.endpoint);
      const client = await world.connect({ endpoints: proxy.endpoint, lazy: true });
      assert.equal(client.state, "connecting");
      const seen: string[] = [];
      client.on("state", (status) => seen.push(status));
      await client.kv.get("a");
      await proxy.refuse();
      const error = await rejection(client.kv.get("a", { timeout: "5s" }));
      assert(error instanceof QuorateError && error.code === "TIMEOUT");
      assert.deepEqual([error.outcome, error.retryable], ["notApplied", true]);
      assert.match(error.message, /ECONNREFUSED/);
      await proxy.accept();
      await waitFor("it is connected again", () => client.state === "connected");
      await client.close();
      assert.deepEqual(seen, ["connected", "suspended", "connected", "closed"]);
    });

    test("roundRobin uses every endpoint and skips those that fail", async () => {
      await using first = await TcpProxy.start(world.server.endpoint);
      await using second = await TcpProxy.start(world.server.endpoint);
      using faults = new Faults();
      const client = await world.connect({
        endpoints: [first.endpoint, second.endpoint],
        loadBalancingPolicy: "roundRobin",
        dial: faults.dial,
      });
      await waitFor("both are connected", async () => {
        await client.kv.get("a");
        return first.connections === 1 && second.connections === 1;
      });
      await second.refuse();
      for (let index = 0; index < 10; index++) await client.kv.get("a");
      // The last one that is left is used, however often it has failed.
      for (let round = 0; round < 5; round++) {
        faults.holdResponse("KV/Range").drop();
        await client.kv.get("a");
      }
      await waitFor("it is connected", () => client.inspect().endpoints.some((endpoint) => endpoint.isConnected));
      assert.equal(client.inspect().endpoints.filter((endpoint) => endpoint.isConnected).length, 1);
    });

    test("the list of endpoints can be replaced, and read from the cluster", async () => {
      await using proxy = await TcpProxy.start(world.server.endpoint);
      const client = await world.connect({ endpoints: proxy.endpoint });
      const key = `${world.prefix()}k`;
      await using watch = client.watch(key);
      await watch.ready;
      proxy.delay(200);
      const underWay = client.kv.put(key, "1");
      client.setEndpoints([world.server.endpoint]);
      // The call in flight completes on the old connection, and the watch moves.
      await underWay;
      assert.equal((await watch.next()).value?.events.length, 1);
      assert.deepEqual(await client.refreshEndpoints(), [world.server.endpoint]);
      assert.equal((await client.kv.get(key))?.version, 1n);
      await waitFor("the old connection is gone", () => proxy.connections === 0);
      assert.deepEqual(
        client.inspect().endpoints.map((endpoint) => endpoint.url),
        [world.server.endpoint],
      );
    });

    test("close fails pending calls and releases all connections", async () => {
      await using proxy = await TcpProxy.start(world.server.endpoint);
      const client = await world.connect({ endpoints: proxy.endpoint });
      await client.kv.get("a");
      proxy.blackhole();
      const read = rejection(client.kv.get("a"));
      const write = rejection(client.kv.put("a", "1"));
      const watch = client.watch("a");
      const next = watch.next();
      await client.close();
      await client.close();
      const [readError, writeError] = [await read, await write];
      assert(readError instanceof ClosedError && readError.outcome === "notApplied");
      assert(writeError instanceof ClosedError && writeError.outcome === "unknown");
      assert.equal((await next).done, true);
      assert((await rejection(client.kv.get("a"))) instanceof ClosedError);
      assert((await rejection(client.watch("a").next())) instanceof ClosedError);
      assert.equal(client.state, "closed");
      proxy.heal();
      await waitFor("the connection is gone", () => proxy.connections === 0);
    });
  },
  { isConcurrent: true },
);

test("connect fails with UNAVAILABLE if no member is reachable", async () => {
  const [port] = await freePorts(1);
  const error = await rejection(connect({ endpoints: `http://127.0.0.1:${port}`, connectTimeout: "200ms" }));
  assert(error instanceof QuorateError && error.code === "UNAVAILABLE");
  assert.deepEqual([error.code, error.outcome], ["UNAVAILABLE", "notApplied"]);
  assert.match(error.message, /^no member could be reached within 200 ms/);
  await using client = await connect({ endpoints: `127.0.0.1:${port}`, connectTimeout: "20s", lazy: true });
  const aborted = await rejection(client.kv.put("a", "1", { signal: AbortSignal.timeout(50) }));
  assert(aborted instanceof AbortError);
  assert.equal(aborted.outcome, "notApplied");
});

test("a server that does not speak HTTP/2 is rejected", async () => {
  const silent = createTcpServer((socket) => socket.resume().on("error", () => undefined));
  const noisy = createTcpServer((socket) => {
    socket.resume().on("error", () => undefined);
    socket.end("SSH-2.0-OpenSSH_9.9\r\n".repeat(50));
  });
  const http1 = createHttpServer((_request, response) => response.end("hello"));
  for (const server of [silent, noisy, http1]) {
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", () => resolve()));
    const { port } = server.address() as AddressInfo;
    const error = await rejection(connect({ endpoints: `http://127.0.0.1:${port}`, connectTimeout: "300ms" }));
    assert(error instanceof QuorateError && error.code === "UNAVAILABLE", String(error));
    await new Promise((resolve) => server.close(resolve));
  }
});

test("an unresponsive member does not delay connecting to another", async () => {
  const silent = createTcpServer((socket) => socket.resume().on("error", () => undefined));
  await new Promise<void>((resolve) => silent.listen(0, "127.0.0.1", () => resolve()));
  await using server = await ScriptedServer.start();
  const { port } = silent.address() as AddressInfo;
  // Without the race between members this would take the whole connect timeout.
  await using client = await connect({
    endpoints: [`http://127.0.0.1:${port}`, server.endpoint],
    loadBalancingPolicy: "pickFirst",
    connectTimeout: "1h",
  });
  assert.equal(client.inspect().endpoints[1]?.isCurrent, true);
  await client.close();
  await new Promise((resolve) => silent.close(resolve));
});

test("a connection attempt that gets no response does not block the next one", async () => {
  await using server = await ScriptedServer.start();
  const { port } = new URL(server.endpoint);
  let accepted = 0;
  const sockets: Socket[] = [];
  const forgetful = createTcpServer((socket) => {
    accepted += 1;
    sockets.push(socket.on("error", () => undefined));
    // The first connection is accepted but never forwarded, as if the member were paused.
    if (accepted > 1) {
      const member = connectTcp(Number(port), "127.0.0.1").on("error", () => undefined);
      sockets.push(member);
      socket.pipe(member).pipe(socket);
    }
  });
  await new Promise<void>((resolve) => forgetful.listen(0, "127.0.0.1", () => resolve()));
  const endpoints = `http://127.0.0.1:${(forgetful.address() as AddressInfo).port}`;
  const client = await connect({ endpoints, connectTimeout: "1h", liveness: { probeAfter: "500ms", deadAfter: "1s" } });
  assert.equal(client.state, "connected");
  await client.close();
  for (const socket of sockets) socket.destroy();
  await new Promise((resolve) => forgetful.close(resolve));
});

test("TLS: an untrusted certificate is rejected unless rejectUnauthorized is false", async () => {
  await using server = await ScriptedServer.start({ tls: { key: testKey, cert: testCertificate } });
  server.on("/etcdserverpb.KV/Range", (call) =>
    call.answer(RangeResponse.encode(RangeResponse.fromPartial({ header: server.header })).finish()),
  );
  await using trusting = await connect({ endpoints: server.endpoint, tls: { ca: testCertificate } });
  assert.equal(await trusting.kv.get("a"), undefined);
  const refused = { endpoints: server.endpoint, connectTimeout: "5s" } as const;
  const wrongName = { ca: testCertificate, serverName: "elsewhere" };
  const [error, nameError] = await Promise.all([
    rejection(connect(refused)),
    rejection(connect({ ...refused, tls: wrongName })),
  ]);
  assert(
    error instanceof QuorateError &&
      error.code === "UNAVAILABLE" &&
      nameError instanceof QuorateError &&
      nameError.code === "UNAVAILABLE",
  );
  assert.match(error.message, /certificate/i);
  assert.match(nameError.message, /certificate/i);
  await using careless = await connect({ endpoints: server.endpoint, tls: { rejectUnauthorized: false } });
  assert.equal(await careless.kv.get("a"), undefined);
});

test("Unix sockets", async () => {
  const folder = mkdtempSync(join(tmpdir(), "quorate-sdk-"));
  try {
    await using server = await ScriptedServer.start({ path: join(folder, "member.sock") });
    await using client = await connect(server.endpoint);
    assert.equal(client.state, "connected");
    assert.equal(client.inspect().endpoints[0]?.url, server.endpoint);
  } finally {
    rmSync(folder, { recursive: true });
  }
});

test("the client fails over from a member that never confirms a watch", async () => {
  await using deaf = await ScriptedServer.start();
  await using good = await ScriptedServer.start();
  const watchPath = "/etcdserverpb.Watch/Watch";
  deaf.on(watchPath, () => undefined);
  good.on(watchPath, (call, message) => {
    const request = WatchRequest.decode(message).requestUnion;
    if (request?.$case !== "createRequest") return;
    const { watchId } = request.value;
    call.send(
      WatchResponse.encode(WatchResponse.fromPartial({ header: good.header, watchId, created: true })).finish(),
    );
  });
  await using client = await connect({
    endpoints: [deaf.endpoint, good.endpoint],
    loadBalancingPolicy: "pickFirst",
    liveness: { probeAfter: "50ms", deadAfter: "100ms" },
  });
  await using watch = client.watch("a", { resync: "error" });
  await watch.ready;
  assert.equal(client.inspect().watchEndpoint, good.endpoint);
});

test("the client fails over from a learner", async () => {
  await using learner = await ScriptedServer.start();
  await using voter = await ScriptedServer.start();
  const range = "/etcdserverpb.KV/Range";
  learner.on(range, (call) => call.end(14, "etcdserver: rpc not supported for learner"));
  voter.on(range, (call) =>
    call.answer(RangeResponse.encode(RangeResponse.fromPartial({ header: voter.header })).finish()),
  );
  // The voter is added later, so that it cannot win the race for the first connection.
  await using client = await connect({ endpoints: learner.endpoint, loadBalancingPolicy: "pickFirst" });
  client.setEndpoints([learner.endpoint, voter.endpoint]);
  assert.equal(await client.kv.get("a"), undefined);
  assert.equal(learner.calls.filter((path) => path === range).length, 1);
  assert.equal(client.inspect().endpoints[1]?.isCurrent, true);
});

for (const rejected of ["/etcdserverpb.Maintenance/Status", "/etcdserverpb.KV/Put"]) {
  test(`the client leaves a member that rejects ${rejected} because its user has too many connections`, async () => {
    await using full = await ScriptedServer.start();
    await using other = await ScriptedServer.start();
    const put = "/etcdserverpb.KV/Put";
    full.on(rejected, (call) => call.end(14, 'quorate: too many connections: user "app" is limited to 1 connections'));
    other.on(put, (call) =>
      call.answer(PutResponse.encode(PutResponse.fromPartial({ header: other.header })).finish()),
    );
    const endpoints = [full.endpoint, other.endpoint];
    await using client = await connect({ endpoints, loadBalancingPolicy: "pickFirst" });
    await client.kv.put("a", "1");
    assert.equal(client.inspect().endpoints[1]?.isCurrent, true);
  });
}

simulate("a read on a half-open connection is retried, and a write is not", async (world) => {
  const { client, proxy: first } = await startWithFallback(world);
  const key = "k";
  await client.kv.put(key, "1");
  first.blackhole();
  const [read, write] = await Promise.all([
    client.kv.get(key, { timeout: "30s" }),
    rejection(client.kv.put(key, "2", { timeout: "30s" })),
  ]);
  assert.equal(read?.value, "1");
  assert.equal((write as { outcome?: string }).outcome, "unknown");
  assert.equal((await client.kv.get(key))?.value, "1");
  assert.equal((await client.kv.get(key))?.version, 1n);
});

simulate("the first write on an idle connection is not lost if that connection is half-open", async (world) => {
  const { client, proxy } = await startWithFallback(world);
  const prefix = "test/";
  await client.kv.put(`${prefix}before`, "1");
  proxy.blackhole();
  await sleep(1500);
  const writes = ["a", "b", "c"].map((name) => client.kv.put(prefix + name, "1", { timeout: "60s" }));
  await Promise.all(writes);
  assert.deepEqual(
    (await client.kv.list({ prefix })).items.map(({ key, version }) => [key, version]),
    ["a", "b", "before", "c"].map((name) => [prefix + name, 1n]),
  );
  assert.equal(client.inspect().endpoints[1]?.isCurrent, true);
});

simulate("a write that is aborted while it waits for a health check is notApplied", async (world) => {
  const { client, proxy } = await world.start();
  await client.kv.get("a");
  proxy.blackhole();
  await sleep(1500);
  const [aborted, late] = await Promise.all([
    rejection(client.kv.put("a", "1", { signal: new TimeLimit(client.clock, 50).signal })),
    rejection(client.kv.put("a", "1", { timeout: "50ms" })),
  ]);
  assert(aborted instanceof AbortError && aborted.outcome === "notApplied", String(aborted));
  assert(late instanceof TimeoutError && late.outcome === "notApplied", String(late));
});
