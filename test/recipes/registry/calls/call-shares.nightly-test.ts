// Checks the share of the calls that each instance gets: for each strategy, lifetime of a caller, and kind of failure.
import assert from "node:assert/strict";
import { test } from "node:test";
import { systemRandom } from "../../../../lib/random.ts";
import { createRandom } from "../../../../lib/seeded-random.ts";
import { globalClock } from "../../../../lib/time/global-clock.ts";
import { Registry } from "../../../../recipes/index.ts";
import type { AttemptEnd } from "../../../../recipes/registry/calls/attempt.ts";
import {
  ServiceCaller,
  type ServiceCallOptions,
  toCallPolicy,
} from "../../../../recipes/registry/calls/service-caller.ts";
import type { ServiceEndpoint } from "../../../../recipes/registry/catalog/endpoint.ts";
import { Balancer } from "../../../../recipes/registry/resolver/balancer.ts";
import { type Simulation, simulate } from "../../../support/simulation.ts";
import { sleep } from "../../../support/wait.ts";
import { listStrategy } from "../resolver/list-strategy.ts";

const strategies = ["weighted", "leastPending", "consistentHash", "roundRobin", "random"] as const;
const range = (length: number): number[] => Array.from({ length }, (_, index) => index);

for (const strategy of strategies) {
  test(`${strategy} gives the expected shares, however few calls each caller makes`, () => {
    const source = createRandom(1);
    const timing = { clock: globalClock, random: { ...systemRandom, next: () => source.next() } };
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
          balancer.update(endpoints as unknown as ServiceEndpoint[], []);
          for (const call of range(callsEach)) {
            const { endpoint, end } = balancer.pick(`${caller} ${call}`, undefined)!;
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

/** Response times with a mean of 1, from a number in [0, 1). */
const responseTimes: Record<string, (draw: number) => number> = {
  steady: (draw) => 0.9 + 0.2 * draw,
  exponential: (draw) => -Math.log(1 - draw),
  "one in 50 is slow": (draw) => (draw < 0.02 ? 40 : 0.2),
};

/**
 * Returns the share of the calls that the last of equally fast instances gets.
 *
 * @param isOpen Whether calls arrive at random, instead of when another ends. `concurrency` is then their mean.
 * @param streams The calls that each other instance has had open since before the last one joined.
 */
function shareOfLast(
  weights: number[],
  concurrency: number,
  isOpen: boolean,
  timeOf: (draw: number) => number,
  streams: number,
): number {
  const source = createRandom(1);
  const random = { ...systemRandom, next: () => source.next() };
  const strategy = listStrategy("leastPending");
  const instances = weights.map((weight, index) => ({ key: String(index), weight, pending: streams, calls: 0 }));
  instances.at(-1)!.pending = 0;
  /** The call that ends first comes last. */
  const inFlight: { readonly end: number; readonly instance: { pending: number } }[] = [];
  const calls = 30_000;
  for (let count = 0, now = 0; count < calls; count++) {
    if (isOpen) now += -Math.log(1 - source.next()) / concurrency;
    else if (inFlight.length === concurrency) now = inFlight.at(-1)!.end;
    while (inFlight.length > 0 && inFlight.at(-1)!.end <= now) inFlight.pop()!.instance.pending -= 1;
    const instance = strategy(instances, undefined, random);
    instance.pending += 1;
    instance.calls += 1;
    const end = now + timeOf(source.next());
    inFlight.splice(inFlight.findLastIndex((call) => call.end > end) + 1, 0, { end, instance });
  }
  return instances.at(-1)!.calls / calls;
}

for (const weights of [
  [99, 1],
  [49.5, 49.5, 1],
  [...Array<number>(9).fill(11), 1],
  [95, 5],
  [3, 1],
  [1, 1, 1],
]) {
  test(`under concurrent load, the last of the weights ${weights} gets half to twice its share`, () => {
    const expected = weights.at(-1)! / weights.reduce((sum, weight) => sum + weight);
    const differences: string[] = [];
    for (const [name, timeOf] of Object.entries(responseTimes)) {
      for (const concurrency of [1, 2, 16, 64, 100, 200, 300]) {
        for (const isOpen of [false, true]) {
          for (const streams of expected < 0.1 ? [0, 120] : [0]) {
            const ratio = shareOfLast(weights, concurrency, isOpen, timeOf, streams) / expected;
            const load = `${name}, ${concurrency} calls, open ${isOpen}, ${streams} streams`;
            if (ratio < 0.5 || ratio > 2) differences.push(`${load}: ${ratio}`);
          }
        }
      }
    }
    assert.deepEqual(differences, []);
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

simulate("an instance that hangs is ejected after five aborts", async (simulation) => {
  const createCaller = await startService(simulation, 3);
  for (const strategy of strategies) {
    for (const timeoutMs of [100, 500, 5000]) {
      const { call } = createCaller({ strategy });
      let aborts = 0;
      for (const user of range(90)) {
        const { end } = await call((host) => (host === "h0" ? [timeoutMs, "canceled"] : healthy(host)), user);
        if (end === "canceled") aborts += 1;
      }
      assert(aborts === 5 || (aborts < 5 && strategy === "leastPending"), `${strategy}, ${timeoutMs} ms: ${aborts}`);
    }
  }
});

simulate("an instance that hangs gets few calls although no caller gives up", async (simulation) => {
  const { call } = (await startService(simulation, 3))({});
  let stuck = 0;
  for (const user of range(90)) {
    void call((host) => (host === "h0" ? [3_600_000 + stuck++, "success"] : healthy(host)), user);
    await sleep(20);
  }
  assert.equal(stuck, 1);
});

simulate(
  "with the default options, a canary with 1% of the weight gets 0.5 to 2% of concurrent calls",
  async (simulation) => {
    const registry = new Registry(await simulation.connect());
    for (const [host, weight] of Object.entries({ a: 33, b: 33, c: 33, canary: 1 }))
      await registry.register({ service: "s", address: `${host}:1`, weight });
    const { call } = (await startService(simulation, 0))({});
    const source = createRandom(1);
    let canaryCalls = 0;
    const respond: Respond = (host) => {
      if (host === "canary") canaryCalls += 1;
      return [1 + source.below(20), "success"];
    };
    await Promise.all(
      range(50).map(async (user) => {
        for (const _ of range(100)) await call(respond, user);
      }),
    );
    assert(canaryCalls >= 25 && canaryCalls <= 100, `${canaryCalls} of 5000`);
  },
);

simulate("no instance is ejected while most of them fail", async (simulation) => {
  const { call } = (await startService(simulation, 3))({ strategy: "weighted" });
  const hosts: string[] = [];
  for (const user of range(60)) hosts.push((await call(() => [5, "unavailable"], user, { isRepeatable: false })).host);
  assert.equal(new Set(hosts.slice(30)).size, 3);
});

simulate("a single sticky user leaves an instance that fails five calls", async (simulation) => {
  const { call } = (await startService(simulation, 3))({ strategy: "consistentHash" });
  const { host: broken } = await call(healthy, 0);
  for (const _ of range(5)) await call(() => [5, "unavailable"], 0, { isRepeatable: false });
  assert.notEqual((await call(healthy, 0)).host, broken);
});

simulate("instances that alone are unavailable are ejected, even if they are a whole zone", async (simulation) => {
  const createCaller = await startService(simulation, 4);
  // leastPending avoids them before they have failed five times.
  for (const strategy of strategies.filter((each) => each !== "leastPending")) {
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

simulate("leastPending does not prefer instances that fail fast", async (simulation) => {
  const { call } = (await startService(simulation, 3))({});
  const respond: Respond = (host) => (host === "h2" ? [100, "success"] : [1, "unavailable"]);
  const calls = range(200).map((user) => sleep(20 * user).then(() => call(respond, user, { isRepeatable: false })));
  const failed = (await Promise.all(calls)).filter(({ end }) => end !== "success").length;
  assert(failed < 80, `${failed} failed`);
});

test("an instance that hangs gets few calls, also if it is heavier than the others", () => {
  const source = createRandom(1);
  const random = { ...systemRandom, next: () => source.next() };
  for (const weights of [
    [1, 1],
    [1, 2],
    [1.1, 1],
    [2, 1],
    [2, 1, 1, 1],
    [4, 1, 1, 1, 1],
  ]) {
    const strategy = listStrategy("leastPending");
    const instances = weights.map((weight, index) => ({ key: String(index), weight, pending: 0 }));
    const hung = instances[0]!;
    for (let count = 0; count < 10_000; count++) if (strategy(instances, undefined, random) === hung) hung.pending += 1;
    assert(hung.pending <= 4, `${hung.pending} calls with the weights ${weights}`);
  }
});
