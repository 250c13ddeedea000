// Leases. The client must consider a lease lost before the server can expire it.
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import {
  LeaseGrantRequest,
  LeaseGrantResponse,
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
} from "../../proto/gen/etcdserverpb/rpc.ts";
import { type Client, ClientError, connect, type LeaseHandle, LeaseLostError } from "../../sdk/index.ts";
import { formatLeaseId } from "../../sdk/internal.ts";
import { TcpProxy } from "../support/tcp-proxy.ts";
import { sleep, waitFor } from "../support/wait.ts";
import { eachTarget, fastArgs, fastClient, lenientLiveness, rejection, type World } from "./harness.ts";
import { type ScriptedCall, ScriptedServer } from "./scripted-server.ts";

/** Blocks the event loop, as a long synchronous computation would. */
function stall(ms: number): void {
  const endMs = performance.now() + ms;
  while (performance.now() < endMs);
}

/** Waits for the next renewal, and until no keepalive is overdue. */
async function untilRenewed(lease: LeaseHandle): Promise<void> {
  const before = lease.deadlineMs;
  await waitFor(
    "it is renewed",
    () => (lease.state === "held" && lease.deadlineMs > before) || lease.lost !== undefined,
    60_000,
  );
  assert.equal(lease.lost, undefined);
}

function againstServers(world: World): void {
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
    assert(error instanceof ClientError && error.code === "LEASE_NOT_FOUND");
    const negative = await client.lease.grant({ ttl: "60s", id: -5n });
    assert.deepEqual([negative.id, formatLeaseId(negative.id)], [-5n, "-5"]);
    await client.lease.revoke(-5n);
  });

  test("an open lease outlives its TTL many times over; closing the client revokes it", async () => {
    const client = await world.connect();
    const observer = await world.connect();
    const key = `${world.prefix()}k`;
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
    assert.deepEqual([lease.state, lease.lost?.reason, lease.remainingMs()], ["lost", "released", 0]);
  });

  test("many leases share one stream", async () => {
    const client = await world.connect();
    await using proxy = await TcpProxy.start(world.server.endpoint);
    const other = await world.connect({ endpoints: proxy.endpoint });
    const leases = await Promise.all(Array.from({ length: 50 }, () => other.lease.open({ ttl: "12s" })));
    await Promise.all(leases.map(untilRenewed));
    assert.equal(proxy.connections, 1);
    await other.close({ timeout: "60s" });
    const left = new Set(await client.lease.list());
    assert(leases.every((lease) => !left.has(lease.id)));
  });

  test("a lease that no longer exists on the server is lost permanently, and its listeners are notified once", async () => {
    const client = await world.connect();
    const lease = await client.lease.open({ ttl: "9s" });
    const states: string[] = [];
    lease.onStateChange((state) => states.push(state));
    const aborted = new Promise((resolve) =>
      lease.signal.addEventListener("abort", () => resolve(lease.signal.reason)),
    );
    await client.lease.revoke(lease.id);
    const reason = await aborted;
    assert(reason instanceof LeaseLostError);
    assert.deepEqual([reason.reason, reason.leaseId, reason.code], ["notFound", lease.id, "LEASE_LOST"]);
    assert.throws(
      () => lease.throwIfLost(),
      (error) => error === reason,
    );
    assert.throws(
      () => lease.signal.throwIfAborted(),
      (error) => error === reason,
    );
    await lease.revoke();
    await sleep(500);
    assert.deepEqual([states.filter((state) => state === "lost"), client.lease.handles], [["lost"], []]);
  });

  test("adopt keeps another client's lease alive, and detach lets it expire", async () => {
    const client = await world.connect();
    const { id } = await client.lease.grant({ ttl: "9s" });
    const lease = await client.lease.adopt(id);
    await untilRenewed(lease);
    lease.detach();
    assert.deepEqual([lease.state], ["lost"]);
    await waitFor("the lease has expired", async () => (await client.lease.timeToLive(id)) === undefined);
    const error = await rejection(client.lease.adopt(id));
    assert(error instanceof ClientError && error.code === "LEASE_NOT_FOUND");
  });

  test("a partitioned holder loses its lease before the server expires it", async () => {
    await using proxy = await TcpProxy.start(world.server.endpoint);
    const client = await world.connect({ endpoints: proxy.endpoint });
    const observer = await world.connect();
    const key = `${world.prefix()}k`;
    const lease = await client.lease.open({ ttl: "16s" });
    await client.kv.put(key, "x", { leaseId: lease.id });
    await untilRenewed(lease);
    const states: string[] = [];
    lease.onStateChange((state) => states.push(state));
    proxy.blackhole();
    await new Promise((resolve) => lease.signal.addEventListener("abort", resolve));
    // The key must still exist after the loss was reported.
    assert.notEqual(await observer.kv.get(key), undefined, "the server let go before the holder stopped");
    assert.match(states.join(" "), /^(suspended held )*suspended lost$/);
    assert.equal(lease.lost?.reason, "deadline");
    proxy.heal();
    await sleep(100);
    assert.equal(lease.state, "lost", "and it stays lost");
    await waitFor("the lease expires on the server", async () => (await observer.kv.get(key)) === undefined);
  });

  test("a keepalive that fails is sent again at once through another endpoint", async () => {
    await using first = await TcpProxy.start(world.server.endpoint);
    await using second = await TcpProxy.start(world.server.endpoint);
    const client = await world.connect({
      endpoints: [first.endpoint, second.endpoint],
      loadBalancingPolicy: "pickFirst",
    });
    const lease = await client.lease.open({ ttl: "18s" });
    const isUsed = (proxy: TcpProxy): boolean =>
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

  test("a lease survives the restart of its server", async () => {
    await using server = await world.target.start({ args: fastArgs });
    const client = await world.connect({ endpoints: server.endpoint });
    const lease = await client.lease.open({ ttl: "24s" });
    await server.kill();
    await server.start();
    await untilRenewed(lease);
    await client.close();
  });
}

interface Scripted {
  readonly server: ScriptedServer;
  readonly client: Client;
  /** Keepalives received, with the call that each came in on. */
  readonly keepAlives: { readonly id: bigint; readonly call: ScriptedCall }[];
}

/** A server that grants every lease for `ttlSeconds` and leaves the keepalives to the test. */
async function scripted(
  ttlSeconds: number,
  onKeepAlive: (world: Scripted, id: bigint, call: ScriptedCall) => void,
  body: (world: Scripted) => Promise<void>,
): Promise<void> {
  await using server = await ScriptedServer.start();
  const client = await connect({ endpoints: server.endpoint, ...fastClient, ...lenientLiveness });
  const world: Scripted = { server, client, keepAlives: [] };
  server.on("/etcdserverpb.Lease/LeaseGrant", (call, message) => {
    const { ID } = LeaseGrantRequest.decode(message);
    call.answer(LeaseGrantResponse.encode({ header: server.header, ID, TTL: BigInt(ttlSeconds), error: "" }).finish());
  });
  server.on("/etcdserverpb.Lease/LeaseKeepAlive", (call, message) => {
    const { ID: id } = LeaseKeepAliveRequest.decode(message);
    world.keepAlives.push({ id, call });
    onKeepAlive(world, id, call);
  });
  try {
    await body(world);
  } finally {
    await client.close({ release: false });
  }
}

const renewal = (world: Scripted, id: bigint, ttlSeconds: number): Uint8Array =>
  LeaseKeepAliveResponse.encode({ header: world.server.header, ID: id, TTL: BigInt(ttlSeconds) }).finish();

function clocks(): void {
  test("the deadline counts from the send time of the keepalive, however late the response is", () => {
    const ttlMs = 12_000;
    const delayMs = 400;
    const receivedMs: number[] = [];
    return scripted(
      ttlMs / 1000,
      (world, id, call) => {
        receivedMs.push(performance.now());
        setTimeout(() => call.send(renewal(world, id, ttlMs / 1000)), delayMs);
      },
      async ({ client }) => {
        const lease = await client.lease.open({ ttl: `${ttlMs}ms` });
        const first = lease.deadlineMs;
        await untilRenewed(lease);
        // The server received the keepalive between sending and responding. Counting from the response would add the
        // delay.
        assert(lease.deadlineMs <= receivedMs.at(-1)! + ttlMs * 0.75, `${lease.deadlineMs - receivedMs.at(-1)!}`);
        assert(lease.deadlineMs > first);
        assert.equal(lease.marginMs, ttlMs / 4);
      },
    );
  });

  test("a lease survives if every keepalive response is late", () => {
    const ttlMs = 16_000;
    // Longer than the keepalive timeout, and shorter than the remaining TTL.
    const delayMs = 3000;
    return scripted(
      ttlMs / 1000,
      (world, id, call) => {
        setTimeout(() => call.send(renewal(world, id, ttlMs / 1000)), delayMs);
      },
      async (world) => {
        const lease = await world.client.lease.open({ ttl: `${ttlMs}ms` });
        const first = lease.deadlineMs;
        await waitFor(
          "it is long past its first deadline",
          () => lease.deadlineMs > first + ttlMs || lease.lost !== undefined,
          60_000,
        );
        assert.equal(lease.lost, undefined);
        assert(new Set(world.keepAlives.map(({ call }) => call)).size > 1, "nothing was sent again");
      },
    );
  });

  test("a member that responds to a batch sequentially is not considered unresponsive", () => {
    // The keepalives are sent within 1.6 s and the responses take 4 s, so the last one waits longer than the 2 s timeout
    // of one keepalive. The limit for any keepalive is 8 s, a third of the TTL.
    const count = 16;
    const answered = new Set<bigint>();
    let dueMs = 0;
    return scripted(
      24,
      (world, id, call) => {
        // Absolute times, so that late timers do not add up.
        dueMs = Math.max(dueMs, performance.now()) + 250;
        setTimeout(() => {
          call.send(renewal(world, id, 24));
          answered.add(id);
        }, dueMs - performance.now());
      },
      async ({ client, keepAlives }) => {
        const leases = await Promise.all(Array.from({ length: count }, () => client.lease.open({ ttl: "24s" })));
        await waitFor("all were answered", () => answered.size === count);
        assert.equal(new Set(keepAlives.map(({ call }) => call)).size, 1, "one stream");
        assert(leases.every((lease) => lease.state === "held"));
      },
    );
  });

  test("a wide margin is renewed in time", () =>
    scripted(
      24,
      (world, id, call) => call.send(renewal(world, id, 24)),
      async ({ client }) => {
        const lease = await client.lease.open({ ttl: "24s", margin: "18s" });
        await untilRenewed(lease);
        assert.equal(lease.state, "held");
      },
    ));

  test("the first keepalive is scheduled from the send time of a slow renewal", () =>
    scripted(
      24,
      (world, id, call) => setTimeout(() => call.send(renewal(world, id, 24)), world.keepAlives.length > 1 ? 0 : 5000),
      // The deadline is at 8 s and the interval at least 3.2 s, which is too late if it counts from the response.
      async ({ client }) => untilRenewed(await client.lease.adopt(1n, { margin: "16s" })),
    ));

  test("a grant counts from when it was sent, too", async () => {
    await using server = await ScriptedServer.start();
    await using client = await connect({ endpoints: server.endpoint, ...fastClient, ...lenientLiveness });
    let receivedMs = 0;
    server.on("/etcdserverpb.Lease/LeaseGrant", (call, message) => {
      receivedMs = performance.now();
      const { ID } = LeaseGrantRequest.decode(message);
      const answer = LeaseGrantResponse.encode({ header: server.header, ID, TTL: 4n, error: "" }).finish();
      setTimeout(() => call.answer(answer), 500);
    });
    // After a slow grant the lease is renewed at once, which also counts from its send time.
    server.on("/etcdserverpb.Lease/LeaseKeepAlive", (call, message) => {
      receivedMs = performance.now();
      const { ID } = LeaseKeepAliveRequest.decode(message);
      const answer = LeaseKeepAliveResponse.encode({ header: server.header, ID, TTL: 4n }).finish();
      setTimeout(() => call.send(answer), 500);
    });
    const lease = await client.lease.open({ ttl: "4s" });
    assert(lease.deadlineMs <= receivedMs + 3000);
    lease.detach();
  });

  test("single keepalives are retried while a member is unavailable", async () => {
    await using server = await ScriptedServer.start();
    await using client = await connect({ endpoints: server.endpoint, ...fastClient, ...lenientLiveness });
    server.on("/etcdserverpb.Lease/LeaseGrant", (call, request) => {
      const { ID } = LeaseGrantRequest.decode(request);
      // Slow enough that `open` renews the lease.
      setTimeout(
        () => call.answer(LeaseGrantResponse.encode({ header: server.header, ID, TTL: 4n, error: "" }).finish()),
        500,
      );
    });
    let count = 0;
    server.on("/etcdserverpb.Lease/LeaseKeepAlive", (call, request) => {
      const { ID } = LeaseKeepAliveRequest.decode(request);
      if (++count % 2 === 1) call.end(14, "etcdserver: no leader");
      else call.send(LeaseKeepAliveResponse.encode({ header: server.header, ID, TTL: 60n }).finish());
    });
    (await client.lease.open({ ttl: "4s" })).detach();
    (await client.lease.adopt(1n)).detach();
    assert.deepEqual(await client.lease.keepAliveOnce(1n), { ttlMs: 60_000 });
    assert.equal((await client.raw.keepAliveOnce(1n)).TTL, 60n);
    assert.equal(count, 8);
  });

  test("keepalives come at a third of the TTL at the latest, one at a time", () =>
    scripted(
      12,
      (world, id, call) => setTimeout(() => call.send(renewal(world, id, 12)), 50),
      async ({ client, keepAlives }) => {
        let isLate = true;
        for (let attempt = 0; isLate && attempt < 5; attempt++) {
          const lease = await client.lease.open({ ttl: "12s" });
          const states: string[] = [];
          lease.onStateChange((state) => states.push(state));
          // Each response advances the deadline by the interval between the keepalives.
          const deadlines = [lease.deadlineMs];
          await waitFor("several keepalives have arrived", () => {
            if (lease.deadlineMs !== deadlines.at(-1)) deadlines.push(lease.deadlineMs);
            return states.length > 0 || deadlines.length === 4;
          });
          // A late keepalive is resent at once, so such a run does not show the regular interval.
          isLate = states.length > 0;
          lease.detach();
          if (isLate) continue;
          const gaps = deadlines.slice(1).map((deadline, index) => deadline - deadlines[index]!);
          // Checks only that keepalives are not too frequent.
          assert(
            gaps.every((gap) => gap >= (12_000 / 3) * 0.8 - 1),
            `${gaps}`,
          );
          const calls = keepAlives.filter(({ id }) => id === lease.id).map(({ call }) => call);
          assert.equal(new Set(calls).size, 1, "one stream");
        }
        assert(!isLate, "keepalives were late every time");
      },
    ));

  test("a response with TTL 0 loses only its own lease", () =>
    scripted(
      12,
      (world, id, call) => call.send(renewal(world, id, id === 1n ? 0 : 12)),
      async ({ client }) => {
        const gone = await client.lease.open({ ttl: "12s", id: 1n });
        const kept = await client.lease.open({ ttl: "12s", id: 2n });
        await waitFor("one is lost", () => gone.state === "lost");
        assert.equal(gone.lost?.reason, "notFound");
        await untilRenewed(kept);
        assert.deepEqual([kept.lost, gone.state], [undefined, "lost"]);
      },
    ));

  test("an unsolicited keepalive response is ignored", () =>
    scripted(
      12,
      (world, id, call) => {
        // An old stream or a faulty server could repeat a response, which must not extend the lease.
        call.send(renewal(world, id, 12));
        call.send(renewal(world, id, 1000));
        call.send(renewal(world, 77n, 1000));
      },
      async ({ client }) => {
        const lease = await client.lease.open({ ttl: "12s" });
        await untilRenewed(lease);
        await sleep(100);
        assert.equal(lease.ttlMs, 12_000);
      },
    ));
}

describe("leases", { concurrency: true }, () => {
  eachTarget(againstServers, { isConcurrent: true });
  describe("clocks", { concurrency: true }, clocks);
});

// These tests run sequentially, because they stall the event loop or change the clock.
test("after a stall of the event loop the loss is seen before anything else runs", () =>
  scripted(
    8,
    (world, id, call) => call.send(renewal(world, id, 8)),
    async ({ client }) => {
      const lease = await client.lease.open({ ttl: "8s" });
      await untilRenewed(lease);
      const seen: boolean[] = [];
      lease.signal.addEventListener("abort", () => seen.push(true));
      const stalled = new Promise<void>((resolve) => {
        setTimeout(() => {
          stall(lease.deadlineMs - performance.now() + 200);
          // Runs right after the stall, before any timer or I/O callback.
          seen.push(lease.signal.aborted, lease.state === "lost", lease.remainingMs() === 0);
          assert.throws(() => lease.throwIfLost(), LeaseLostError);
          resolve();
        }, 10);
      });
      await stalled;
      assert.deepEqual(seen, [true, true, true, true], "the abort came first, from reading `aborted`");
      assert.equal(lease.lost?.reason, "deadline");
      // A response that was buffered during the stall does not revive the lease.
      await sleep(300);
      assert.equal(lease.state, "lost");
    },
  ));

test("a stall that ends before the deadline does not lose the lease", () =>
  scripted(
    12,
    (world, id, call) => call.send(renewal(world, id, 12)),
    async ({ client }) => {
      const lease = await client.lease.open({ ttl: "12s" });
      await untilRenewed(lease);
      stall(3600);
      assert.equal(lease.signal.aborted, false);
      await untilRenewed(lease);
    },
  ));

test("a wall clock jump alone does not lose the lease", () =>
  scripted(
    9,
    (world, id, call) => call.send(renewal(world, id, 9)),
    async ({ client }) => {
      const lease = await client.lease.open({ ttl: "9s" });
      const realNow = Date.now;
      try {
        Date.now = () => realNow() + 3_600_000;
        assert.equal(lease.state, "suspended", "as after a sleep of the machine: ask before believing");
        await waitFor("a keepalive was sent", () => lease.state === "held");
        Date.now = () => realNow() - 3_600_000;
        assert.equal(lease.state, "held");
        await untilRenewed(lease);
      } finally {
        Date.now = realNow;
      }
    },
  ));
