// Tests of where calls by name go when instances are unreachable, or leave their zone short of capacity.
import assert from "node:assert/strict";
import { onAbort } from "../../../../lib/async/abort.ts";
import { type LoadBalancingOptions, Registry, type Resolver } from "../../../../recipes/index.ts";
import type { Attempt, AttemptLimits } from "../../../../recipes/registry/calls/attempt.ts";
import {
  ServiceCaller,
  type ServiceCallOptions,
  toCallPolicy,
} from "../../../../recipes/registry/calls/service-caller.ts";
import { rejection } from "../../../sdk/harness.ts";
import { outage } from "../../../support/outage.ts";
import { type Simulation, simulate } from "../../../support/simulation.ts";
import { sleep, waitFor } from "../../../support/wait.ts";
import { inOrder, tally } from "../backends.ts";

const service = "billing";
const numbered = (prefix: string, count: number): string[] =>
  Array.from({ length: count }, (_, index) => `${prefix}${index}`);

/** Registers the hosts. `call` makes one call whose attempts end as `respond` says, and `visited` lists their hosts. */
async function startCaller(simulation: Simulation, hosts: readonly string[], options: ServiceCallOptions = {}) {
  const registry = new Registry(await simulation.connect());
  for (const host of hosts) await registry.register({ service, address: `${host}:1` });
  const caller = new ServiceCaller(service, toCallPolicy(options), (name, given) =>
    registry.createResolver(name, given),
  );
  const visited: string[] = [];
  type Respond = (host: string, limits: AttemptLimits) => Attempt | Promise<Attempt>;
  const call = async (respond: Respond, isRepeatable = true): Promise<string> => {
    const attempt = async ({ host }: { readonly host: string }, limits: AttemptLimits): Promise<Attempt> => {
      visited.push(host);
      return respond(host, limits);
    };
    return (await caller.run({ isRepeatable, signal: undefined, attempt })).end;
  };
  return { call, visited, registry };
}

for (const end of ["unreachable", "connectTimeout"] as const) {
  simulate(`concurrent calls with one attempt each get past ten instances that end as ${end}`, async (simulation) => {
    const hosts = [...numbered("dead", 10), ...numbered("live", 10)];
    const { call } = await startCaller(simulation, hosts, { retry: { maxAttempts: 1, budget: 0 } });
    const respond = async (host: string): Promise<Attempt> => {
      await sleep(100);
      return { end: host.startsWith("dead") ? end : "success" };
    };
    const ends = await Promise.all(Array.from({ length: 200 }, () => call(respond, false)));
    assert.deepEqual([...new Set(ends)], ["success"]);
  });
}

// Attempts limit the load on instances, and a failed connection causes none. A response tells the caller more than a
// later refused connection.
simulate("only requests that were sent use up attempts, and the last response is returned", async (simulation) => {
  const hosts = ["a-dead", "b-busy", "c-dead", "d-dead", "e-busy", "f-dead", "g-busy", "h-busy"];
  const { call, visited } = await startCaller(simulation, hosts, { strategy: inOrder });
  assert.equal(await call((host) => ({ end: host.endsWith("dead") ? "unreachable" : "unavailable" })), "unavailable");
  assert.deepEqual(visited.splice(0), hosts.slice(0, 7));
  await sleep(60_000);
  assert.equal(await call((host) => ({ end: host === "a-dead" ? "unavailable" : "unreachable" })), "unavailable");
  assert.deepEqual(visited, hosts);
});

simulate("the search for a connection is limited by the number of instances and by time", async (simulation) => {
  const { call, visited } = await startCaller(simulation, numbered("dead", 20));
  assert.equal(await call(() => ({ end: "unreachable" })), "unreachable");
  assert.deepEqual([new Set(visited).size, visited.splice(0).length], [20, 22]);
  assert.equal(await call(() => sleep(7000).then(() => ({ end: "connectTimeout" }))), "connectTimeout");
  assert.equal(visited.length, 7, "five within 30 s, and the two remaining attempts");
});

simulate(
  "a connection may take 1 s, and 5 s for the last instance, unless connectTimeout is set",
  async (simulation) => {
    const limitsOf = async (hosts: readonly string[], options: ServiceCallOptions): Promise<number[]> => {
      const { call } = await startCaller(simulation, hosts, options);
      const timeoutsMs: number[] = [];
      await call((_, { connectTimeoutMs }) => {
        timeoutsMs.push(connectTimeoutMs);
        return { end: "connectTimeout" };
      });
      return timeoutsMs;
    };
    assert.deepEqual(await limitsOf(["a", "b", "c"], {}), [1000, 1000, 5000]);
    assert.deepEqual(await limitsOf([], { connectTimeout: "2s" }), [2000, 2000, 2000]);
  },
);

simulate("retries stop once 20 have failed, and every 10 successful calls allow one more", async (simulation) => {
  const { call, visited } = await startCaller(simulation, ["a", "b"]);
  const attemptsAfter = async (successes: number): Promise<number> => {
    for (let count = 0; count < successes; count++) await call(() => ({ end: "success" }));
    visited.length = 0;
    await call(() => ({ end: "unavailable" }));
    return visited.length;
  };
  for (let count = 0; count < 20; count++) assert.equal(await attemptsAfter(0), 2);
  for (let round = 0; round < 30; round++) assert.deepEqual([await attemptsAfter(9), await attemptsAfter(1)], [1, 2]);
});

for (const hasOutage of [false, true]) {
  simulate(
    `an expiry moves a call only if an instance is left${hasOutage ? ", after an outage" : ""}`,
    async (simulation) => {
      const writer = await simulation.connect();
      const { client, proxy } = await simulation.start();
      const keyOf = (host: string): string => `services/${service}/${host}`;
      for (const host of "abc") await writer.kv.put(keyOf(host), JSON.stringify({ Op: 0, Addr: `${host}:1` }));
      const policy = toCallPolicy({ strategy: inOrder });
      const caller = new ServiceCaller(service, policy, (name, given) =>
        new Registry(client).createResolver(name, given),
      );
      const visited: string[] = [];
      const attempt = ({ host }: { readonly host: string }, { gone, mayRetry }: AttemptLimits) =>
        new Promise<Attempt>((resolve) => {
          visited.push(host);
          onAbort(gone, () => mayRetry(true) && resolve({ end: "reset" }));
          void sleep(60_000).then(() => resolve({ end: "success" }));
        });
      const calling = caller.run({ isRepeatable: true, signal: undefined, attempt });
      await sleep(1000);
      if (hasOutage) await outage(proxy, caller.resolver!);
      await waitFor("the list is current", () => caller.resolver!.staleForMs() === 0);
      await writer.kv.delete(keyOf("a"));
      await sleep(1000);
      await writer.kv.delete({ prefix: keyOf("") });
      assert.deepEqual([(await calling).end, visited], ["success", ["a", "b"]]);
    },
  );
}

simulate("calls fail 30 s after the client is closed, instead of using its last list", async (simulation) => {
  await new Registry(await simulation.connect()).register({ service, address: "a:1" });
  const { call, visited, registry } = await startCaller(simulation, []);
  const resolver = await registry.resolve(service);
  await call(() => ({ end: "success" }));
  await registry.client.close();
  await sleep(25_000);
  assert.equal(await call(() => ({ end: "success" })), "success");
  await sleep(5001);
  assert.match((await rejection(call(() => ({ end: "success" })))).message, /the client is closed/);
  assert.match((await rejection(resolver.run(async () => undefined))).message, /the client is closed/);
  assert.equal(visited.length, 2);
});

/** Registers instances whose hosts are their zone and a number. */
async function startZones(simulation: Simulation, sizes: Readonly<Record<string, number>>) {
  const registry = new Registry(await simulation.connect());
  const registrations = [];
  for (const [zone, size] of Object.entries(sizes)) {
    for (const host of numbered(zone, size)) {
      registrations.push(await registry.register({ service, address: `${host}:1`, zone }));
    }
  }
  const resolve = (options: LoadBalancingOptions = {}) =>
    registry.resolve(service, { preferredZones: ["a"], ...options });
  return { registrations, resolve };
}

const zoneShares = (resolver: Resolver) => tally(100, () => resolver.run(async ({ zone }) => zone!));

// The other zones are the measure, so a zone that is much smaller by design spills too. A remembered peak would be
// unknown to a new client, and would take a scale-down for a loss. The zone is picked before the instance, so that
// strategies that ignore weights obey the shares.
simulate("calls spill over in proportion to lost capacity, also for a client that starts later", async (simulation) => {
  const { registrations, resolve } = await startZones(simulation, { a: 10, b: 10 });
  const resolver = await resolve();
  const sharesAfterClosing = async (count: number) => {
    for (const registration of registrations.splice(0, count)) await registration.close();
    await sleep(100);
    return zoneShares(resolver);
  };
  assert.deepEqual(await sharesAfterClosing(2), { a: 100 });
  assert.deepEqual(await sharesAfterClosing(3), { a: 70, b: 30 });
  assert.deepEqual(await sharesAfterClosing(4), { a: 14, b: 86 });
  for (const strategy of ["weighted", "roundRobin", "leastPending"] as const) {
    const late = await resolve({ strategy });
    const { a9, ...remote } = await tally(500, () => late.run(async ({ host }) => host));
    assert.deepEqual([a9, Object.values(remote)], [70, Array(10).fill(43)], strategy);
  }
  await registrations[0]!.update({ weight: 8 });
  assert.deepEqual(await sharesAfterClosing(0), { a: 100 }, "capacity is weight");
  await registrations[0]!.update({ weight: 1 });
  for (const registration of registrations.splice(2)) await registration.close();
  assert.deepEqual(await sharesAfterClosing(0), { a: 100 }, "all zones have scaled down");
});

simulate("ejected instances are lost capacity, and a small second choice is not overloaded", async (simulation) => {
  const { resolve } = await startZones(simulation, { a: 4, b: 1, c: 13 });
  const resolver = await resolve({ preferredZones: ["a", "b"], ejection: { duration: "1h", maxDuration: "1h" } });
  // The cycle has 85 turns, and may begin anywhere.
  assert.deepEqual(await tally(85, () => resolver.run(async ({ zone }) => zone!)), { a: 68, b: 14, c: 3 });
  for (let ejected = 0; ejected < 3;) {
    const { endpoint, end } = resolver.pick();
    if (endpoint.zone === "a") ejected += 1;
    end(endpoint.zone === "a" ? "unreachable" : "success");
  }
  const { a, b } = await zoneShares(resolver);
  assert(Math.abs(a! - 20) <= 1 && Math.abs(b! - 20) <= 1, `${a} and ${b}`);
});

simulate("an affinity keeps its instance while calls spill over", async (simulation) => {
  const { resolve } = await startZones(simulation, { a: 2, b: 6 });
  const [first, second] = [
    await resolve({ strategy: "consistentHash" }),
    await resolve({ strategy: "consistentHash" }),
  ];
  const hostsOf = (resolver: Resolver) => numbered("user", 200).map((user) => resolver.pick(user).endpoint.host);
  const hosts = hostsOf(first);
  second.pick("another");
  assert.deepEqual(hostsOf(second), hosts);
  assert.equal(new Set(hosts).size, 8);
});
