// Liveness of the watch stream, and the staleness that watches report.
import assert from "node:assert/strict";
import { mock } from "node:test";
import { z } from "zod";
import { createDeferred } from "../../../lib/async/abort.ts";
import { WatchRequest, WatchResponse } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { clusterSource, loadConfig } from "../../../recipes/index.ts";
import type { Client, Collection } from "../../../sdk/index.ts";
import { WatchHub } from "../../../server/core/watch/watch-hub.ts";
import type { Route } from "../../robustness/sim/recipes/client-network.ts";
import { leaderOf, type World } from "../../robustness/sim/world.ts";
import { type Simulation, simulate } from "../../support/simulation.ts";
import { sleep, waitFor } from "../../support/wait.ts";

for (const kind of ["tcp", "http2"] as const) {
  simulate(`a watch resumes when its member resets the connection of a ${kind} balancer`, async (simulation) => {
    const balancer = simulation.balancer(kind);
    const client = await simulation.connect({ endpoints: balancer.endpoint });
    const writer = await simulation.connect();
    const watch = client.watch("key");
    await watch.ready;
    for (const route of balancer.routes) route.cut();
    const { revision } = await writer.kv.put("key", "value");
    assert.equal((await watch.next()).value?.revision, revision);
    assert.equal((await client.kv.get("key"))?.value, "value");
  });
}

const watchPath = "/etcdserverpb.Watch/Watch";
const followersOf = (world: World) => [...world.members.values()].filter((member) => member !== leaderOf(world));

/** Starts a client behind an HTTP/2 proxy, which sends its first `count` watch streams to a follower and nothing else. */
async function startBehindProxy(simulation: Simulation, count: number) {
  const [follower, other] = followersOf(simulation.world);
  const balancer = simulation.balancer("http2", [follower!, other!]);
  const streams: Route[] = [];
  const calls: string[] = [];
  balancer.pick = (path = "") => {
    const route = balancer.routes[path === watchPath && streams.length < count ? 0 : 1]!;
    if (path === watchPath) streams.push(route);
    else calls.push(path);
    return route;
  };
  const { client } = await simulation.start({ endpoints: balancer.endpoint });
  const view = client.watchCollection({ prefix: "app/" });
  await waitFor("the view is current", () => view.staleForMs() === 0);
  return { client, view, streams, calls, follower: follower!, route: balancer.routes[0]! };
}

/** Writes a key, and returns how long the view lacked it. Fails if the view meanwhile exceeds the bound unreported. */
async function measureDelayMs(simulation: Simulation, writer: Client, view: Collection): Promise<number> {
  const { scheduler } = simulation.world;
  const { revision } = await writer.kv.put("app/key", "new");
  const startMs = scheduler.nowMs;
  while (view.revision < revision) {
    const ageMs = scheduler.nowMs - startMs;
    assert(ageMs < 20_000, "the view never received the write");
    // The member measures its lag with a clock that drifts.
    if (ageMs > 2500)
      assert(view.staleForMs() >= ageMs * 0.95, `${ageMs} ms old, but reported ${view.staleForMs()} ms`);
    await sleep(10);
  }
  return scheduler.nowMs - startMs;
}

for (const [count, maxDelayMs] of [
  [1, 3000],
  [3, 6500],
] as const) {
  simulate(`a watch leaves a member that hangs behind a proxy, which chooses it ${count} times`, async (simulation) => {
    const writer = await simulation.connect();
    const { view, follower, streams } = await startBehindProxy(simulation, count);
    await sleep(2300);
    follower.life!.process.pause();
    assert((await measureDelayMs(simulation, writer, view)) < maxDelayMs);
    await sleep(500);
    assert.deepEqual([view.staleForMs(), streams.length], [0, count + 1]);
  });
}

simulate("a member that is partitioned from its peers cannot keep a watch current", async (simulation) => {
  const writer = await simulation.connect();
  const { view, follower } = await startBehindProxy(simulation, 1);
  await sleep(2300);
  for (const id of simulation.world.members.keys()) {
    simulation.world.network.cut(follower.id, id);
    simulation.world.network.cut(id, follower.id);
  }
  assert((await measureDelayMs(simulation, writer, view)) < 5000);
});

simulate("a watch leaves an etcd member that responds but has stopped applying", async (simulation) => {
  const writer = await simulation.connect();
  const { client, view, route, streams } = await startBehindProxy(simulation, 2);
  const header = { revision: view.revision };
  route.scripts.set(watchPath, (call, message) => {
    const { requestUnion } = WatchRequest.decode(message);
    if (requestUnion?.$case !== "createRequest") return;
    const canceled = requestUnion.value.startRevision < 0n;
    const watchId = canceled ? -1n : requestUnion.value.watchId;
    call.send(WatchResponse.encode(WatchResponse.fromPartial({ header, watchId, created: true, canceled })).finish());
  });
  route.cut();
  await waitFor("the stream was replaced", () => streams.length === 2);
  await writer.kv.put("other", "");
  await client.kv.get("other");
  assert((await measureDelayMs(simulation, writer, view)) < 5000);
});

simulate("probes of the watch stream replace health checks, and keep a quiet watch current", async (simulation) => {
  const writer = await simulation.connect();
  const { client, view, streams, calls } = await startBehindProxy(simulation, 1);
  // While this one is on the stream, the member ignores progress requests.
  const future = client.watch("future", { startRevision: 1_000_000n, resync: "error" });
  for (let step = 0; step < 200; step++) {
    if (step === 50) calls.length = 0;
    if (step === 100) await future.close();
    if (step % 7 === 0) await writer.kv.put(step % 3 === 0 ? "app/key" : "other", "");
    await sleep(100);
    assert.equal(view.staleForMs(), 0, `step ${step}`);
  }
  assert.deepEqual([streams.length, calls.filter((path) => path.endsWith("Health/Check"))], [1, []]);
});

simulate("a slow link to the member of a watch stream causes no reconnect loop", async (simulation) => {
  const writer = await simulation.connect();
  const { view, route, streams } = await startBehindProxy(simulation, Infinity);
  route.delay(2000);
  await sleep(25_000);
  const count = streams.length;
  assert((await measureDelayMs(simulation, writer, view)) < 2500);
  await sleep(20_000);
  assert.equal(streams.length, count);
});

simulate("a leader election does not restart the watch streams of other members", async (simulation) => {
  const { view, streams } = await startBehindProxy(simulation, 1);
  await sleep(2000);
  leaderOf(simulation.world)!.life!.process.pause();
  await sleep(6000);
  assert.deepEqual([view.staleForMs(), streams.length], [0, 1]);
});

simulate("a paused process reports stale data at once, and until it has caught up", async (simulation) => {
  const writer = await simulation.connect();
  const { client, proxy, process } = await simulation.start();
  await writer.kv.put("app/key", "old");
  const view = client.watchCollection({ prefix: "app/" });
  const config = await loadConfig({
    schema: z.object({ key: z.string() }),
    sources: [clusterSource(client, { prefix: "app/" }), clusterSource(client, { prefix: "more/", required: false })],
  });
  const readers = [
    { reader: view, value: () => view.get("app/key")?.value },
    { reader: config, value: () => config.current.key },
  ];
  await waitFor("all are current", () => readers.every(({ reader }) => reader.staleForMs() === 0));
  process.pause();
  proxy.cut();
  await writer.kv.put("app/key", "new");
  await sleep(10_000);
  process.resume();
  while (readers.some(({ reader }) => reader.staleForMs() > 0) || readers.some(({ value }) => value() === "old")) {
    for (const { reader, value } of readers) if (value() === "old") assert(reader.staleForMs() >= 10_000);
    await sleep(0.1);
  }
});

simulate("a suspended machine, whose monotonic clock stops, reports stale data", async ({ start }) => {
  const { client, process } = await start();
  const view = client.watchCollection({ prefix: "app/" });
  await waitFor("the view is current", () => view.staleForMs() === 0);
  process.wallOffsetMs += 60_000;
  assert(view.staleForMs() >= 60_000);
  await sleep(400);
  assert.equal(view.staleForMs(), 0);
});

simulate("a watch is stale while its reader leaves changes unread", async ({ connect }) => {
  const client = await connect();
  const watch = client.watch("key", { snapshot: true });
  await watch.next();
  await client.kv.put("key", "new");
  await sleep(5000);
  assert(watch.staleForMs() >= 5000);
  await watch.next();
  assert.equal(watch.staleForMs(), 0);
});

simulate("a configuration is stale while the validation of an update hangs", async ({ connect }) => {
  const client = await connect();
  const validation = createDeferred<boolean>();
  const schema = z.object({
    key: z
      .string()
      .refine(() => validation.promise)
      .optional(),
  });
  const config = await loadConfig({ schema, sources: [clusterSource(client, { prefix: "app/", required: false })] });
  await client.kv.put("app/key", "new");
  await sleep(5000);
  assert(config.staleForMs() >= 5000);
  validation.resolve(true);
  await waitFor("the update is applied", () => config.current.key === "new" && config.staleForMs() === 0);
});

simulate("a mass resync lists a few ranges at a time, and holds up no new watch", async (simulation) => {
  const writer = await simulation.connect();
  const { client, proxy } = await simulation.start({ pipeline: false });
  const watches = Array.from({ length: 300 }, (_, index) => client.watch(`key/${index}`));
  await Promise.all(watches.map(({ ready }) => ready));
  proxy.refuse();
  await writer.kv.put("other", "");
  await writer.kv.compact((await writer.kv.put("other", "")).revision);
  proxy.heal();
  proxy.delay(20);
  let resynced = 0;
  const resyncs = watches.map((watch) => watch.next().then(() => resynced++));
  await waitFor("the resync has begun", () => resynced > 0);
  await client.watch("new").ready;
  assert(resynced < 250, `${resynced} watches were listed before the new one`);
  await Promise.all(resyncs);
});

/** Imitates etcd's gRPC proxy, which rejects invalid requests itself. Its member has one event for each single key. */
function imitateEtcdProxy(route: Route) {
  const upstream = { isHung: false, isTokenExpired: false, watchIds: new Set<bigint>() };
  let nextId = 0n;
  let lastCall: unknown;
  route.scripts.set(watchPath, (call, message) => {
    // A new stream has a new token.
    if (call !== lastCall) upstream.isTokenExpired = false;
    lastCall = call;
    const send = (response: Parameters<typeof WatchResponse.fromPartial>[0]): void =>
      call.send(WatchResponse.encode(WatchResponse.fromPartial(response)).finish());
    const { requestUnion } = WatchRequest.decode(message);
    if (requestUnion?.$case === "cancelRequest") {
      upstream.watchIds.delete(requestUnion.value.watchId);
      return send({ header: {}, watchId: requestUnion.value.watchId, canceled: true });
    }
    assert.equal(requestUnion?.$case, "createRequest");
    const { key, rangeEnd, startRevision } = requestUnion.value;
    if (startRevision < 0n || upstream.isTokenExpired)
      return send({ header: {}, watchId: -1n, created: true, canceled: true });
    const watchId = nextId++;
    assert.notEqual(requestUnion.value.watchId || undefined, watchId, "the proxy seems to accept the client's IDs");
    // A watch with a start revision joins an existing upstream watch. The proxy confirms it, with that revision.
    if (startRevision > 0n) return send({ header: { revision: startRevision }, watchId, created: true });
    if (upstream.isHung) return;
    upstream.watchIds.add(watchId);
    const hasEvent = rangeEnd.length === 0;
    send({ header: { revision: hasEvent ? 1n : 2n }, watchId, created: true });
    if (hasEvent) send({ header: { revision: 2n }, watchId, events: [{ kv: { key, modRevision: 2n } }] });
  });
  return upstream;
}

simulate("a watch is stale while its member hangs behind etcd's gRPC proxy", async ({ start }) => {
  const { client, proxy } = await start();
  const upstream = imitateEtcdProxy(proxy);
  const watch = client.watch({ prefix: "app/" }, { resync: "error" });
  for (let step = 0; step < 20; step++) {
    await sleep(500);
    const other = client.watch("other", { resync: "error" });
    await other.ready;
    await other.close();
  }
  assert.equal(watch.staleForMs(), 0);
  assert(upstream.watchIds.size <= 3, "the probes were not canceled");
  upstream.isHung = true;
  for (let step = 1; step <= 8; step++) {
    await sleep(2600);
    assert(watch.staleForMs() >= step * 2500, `reported ${watch.staleForMs()} ms in step ${step}`);
  }
  upstream.isHung = false;
  await waitFor("the watch is current", () => watch.staleForMs() === 0, 60_000);
});

simulate("a watch is stale while its member is partitioned behind etcd's gRPC proxy", async ({ start, connect }) => {
  const writer = await connect();
  const { client, proxy } = await start();
  imitateEtcdProxy(proxy);
  await writer.kv.put("app/key", "old");
  const watch = client.watch({ prefix: "app/" }, { resync: "error" });
  await sleep(5000);
  assert.equal(watch.staleForMs(), 0);
  // The imitated member stays at the revision before this write.
  await writer.kv.put("app/key", "new");
  await sleep(10_000);
  assert(watch.staleForMs() >= 10_000, `reported ${watch.staleForMs()} ms`);
});

simulate("a watch becomes current again after etcd's gRPC proxy rejects the stream's token", async ({ start }) => {
  const { client, proxy } = await start();
  const upstream = imitateEtcdProxy(proxy);
  const watch = client.watch({ prefix: "app/" }, { resync: "error" });
  await sleep(5000);
  upstream.isTokenExpired = true;
  await sleep(10_000);
  assert.equal(watch.staleForMs(), 0);
});

simulate("the revision in a confirmation by etcd's gRPC proxy is not taken for the store's", async ({ start }) => {
  const { client, proxy } = await start();
  imitateEtcdProxy(proxy);
  await client.kv.put("key", "value");
  await client.watch("key", { snapshot: true }).ready;
  assert.equal((await client.kv.get("key"))?.value, "value");
});

simulate("watches work through etcd's gRPC proxy, which assigns its own watch IDs", async ({ start }) => {
  const { client, proxy } = await start();
  imitateEtcdProxy(proxy);
  const watches = ["a", "b", "c"].map((key) => ({ key, watch: client.watch(key, { resync: "error" }) }));
  await sleep(5000);
  for (const { key, watch } of watches) {
    assert.equal(watch.inspect().buffered, 1);
    assert.equal((await watch.next()).value?.events[0]?.key, key);
    assert.equal(watch.staleForMs(), 0);
  }
});

simulate("a requested progress notification is not mistaken for the response to a probe", async (simulation) => {
  const writer = await simulation.connect();
  const { client, proxy } = await simulation.start();
  const watch = client.watch("key", { progress: true });
  await watch.ready;
  proxy.delay(200, "toClient");
  // The requests fall into every phase of the probe interval.
  for (let round = 0; round < 30; round++) {
    const { revision } = await writer.kv.put("other", "");
    watch.requestProgress();
    await sleep(230);
    assert.equal(watch.inspect().received, String(revision));
  }
});

simulate("a watch is stale while its member replays history without events, and no other is", async ({ connect }) => {
  const client = await connect();
  const view = client.watchCollection({ prefix: "app/" });
  await waitFor("the view is current", () => view.staleForMs() === 0);
  const { revision } = await client.kv.put("key", "old");
  const catchUp = mock.method(WatchHub.prototype, "catchUp", () => false);
  try {
    const replaying = client.watch("key", { startRevision: revision, resync: "error" });
    await replaying.ready;
    for (let step = 1; step <= 12; step++) {
      await client.kv.put("other", "");
      await sleep(500);
      assert(replaying.staleForMs() >= step * 500, `reported ${replaying.staleForMs()} ms in step ${step}`);
      assert.equal(view.staleForMs(), 0);
    }
  } finally {
    catchUp.mock.restore();
  }
});
