// Leases. The client must consider a lease lost before the server can expire it.

import assert from "node:assert/strict";
import { test } from "node:test";
import { LeaseKeepAliveRequest, LeaseKeepAliveResponse } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { formatLeaseId, LeaseLostError } from "../../../sdk/for-recipes.ts";
import { QuorateError } from "../../../sdk/index.ts";
import type { Route, ScriptedStream } from "../../robustness/sim/recipes/client-network.ts";
import { type Simulation, simulate } from "../../support/simulation.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { eachTarget, lenientLiveness, rejection } from "../harness.ts";
import { checkDetach, untilRenewed } from "./lease-cases.ts";

eachTarget((world) => {
  test("grant, time to live, keys, list, keepalive once, revoke", async () => {
    const client = await world.connect();
    const key = `${world.prefix()}k`;
    const { id, ttlMs } = await client.lease.grant({ ttl: "59500ms" });
    assert.equal(ttlMs, 60_000, "rounded up to whole seconds");
    await client.kv.put(key, "x", { leaseId: id });
    const info = await client.lease.timeToLive(id, { keys: true });
    assert.deepEqual([info?.grantedTtlMs, info?.keys], [60_000, [key]]);
    assert((await client.lease.list()).includes(id));
    assert.deepEqual(await client.lease.keepAliveOnce(id), { ttlMs: 60_000 });
    await client.lease.revoke(id);
    assert.equal(await client.kv.get(key), undefined);
    assert.equal(await client.lease.timeToLive(id), undefined);
    const error = await rejection(client.lease.keepAliveOnce(id));
    assert(error instanceof QuorateError && error.code === "LEASE_NOT_FOUND");
    const negative = await client.lease.grant({ ttl: "60s", id: -5n });
    assert.deepEqual([negative.id, formatLeaseId(negative.id)], [-5n, "-5"]);
    await client.lease.revoke(-5n);
  });
});

simulate("detach lets a lease expire", async (world) => {
  await checkDetach(await world.connect());
});

simulate("an open lease outlives its TTL many times over; closing the client revokes it", async (world) => {
  const client = await world.connect();
  const observer = await world.connect();
  const key = "k";
  const lease = await client.lease.open({ ttl: "9s" });
  const first = lease.deadlineMs;
  await client.kv.put(key, "x", { leaseId: lease.id });
  await waitFor(
    "it has outlived its TTL twice",
    () => lease.deadlineMs > first + 18_000 || lease.lost !== undefined,
    60_000,
  );
  assert.deepEqual([lease.signal.aborted, lease.lost], [false, undefined]);
  assert(lease.remainingMs() <= 6750 && lease.remainingMs() > 0);
  assert.equal((await observer.kv.get(key))?.leaseId, lease.id);
  await client.close({ timeout: "60s" });
  assert.equal(await observer.kv.get(key), undefined);
  assert.deepEqual([lease.state, lease.lost?.reason, lease.remainingMs()], ["closed", "released", 0]);
});

simulate(
  "a lease that no longer exists on the server is lost permanently, and its listeners are notified once",
  async (world) => {
    const client = await world.connect();
    const lease = await client.lease.open({ ttl: "9s" });
    const states: string[] = [];
    lease.on("state", (state) => states.push(state));
    const aborted = new Promise((resolve) =>
      lease.signal.addEventListener("abort", () => resolve(lease.signal.reason)),
    );
    await client.lease.revoke(lease.id);
    const reason = await aborted;
    assert(reason instanceof LeaseLostError);
    assert.deepEqual([reason.reason, reason.leaseId, reason.code], ["notFound", lease.id, "SESSION_LOST"]);
    assert.equal(lease.lost, reason);
    assert.throws(
      () => lease.signal.throwIfAborted(),
      (error) => error === reason,
    );
    await lease.close();
    await sleep(500);
    assert.deepEqual([states.filter((state) => state === "lost"), client.lease.handles], [["lost"], []]);
  },
);

simulate("a partitioned holder loses its lease before the server expires it", async (world) => {
  const { client, proxy } = await world.start();
  const observer = await world.connect();
  const key = "k";
  const lease = await client.lease.open({ ttl: "16s" });
  await client.kv.put(key, "x", { leaseId: lease.id });
  await untilRenewed(lease);
  const states: string[] = [];
  lease.on("state", (state) => states.push(state));
  proxy.blackhole();
  await new Promise((resolve) => lease.signal.addEventListener("abort", resolve));
  // The key must still exist after the loss was reported.
  assert.notEqual(await observer.kv.get(key), undefined, "the server let go before the holder stopped");
  assert.deepEqual(states, ["suspended", "lost"]);
  assert.equal(lease.lost?.reason, "deadline");
  proxy.heal();
  await sleep(100);
  assert.equal(lease.state, "lost", "and it stays lost");
  await waitFor("the lease expires on the server", async () => (await observer.kv.get(key)) === undefined);
});

simulate("a keepalive that fails is sent again at once through another endpoint", async (world) => {
  const [first, second] = [world.route(), world.route()];
  const client = await world.connect({
    endpoints: [first.endpoint, second.endpoint],
    loadBalancingPolicy: "pickFirst",
  });
  const lease = await client.lease.open({ ttl: "18s" });
  const isUsed = (proxy: Route): boolean =>
    client.inspect().endpoints.some(({ url, isCurrent }) => isCurrent && url === proxy.endpoint);
  for (let round = 0; round < 2; round++) {
    const [from, to] = isUsed(first) ? [first, second] : [second, first];
    const before = lease.deadlineMs;
    from.blackhole();
    await waitFor(
      "keepalives resume on the other endpoint",
      () => (lease.state === "held" && lease.deadlineMs > before && isUsed(to)) || lease.lost !== undefined,
      60_000,
    );
    assert.equal(lease.lost, undefined);
    from.heal();
    from.cut();
  }
  await sleep(500);
  assert.equal(lease.state, "held");
});

const renewal = (ID: bigint, ttlSeconds: number): Uint8Array =>
  LeaseKeepAliveResponse.encode({ header: undefined, ID, TTL: BigInt(ttlSeconds) }).finish();

/** Starts a client whose keepalives are answered by `onKeepAlive`. `count` includes the current one. */
async function scripted(world: Simulation, onKeepAlive: (id: bigint, call: ScriptedStream, count: number) => unknown) {
  const started = await world.start(lenientLiveness);
  const keepAlives: { readonly call: ScriptedStream; readonly atMs: number }[] = [];
  started.proxy.scripts.set("/etcdserverpb.Lease/LeaseKeepAlive", (call, message) => {
    const count = keepAlives.push({ call, atMs: started.client.clock.nowMs() });
    onKeepAlive(LeaseKeepAliveRequest.decode(message).ID, call, count);
  });
  return { ...started, keepAlives, streams: () => new Set(keepAlives.map(({ call }) => call)).size };
}

const renewAfter = (delayMs: number, ttlSeconds: number) => (id: bigint, call: ScriptedStream) =>
  sleep(delayMs).then(() => call.send(renewal(id, ttlSeconds)));

simulate("the deadline counts from the send time of the keepalive, however late the response is", async (world) => {
  const { client, keepAlives } = await scripted(world, renewAfter(400, 12));
  const lease = await client.lease.open({ ttl: "12s" });
  await untilRenewed(lease);
  // The server received the keepalive between sending and responding. Counting from the response would add the delay.
  assert(lease.deadlineMs <= keepAlives.at(-1)!.atMs + 9000);
  assert.equal(lease.marginMs, 3000);
});

simulate("a lease survives if every keepalive response is late", async (world) => {
  // Longer than the keepalive timeout, and shorter than the remaining TTL.
  const { client, streams } = await scripted(world, renewAfter(3000, 16));
  const lease = await client.lease.open({ ttl: "16s" });
  await sleep(40_000);
  assert.equal(lease.lost, undefined);
  assert(streams() > 1, "nothing was sent again");
});

simulate("a member that responds to a batch sequentially is not considered unresponsive", async (world) => {
  // The keepalives are sent within 1.6 s and the responses take 4 s, so the last one waits longer than the 2 s timeout
  // of one keepalive. The limit for any keepalive is 8 s, a third of the TTL.
  let answered = Promise.resolve();
  const { client, keepAlives, streams } = await scripted(world, (id, call) => {
    answered = answered.then(() => renewAfter(250, 24)(id, call));
  });
  const leases = await Promise.all(Array.from({ length: 16 }, () => client.lease.open({ ttl: "24s" })));
  await waitFor("all were sent", () => keepAlives.length >= 16);
  await answered;
  assert.equal(streams(), 1);
  assert(leases.every((lease) => lease.state === "held"));
});

simulate("a wide margin is renewed in time", async (world) => {
  const client = await world.connect();
  await untilRenewed(await client.lease.open({ ttl: "24s", margin: "18s" }));
});

simulate("the first keepalive is scheduled from the send time of a slow renewal", async (world) => {
  const { client, proxy } = await scripted(world, (id, call, count) => {
    proxy.delay(0, "toClient");
    return renewAfter(count > 1 ? 0 : 5000, 24)(id, call);
  });
  // Slow enough that `open` renews the lease.
  proxy.delay(2500, "toClient");
  // The deadline is at 8 s and the interval at least 3.2 s, which is too late if it counts from the response.
  await untilRenewed(await client.lease.open({ ttl: "24s", margin: "16s" }));
});

simulate("a grant counts from when it was sent, too", async (world) => {
  const { client, proxy } = await world.start();
  proxy.delay(500, "toClient");
  // After a slow grant the lease is renewed at once, which also counts from its send time.
  const lease = await client.lease.open({ ttl: "4s" });
  assert(lease.remainingMs() <= 3000 - 500);
});

simulate("single keepalives are retried while a member is unavailable", async (world) => {
  const { client, proxy, keepAlives } = await scripted(world, (id, call, count) =>
    count % 2 === 1 ? call.end(14, "etcdserver: no leader") : call.send(renewal(id, 60)),
  );
  // Slow enough that `open` renews the lease.
  proxy.delay(500, "toClient");
  (await client.lease.open({ ttl: "4s" })).detach();
  assert.deepEqual(await client.lease.keepAliveOnce(1n), { ttlMs: 60_000 });
  assert.equal((await client.raw.keepAliveOnce(1n)).TTL, 60n);
  assert.equal(keepAlives.length, 6);
});

simulate("keepalives come at a third of the TTL at the latest, one at a time", async (world) => {
  const { client, keepAlives, streams } = await scripted(world, renewAfter(50, 12));
  const lease = await client.lease.open({ ttl: "12s" });
  lease.on("state", (state) => assert.fail(state));
  await waitFor("several keepalives have arrived", () => keepAlives.length === 6);
  const gaps = keepAlives.slice(1).map(({ atMs }, index) => atMs - keepAlives[index]!.atMs);
  // The latency of a message varies by 10 ms.
  assert(
    gaps.every((gap) => gap >= 4000 * 0.8 - 10 && gap <= 4000 + 10),
    `${gaps}`,
  );
  assert.equal(streams(), 1);
});

simulate("a response with TTL 0 loses only its own lease", async (world) => {
  const { client } = await scripted(world, (id, call) => call.send(renewal(id, id === 1n ? 0 : 12)));
  const gone = await client.lease.open({ ttl: "12s", id: 1n });
  const kept = await client.lease.open({ ttl: "12s", id: 2n });
  await waitFor("one is lost", () => gone.state === "lost");
  assert.equal(gone.lost?.reason, "notFound");
  await untilRenewed(kept);
  assert.equal(gone.state, "lost");
});

simulate("an unsolicited keepalive response is ignored", async (world) => {
  const { client } = await scripted(world, (id, call) => {
    // An old stream or a faulty server could repeat a response, which must not extend the lease.
    for (const response of [renewal(id, 12), renewal(id, 1000), renewal(77n, 1000)]) call.send(response);
  });
  const lease = await client.lease.open({ ttl: "12s" });
  await untilRenewed(lease);
  await sleep(100);
  assert.equal(lease.ttlMs, 12_000);
});

simulate("after a stall of the event loop the loss is seen before anything else runs", async (world) => {
  const { client, stall, keepAlives } = await scripted(world, renewAfter(50, 8));
  const lease = await client.lease.open({ ttl: "8s" });
  await waitFor("a keepalive is in flight", () => keepAlives.length === 2);
  const seen: boolean[] = [];
  lease.signal.addEventListener("abort", () => seen.push(true));
  await stall(lease.remainingMs() + 200);
  seen.push(lease.signal.aborted, lease.state === "lost", lease.remainingMs() === 0);
  assert(lease.lost instanceof LeaseLostError);
  assert.deepEqual(seen, [true, true, true, true], "the abort came first, from reading `aborted`");
  assert.equal(lease.lost?.reason, "deadline");
  // The response that was buffered during the stall does not revive the lease.
  await sleep(300);
  assert.equal(lease.state, "lost");
});

simulate("a stall that ends before the deadline does not lose the lease", async (world) => {
  const { client, stall } = await world.start();
  const lease = await client.lease.open({ ttl: "12s" });
  await untilRenewed(lease);
  await stall(lease.remainingMs() - 1000);
  assert.equal(lease.signal.aborted, false);
  await untilRenewed(lease);
});

simulate("a keepalive that was sent before the machine slept does not confirm the lease", async (world) => {
  const { client, process, proxy } = await world.start();
  const lease = await client.lease.open({ ttl: "9s" });
  const states: string[] = [];
  lease.on("state", (state) => states.push(state));
  const ttls = [9n, 0n];
  proxy.scripts.set("/etcdserverpb.Lease/LeaseKeepAlive", (call) => {
    // The machine sleeps while the first response is in flight, and the lease expires meanwhile.
    process.wallOffsetMs += ttls.length === 2 ? 3_600_000 : 0;
    call.send(LeaseKeepAliveResponse.encode({ header: undefined, ID: lease.id, TTL: ttls.shift()! }).finish());
  });
  await sleep(3500);
  assert.deepEqual(states, ["suspended", "lost"]);
});

simulate("a wall clock jump alone does not lose the lease", async (world) => {
  const { client, process } = await world.start();
  const lease = await client.lease.open({ ttl: "9s" });
  process.wallOffsetMs += 3_600_000;
  assert.equal(lease.state, "suspended", "as after a sleep of the machine: ask before believing");
  await waitFor("a keepalive was sent", () => lease.state === "held");
  process.wallOffsetMs -= 7_200_000;
  assert.equal(lease.state, "held");
  await untilRenewed(lease);
});
