// Tests of where calls by name go when instances are unreachable, ask for a pause, or leave their zone short of capacity.
import assert from "node:assert/strict";
import { type LoadBalancingOptions, Registry, type Resolver } from "../../recipes/index.ts";
import type { Attempt } from "../../recipes/registry/calls/connection-race.ts";
import { ServiceCaller, type ServiceCallOptions, toCallPolicy } from "../../recipes/registry/calls/service-caller.ts";
import { rejection } from "../sdk/harness.ts";
import { type Simulation, simulate } from "../support/simulation.ts";
import { sleep } from "../support/wait.ts";
import { inOrder, tally } from "./backends.ts";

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
  type Respond = (host: string) => Attempt | Promise<Attempt>;
  const call = async (respond: Respond, isRepeatable = true, route = "/"): Promise<string> => {
    const attempt = async ({ host }: { readonly host: string }): Promise<Attempt> => {
      visited.push(host);
      return respond(host);
    };
    return (await caller.run({ isRepeatable, route, signal: undefined, attempt })).end;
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

const pausing = (delayMs: number): Attempt => ({ end: "unavailable", pushback: { reason: "unavailable", delayMs } });

simulate("instances that ask for a pause get no call until it ends, however many they are", async (simulation) => {
  const { call, visited } = await startCaller(simulation, ["a", "b", "c"], { strategy: inOrder });
  assert.equal(await call(() => pausing(30_000), false), "unavailable");
  assert.equal(await call((host) => (host === "b" ? pausing(3_600_000) : { end: "success" })), "success");
  assert.deepEqual(visited.splice(0), ["a", "b", "c"]);
  await sleep(29_000);
  assert.equal(await call(() => ({ end: "reset" })), "reset");
  assert.deepEqual(visited.splice(0), ["c", "c", "c"]);
  await sleep(1000);
  await call(() => pausing(60_000), false);
  await sleep(30_000);
  await call(() => ({ end: "success" }));
  assert.deepEqual(visited, ["a", "b"], "a pause lasts at most a minute");
});

simulate("if all instances are paused, a call waits for up to a second or fails unsent", async (simulation) => {
  const { call, visited } = await startCaller(simulation, ["a", "b"]);
  assert.equal(await call(() => pausing(30_000)), "unavailable");
  const error = await rejection(call(() => ({ end: "success" })));
  assert.match(error.message, /every instance has asked for a pause.*30 s/);
  assert.equal((error as { readonly code?: string }).code, "NO_INSTANCES");
  assert.equal(visited.length, 2);
  await sleep(29_500);
  assert.equal(await call(() => ({ end: "success" })), "success");
});

simulate("one route that pauses every instance does not stop the other routes", async (simulation) => {
  const { call, visited } = await startCaller(simulation, ["a", "b", "c"]);
  const succeed = (route: string) => call(() => ({ end: "success" }), true, route);
  await call(() => pausing(60_000), true, "/reports/0");
  assert.equal(visited.length, 3);
  assert.equal(await succeed("/invoices"), "success");
  assert.match((await rejection(succeed("/reports/0"))).message, /asked for a pause/);
  for (let id = 1; id <= 10; id++) await call(() => pausing(60_000), true, `/reports/${id}`);
  assert.equal(visited.length, 14, "a call that is told to pause is not retried on a paused instance");
  assert.equal(await succeed("/invoices"), "success");
});

simulate("a dead instance does not keep other routes from the paused instances", async (simulation) => {
  const { call } = await startCaller(simulation, ["dead", "live"]);
  const callWith = (result: Attempt, route: string) =>
    call((name) => (name === "dead" ? { end: "unreachable" } : result), true, route);
  await callWith(pausing(60_000), "/reports");
  for (let count = 0; count < 5; count++) assert.equal(await callWith({ end: "success" }, "/invoices"), "success");
  assert.equal(await callWith({ end: "success" }, "/reports"), "unreachable");
});

simulate("a service that asks five routes for a pause and serves none gets no more calls", async (simulation) => {
  const { call, visited } = await startCaller(simulation, ["a"]);
  for (const route of numbered("/", 5)) await call(() => pausing(30_000), true, route);
  assert.match((await rejection(call(() => ({ end: "success" }), true, "/5"))).message, /asked for a pause/);
  assert.equal(visited.length, 5);
});

simulate("paths that differ only in an ID count as one of those five routes", async (simulation) => {
  const { call } = await startCaller(simulation, ["a"]);
  const succeed = (route: string) => call(() => ({ end: "success" }), true, route);
  for (const route of numbered("/v1/orders/", 5)) await call(() => pausing(30_000), true, route);
  assert.match((await rejection(succeed("/v1/orders/5"))).message, /asked for a pause/);
  assert.equal(await succeed("/v1/invoices/5"), "success");
  await sleep(30_000);
  for (const name of "abcde") await call(() => pausing(30_000), true, `/v1/${name}/1`);
  assert.match((await rejection(succeed("/v1/invoices/5"))).message, /asked for a pause/);
});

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

simulate("run honors the Retry-After of an error, and a rate limit cannot stop the service", async (simulation) => {
  const registry = new Registry(await simulation.connect());
  for (const host of ["a", "b"]) await registry.register({ service, address: `${host}:1` });
  const hostsOf = async (resolver: Resolver) => Object.keys(await tally(4, () => resolver.run(async (to) => to.host)));
  const fail = (resolver: Resolver, response: object) => rejection(resolver.run(() => Promise.reject({ response })));
  const date = "Sun, 06 Nov 1994 08:49:00 GMT";
  for (const response of [
    { status: 503, headers: { "retry-after": "30" } },
    { status: 503, headers: new Headers({ date, "retry-after": "Sun, 06 Nov 1994 08:49:30 GMT" }) },
    { statusCode: 503, headers: { date, "retry-after": "Sun Nov  6 08:49:30 1994" } },
    { status: 429, headers: { "retry-after": "30" } },
  ]) {
    await using resolver = await registry.resolve(service, { strategy: inOrder });
    await fail(resolver, response);
    await sleep(29_000);
    assert.deepEqual(await hostsOf(resolver), ["b"], JSON.stringify(response));
    await sleep(1001);
    assert.deepEqual(await hostsOf(resolver), ["a"]);
  }
  for (const [status, value] of [
    [429, "30"],
    [500, "30"],
    [503, "soon"],
    [503, "-5"],
  ] as const) {
    await using resolver = await registry.resolve(service);
    for (let index = 0; index < 2; index++) await fail(resolver, { status, headers: { "retry-after": value } });
    assert.notDeepEqual(await hostsOf(resolver), []);
  }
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
  for (let ejected = 0; ejected < 3; ) {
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
