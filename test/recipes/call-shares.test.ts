// Checks the share of the calls that each instance gets: for each strategy, lifetime of a caller, and kind of failure.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Registry } from "../../recipes/index.ts";
import type { Attempt, AttemptEnd } from "../../recipes/registry/calls/connection-race.ts";
import { ServiceCaller, type ServiceCallOptions, toCallPolicy } from "../../recipes/registry/calls/service-caller.ts";
import type { ServiceEndpoint } from "../../recipes/registry/catalog/endpoint.ts";
import { Balancer } from "../../recipes/registry/resolver/balancer.ts";
import { systemClock } from "../../sdk/internal/clock.ts";
import { systemRandom } from "../../sdk/internal/random.ts";
import { createRandom } from "../../server/lib/random.ts";
import { type Simulation, simulate } from "../support/simulation.ts";
import { sleep } from "../support/wait.ts";

const strategies = ["weighted", "leastPending", "consistentHash", "roundRobin", "random"] as const;
const range = (length: number): number[] => Array.from({ length }, (_, index) => index);

for (const strategy of strategies) {
  test(`${strategy} gives the expected shares, however few calls each caller makes`, () => {
    const source = createRandom(1);
    const timing = { clock: systemClock, random: { ...systemRandom, next: () => source.next() } };
    const calls = 1200;
    const differences: string[] = [];
    const check = (weights: number[], expected: number[], preferredZones: string[]): void => {
      const endpoints = weights.map((weight, port) => ({
        weight,
        port,
        key: `${port}`,
        incarnation: `${port}`,
        zone: `${port}`,
      }));
      for (const callsEach of [1, 2, 5, calls]) {
        const counts = weights.map(() => 0);
        for (const caller of range(calls / callsEach)) {
          const balancer = new Balancer(timing, { strategy, preferredZones }, () => undefined);
          balancer.update(endpoints as unknown as ServiceEndpoint[]);
          for (const call of range(callsEach)) {
            const { endpoint, end } = balancer.pick(`${caller} ${call}`, undefined, "/")!;
            counts[endpoint.port!]! += 1;
            end("success");
          }
        }
        const total = expected.reduce((sum, each) => sum + each);
        const isExpected = counts.every((count, index) => {
          const share = expected[index]! / total;
          return Math.abs(count - calls * share) <= 4 * Math.sqrt(calls * share * (1 - share));
        });
        if (!isExpected)
          differences.push(`weights ${weights}, zones [${preferredZones}], ${callsEach} each: ${counts}`);
      }
    };
    for (const weights of [
      [1, 1, 1],
      [3, 1],
      [95, 5],
      [0.2, 0.3, 0.5],
      [2, 0, 1, 1],
    ]) {
      check(weights, strategy === "roundRobin" || strategy === "random" ? weights.map(Math.sign) : weights, []);
    }
    check([1, 2], [70, 30], ["0"]);
    assert.equal(differences.length, 0, differences.join("\n"));
  });
}

/** How long an instance takes, and how the attempt then ends. */
type Respond = (host: string) => readonly [delayMs: number, end: AttemptEnd];
const healthy: Respond = () => [5, "success"];

/** Registers `size` instances. Returns a factory of callers whose ejections last, so that they can be observed. */
async function startService(simulation: Simulation, size: number) {
  const registry = new Registry(await simulation.connect());
  for (const index of range(size))
    await registry.register({ service: "s", address: `h${index}:1`, zone: `z${index >> 1}` });
  return (options: ServiceCallOptions) => {
    const policy = toCallPolicy({ ejection: { duration: "1h", maxDuration: "1h" }, ...options });
    const caller = new ServiceCaller("s", policy, (name, given) => registry.createResolver(name, given));
    const call = (respond: Respond, user: number, overrides: object = {}) =>
      caller.run({
        isRepeatable: true,
        route: "/",
        affinity: String(user),
        signal: undefined,
        ...overrides,
        attempt: async ({ host }) => {
          const [delayMs, end] = respond(host);
          await sleep(delayMs);
          return { end, host };
        },
      });
    const hostsOfUsers = () => Promise.all(range(60).map(async (user) => (await call(healthy, user)).host));
    return { call, hostsOfUsers };
  };
}

simulate("an instance that hangs is ejected after three aborts", async (simulation) => {
  const createCaller = await startService(simulation, 3);
  for (const strategy of strategies) {
    for (const timeoutMs of [100, 500, 5000]) {
      const { call } = createCaller({ strategy });
      let aborts = 0;
      for (const user of range(90)) {
        const { end } = await call((host) => (host === "h0" ? [timeoutMs, "canceled"] : healthy(host)), user);
        if (end === "canceled") aborts += 1;
      }
      // A short wait counts only if another instance has responded since the last one, which chance can delay.
      const max = timeoutMs < 1000 ? 10 : 3;
      assert(aborts >= 3 && aborts <= max, `${strategy}, ${timeoutMs} ms: ${aborts} aborts`);
    }
  }
});

simulate("an instance that hangs is ejected although no two calls have the same route", async (simulation) => {
  const { call, hostsOfUsers } = (await startService(simulation, 3))({});
  for (const user of range(30))
    await call((host) => (host === "h0" ? [300, "canceled"] : healthy(host)), user, { route: "/a".repeat(user) });
  assert.deepEqual(new Set(await hostsOfUsers()), new Set(["h1", "h2"]));
});

simulate("ordinary cancellations eject no instance", async (simulation) => {
  const createCaller = await startService(simulation, 3);
  const after =
    (ms: number): Respond =>
    () => [ms, "canceled"];
  type Pattern = (call: ReturnType<typeof createCaller>["call"], index: number) => Promise<unknown>;
  const patterns: Record<string, Pattern> = {
    atOnce: (call, index) => call(index % 3 === 0 ? after(2) : healthy, index),
    everyCall: (call, index) => call(after(300), index),
    typeAhead: (call, index) => call(index % 10 === 0 ? () => [300, "success"] : after(150), index),
    slowRoute: (call, index) =>
      index % 2 && index < 14 ? call(after(150), 0, { route: "/search" }) : call(healthy, index),
    batch: (call, index) => Promise.all(range(index === 0 ? 60 : 0).map((user) => call(after(3000), user))),
    besideSuccesses: (call) => Promise.all(range(20).map((user) => call(user === 0 ? after(1500) : healthy, user))),
    streams: (call, index) => call(after(1500), index, { isStream: true }),
  };
  for (const strategy of strategies) {
    for (const [name, pattern] of Object.entries(patterns)) {
      const { call, hostsOfUsers } = createCaller({ strategy });
      for (const index of range(30)) await pattern(call, index);
      assert.equal(new Set(await hostsOfUsers()).size, 3, `${strategy}, ${name}`);
    }
  }
});

for (const size of [2, 3, 6]) {
  simulate(`a route that fails on all of ${size} instances moves no sticky user`, async (simulation) => {
    const createCaller = await startService(simulation, size);
    for (const end of ["unavailable", "error"] as const) {
      for (const isRepeatable of [true, false]) {
        for (const hasId of [false, true]) {
          const { call, hostsOfUsers } = createCaller({ strategy: "consistentHash" });
          const hosts = await hostsOfUsers();
          const fail = (user: number) =>
            call(() => [5, end], user, { isRepeatable, route: `/broken/${hasId ? user : ""}` });
          for (const _ of range(3)) await call(() => [5, end], 0, { isRepeatable, route: "/orders/7" });
          await call(
            healthy,
            hosts.findIndex((host) => host !== hosts[0]),
            { route: "/orders/8" },
          );
          assert.deepEqual(await hostsOfUsers(), hosts, `${end} for one ID`);
          if (end === "unavailable") for (const _ of range(20)) await fail(0);
          assert.deepEqual(await hostsOfUsers(), hosts, `${end} for one user`);
          for (const host of new Set(hosts)) {
            await fail(hosts.indexOf(host));
            assert.deepEqual(await hostsOfUsers(), hosts, `${end} once`);
          }
          for (const user of range(60)) await fail(user);
          assert.deepEqual(await hostsOfUsers(), hosts, `${end} in a row`);
        }
      }
    }
  });
}

simulate("instances that alone are unavailable are ejected, even if they are a whole zone", async (simulation) => {
  const createCaller = await startService(simulation, 4);
  for (const strategy of strategies) {
    for (const preferredZones of [[], ["z0"]]) {
      for (const isRepeatable of [true, false]) {
        const { call, hostsOfUsers } = createCaller({ strategy, preferredZones });
        for (const user of range(60))
          await call((host) => [5, host < "h2" ? "unavailable" : "success"], user, { isRepeatable });
        assert.deepEqual(new Set(await hostsOfUsers()), new Set(["h2", "h3"]), strategy);
      }
    }
  }
});

for (const pollMs of [12_000, 18_000]) {
  simulate(`a route that has taken ${pollMs} ms is hedged only when it takes much longer`, async (simulation) => {
    const registry = new Registry(await simulation.connect());
    for (const index of range(3)) await registry.register({ service: "s", address: `h${index}:1` });
    const caller = new ServiceCaller("s", toCallPolicy({}), (name, given) => registry.createResolver(name, given));
    const countRequests = async (route: string, delayMs: number): Promise<number> => {
      let requests = 0;
      await caller.run({
        ...{ route, isRepeatable: true, isHedgeable: true, signal: undefined, suspectAfterMs: 10_000 },
        attempt: (_, gate) =>
          new Promise<Attempt>((resolve) => {
            requests += 1;
            gate.connected(() => resolve({ end: "timeout" }));
            void sleep(delayMs).then(() => resolve({ end: "success", httpStatus: 200 }));
          }),
      });
      return requests;
    };
    assert.equal(await countRequests("/poll/0", pollMs), 2);
    for (const id of range(6)) assert.equal(await countRequests(`/poll/${id}`, id % 2 ? pollMs : 5), 1);
    assert.equal(await countRequests("/other", pollMs), 2);
    assert.equal(await countRequests("/poll/0", 3 * pollMs), 2);
    await sleep(20 * pollMs);
    assert.equal(await countRequests("/other", pollMs), 2);
  });
}

simulate("a single sticky user leaves an instance that fails all calls", async (simulation) => {
  const createCaller = await startService(simulation, 3);
  for (const [routes, maxFailures] of [
    [1, 35],
    [7, 5],
  ] as const) {
    const { call } = createCaller({ strategy: "consistentHash" });
    const { host: broken } = await call(healthy, 0);
    for (const index of range(maxFailures)) {
      const write = { isRepeatable: false, route: "/a".repeat(1 + (index % routes)) };
      await call((host) => [1000, host === broken ? "unavailable" : "success"], 0, write);
    }
    assert.notEqual((await call(healthy, 0)).host, broken, `${routes} routes`);
  }
});

simulate("an instance that fails only its writes is ejected", async (simulation) => {
  const createCaller = await startService(simulation, 3);
  for (const strategy of strategies) {
    for (const hasId of [false, true]) {
      const { call, hostsOfUsers } = createCaller({ strategy });
      for (const user of range(60)) {
        const write = { isRepeatable: false, route: `POST /orders/${hasId ? user : ""}` };
        await call((host) => [5, host === "h0" ? "unavailable" : "success"], user, write);
        await hostsOfUsers();
      }
      assert.deepEqual(new Set(await hostsOfUsers()), new Set(["h1", "h2"]), `${strategy}, ${hasId}`);
    }
  }
});
