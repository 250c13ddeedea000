// Many calls at once: the work that they share, the limits on what is in flight, and what must not wait behind them.
import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { test } from "node:test";
import { PutResponse } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { Mutex, openSession, Registry } from "../../../recipes/index.ts";
import { connect, type QuorateError } from "../../../sdk/index.ts";
import type { Dial } from "../../../sdk/internal/transport.ts";
import { quorateTarget } from "../../support/server-under-test.ts";
import { type Simulation, simulate } from "../../support/simulation.ts";
import { sleep } from "../../support/wait.ts";
import { lenientLiveness } from "../harness.ts";

/** Counts what reaches the transport, by method name. */
class Traffic {
  readonly started = new Map<string, number>();
  inFlight = 0;
  maxInFlight = 0;
  /** Replaces each response. */
  rewrite = (_path: string, response: Uint8Array): Uint8Array => response;

  /** @param maxStreams Replaces the server's stream limit, so that a small burst exceeds it. */
  dial(inner: Dial, maxStreams?: number): Dial {
    return (url, grpc) => async (signal, onDisconnect) => {
      const transport = await inner(url, grpc)(signal, onDisconnect);
      if (maxStreams !== undefined) Object.defineProperty(transport, "maxStreams", { value: maxStreams });
      const [unary, stream] = [transport.unary.bind(transport), transport.stream.bind(transport)];
      transport.unary = (request) => {
        this.#count(request.path);
        // Slow calls start health checks, which have no queue.
        if (request.path.startsWith("/grpc.health.")) return unary(request);
        this.maxInFlight = Math.max(this.maxInFlight, ++this.inFlight);
        const call = unary(request);
        const response = call.response.finally(() => this.inFlight--);
        return { response: response.then((bytes) => this.rewrite(request.path, bytes)), cancel: () => call.cancel() };
      };
      transport.stream = (path, ...others) => {
        this.#count(path);
        return stream(path, ...others);
      };
      return transport;
    };
  }

  #count(path: string): void {
    const name = path.slice(path.lastIndexOf("/") + 1);
    this.started.set(name, (this.started.get(name) ?? 0) + 1);
  }
}

/** Starts a client without background calls, whose server allows 64 streams. */
async function setUp({ start, route, world }: Simulation, maxStreams = 64) {
  const traffic = new Traffic();
  const routes = [...world.members.values()].map((member) => route(member));
  // This client only lends its network to the one under test.
  const { faults, client: lender } = await start();
  const { client } = await start({
    endpoints: routes.map(({ endpoint }) => endpoint),
    loadBalancingPolicy: "pickFirst",
    followMembership: false,
    dial: traffic.dial(faults.dial, maxStreams),
  });
  await client.kv.put("warm", "up");
  traffic.started.clear();
  return { client, traffic, first: routes[0]!, observer: lender };
}

const times = <T>(length: number, call: (index: number) => T): T[] => Array.from({ length }, (_, i) => call(i));

/** Counts the results, as `ok` or `CODE outcome`. */
async function tally(calls: readonly Promise<unknown>[]): Promise<Record<string, number>> {
  const counts: Record<string, number> = {};
  for (const result of await Promise.allSettled(calls)) {
    const error = result.status === "rejected" ? (result.reason as QuorateError) : undefined;
    const name = error === undefined ? "ok" : `${error.code} ${error.outcome}`;
    counts[name] = (counts[name] ?? 0) + 1;
  }
  return counts;
}

simulate("writes after an idle period share a health check, and keep their own timeouts and signals", async (sim) => {
  const { client, traffic, first } = await setUp(sim);
  await sleep(2000);
  first.delay(100);
  const controller = new AbortController();
  const results = tally([
    client.kv.put("early", "v", { timeout: 10 }),
    client.kv.put("aborted", "v", { signal: controller.signal }),
    ...times(100, (i) => client.kv.put(`key/${i}`, "v")),
  ]);
  controller.abort();
  assert.deepEqual(await results, { "TIMEOUT notApplied": 1, "ABORTED notApplied": 1, ok: 100 });
  assert.deepEqual(Object.fromEntries(traffic.started), { Check: 1, Put: 100 });
});

simulate("a burst on a half-open connection moves to another member after one health check", async (sim) => {
  const { client, traffic, first } = await setUp(sim);
  await sleep(2000);
  first.blackhole();
  assert.deepEqual(await tally(times(100, (i) => client.kv.put(`key/${i}`, "v"))), { ok: 100 });
  assert(traffic.started.get("Check")! <= 3, "at most the writes' check, the watchdog's and the new handshake's");
});

simulate("a pause of the member during a burst does not raise the number of calls in flight", async (sim) => {
  const { client, traffic, first } = await setUp(sim, 10_000);
  const { process } = first.member.life!;
  process.pause();
  const results = tally(times(1500, (i) => client.kv.get(`key/${i}`, { serializable: true })));
  await sleep(1100);
  process.resume();
  assert.deepEqual([await results, traffic.maxInFlight], [{ ok: 1500 }, 1024]);
});

simulate("calls that end while they wait are not applied, and are never sent", async (sim) => {
  const { client, traffic, first, observer } = await setUp(sim);
  for (const code of ["TIMEOUT", "ABORTED", "CLOSED"]) {
    const controller = new AbortController();
    const options = { signal: controller.signal, timeout: 500 };
    await client.kv.get("recent");
    first.blackhole("toClient");
    traffic.started.clear();
    const results = tally(times(100, (i) => client.kv.put(`${code}/${i}`, "v", options)));
    await sleep(300);
    assert.equal(getEventListeners(controller.signal, "abort").length, 1);
    if (code === "ABORTED") controller.abort();
    if (code === "CLOSED") await client.close();
    assert.deepEqual(await results, { [`${code} unknown`]: 32, [`${code} notApplied`]: 68 });
    assert.equal(getEventListeners(controller.signal, "abort").length, 0);
    first.heal();
    await sleep(200);
    assert.deepEqual([traffic.started.get("Put"), await observer.kv.count({ prefix: `${code}/` })], [32, 32]);
  }
});

simulate("waiting calls go to another member when the connection is lost, within the same limit", async (sim) => {
  const { client, traffic, first, observer } = await setUp(sim);
  first.blackhole("toServer");
  const results = tally(times(100, (i) => client.kv.put(`key/${i}`, "v")));
  await sleep(100);
  first.refuse();
  assert.deepEqual(await results, { "INDETERMINATE unknown": 32, ok: 68 });
  assert.deepEqual([await observer.kv.count({ prefix: "key/" }), traffic.maxInFlight], [68, 32]);
});

simulate("releases, deregistrations, renewals and revokes do not wait behind a burst", async (sim) => {
  const { client, traffic, first } = await setUp(sim, 16);
  const session = await openSession(client);
  const lock = await new Mutex(client, "lock", { session }).acquire();
  const instance = await new Registry(client, { session }).register({ service: "api", address: "a:1" });
  first.delay(50);
  const results = tally(times(200, (i) => client.kv.put(`key/${i}`, "v")));
  await lock.release();
  await instance.close();
  await client.lease.keepAliveOnce(session.id);
  await session.close();
  assert(traffic.started.get("Put")! < 100);
  assert.deepEqual(await results, { ok: 200 });
});

simulate("large requests are limited by their size, and do not delay small ones", async (sim) => {
  const { client, traffic, first } = await setUp(sim, 10_000);
  first.blackhole("toServer");
  const value = "v".repeat(1024 * 1024);
  const results = tally([...times(10, () => client.kv.put("large", value)), client.kv.get("small")]);
  await sleep(100);
  assert.deepEqual(Object.fromEntries(traffic.started), { Put: 4, Range: 1 });
  await client.close();
  await results;
});

simulate("single keepalives do not open a stream each at once", async (sim) => {
  const { client, traffic, first } = await setUp(sim);
  const { id } = await client.lease.grant({ ttl: "1m" });
  first.blackhole();
  const results = tally(times(100, () => client.lease.keepAliveOnce(id)));
  await sleep(100);
  assert.equal(traffic.started.get("LeaseKeepAlive"), 8);
  first.heal();
  assert.deepEqual(await results, { ok: 100 });
});

simulate("responses with an old revision share the check of the store", async (sim) => {
  const { client, traffic } = await setUp(sim, 10_000);
  traffic.rewrite = (path, bytes) => {
    if (!path.endsWith("/Put")) return bytes;
    const response = PutResponse.decode(bytes);
    return PutResponse.encode({ ...response, header: { ...response.header!, revision: 1n } }).finish();
  };
  assert.deepEqual(await tally(times(100, (i) => client.kv.put(`key/${i}`, "v"))), { ok: 100 });
  assert(traffic.started.get("Txn")! < 20, `${traffic.started.get("Txn")} checks`);
});

test("a burst without a pipeline leaves half of the server's streams free", async () => {
  await using server = await quorateTarget().start({ args: ["--max-concurrent-streams=40"] });
  const traffic = new Traffic();
  const dial = traffic.dial((_url, grpc) => grpc);
  const options = { pipeline: false, followMembership: false, requestTimeout: "120s", ...lenientLiveness } as const;
  await using client = await connect({ endpoints: server.endpoint, dial, ...options });
  assert.deepEqual(await tally(times(200, (i) => client.kv.put(`key/${i}`, "v"))), { ok: 200 });
  assert.equal(traffic.maxInFlight, 20);
});
