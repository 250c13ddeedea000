// A member hangs or is partitioned from its peers, while the client reaches it directly or through a balancer.
import assert from "node:assert/strict";
import { Mutex } from "../../../recipes/index.ts";
import type { ClientOptions } from "../../../sdk/index.ts";
import type { Balancer } from "../../robustness/sim/recipes/balancer.ts";
import type { Route } from "../../robustness/sim/recipes/client-network.ts";
import type { SimMember } from "../../robustness/sim/sim-member.ts";
import { leaderOf } from "../../robustness/sim/world.ts";
import { type Simulation, simulate } from "../../support/simulation.ts";
import { sleep, waitFor } from "../../support/wait.ts";

const keepAlivePath = "/etcdserverpb.Lease/LeaseKeepAlive";

const followersOf = ({ world }: Simulation): SimMember[] =>
  [...world.members.values()].filter((member) => member !== leaderOf(world));

function partition({ world: { network, members } }: Simulation, member: SimMember): void {
  for (const id of members.keys()) {
    network.cut(member.id, id);
    network.cut(id, member.id);
  }
}

const leaderLoss = (member: SimMember): Promise<unknown> =>
  waitFor("the member has no leader", () => member.life!.core!.replica.roleState.leader === undefined);

const routeTo = (balancer: Balancer, member: SimMember): Route =>
  balancer.routes.find((route) => route.member === member)!;

/** Makes the balancer choose `route` for the next `count` connections, or calls to `path`, as a random one may. */
function choose(balancer: Balancer, route: Route, count: number, path?: string): void {
  const pick = balancer.pick.bind(balancer);
  let left = count;
  balancer.pick = (picked) => (picked === path && left-- > 0 ? route : pick(picked));
}

/** Returns the simulated time that `promise` takes. */
async function elapsedMs({ world: { scheduler } }: Simulation, promise: Promise<unknown>): Promise<number> {
  const startMs = scheduler.nowMs;
  await promise;
  return scheduler.nowMs - startMs;
}

simulate("a lock outlives a hung member that a TCP balancer chooses five more times", async (simulation) => {
  const balancer = simulation.balancer("tcp");
  const hung = routeTo(balancer, followersOf(simulation)[0]!);
  choose(balancer, hung, 6);
  const client = await simulation.connect({ endpoints: balancer.endpoint, followMembership: false });
  const lock = await new Mutex(client, "lock").acquire();
  // Shortly before the first keepalive is due, so that the least time is left.
  await sleep(3900);
  hung.blackhole();
  await sleep(30_000);
  assert.equal(lock.signal.aborted, false);
});

simulate("a lock outlives a hung member that an HTTP/2 proxy chooses for five more streams", async (simulation) => {
  const balancer = simulation.balancer("http2");
  const hung = routeTo(balancer, followersOf(simulation)[0]!);
  choose(balancer, hung, 6, keepAlivePath);
  const client = await simulation.connect({ endpoints: balancer.endpoint, followMembership: false });
  const lock = await new Mutex(client, "lock").acquire();
  await sleep(6000);
  hung.blackhole();
  await sleep(30_000);
  assert.equal(lock.signal.aborted, false);
});

simulate("a new client connects through an HTTP/2 proxy with a hung member", async (simulation) => {
  const balancer = simulation.balancer("http2");
  const hung = routeTo(balancer, followersOf(simulation)[0]!);
  hung.blackhole();
  choose(balancer, hung, 3, "/etcdserverpb.Maintenance/Status");
  assert((await elapsedMs(simulation, simulation.connect({ endpoints: balancer.endpoint }))) < 2500);
});

simulate("a lock outlives a hung member that a sticky HTTP/2 proxy chooses five more times", async (simulation) => {
  const balancer = simulation.balancer("sticky-http2");
  const hung = routeTo(balancer, followersOf(simulation)[0]!);
  choose(balancer, hung, 6);
  const client = await simulation.connect({ endpoints: balancer.endpoint, followMembership: false });
  const lock = await new Mutex(client, "lock").acquire();
  await sleep(3900);
  hung.blackhole();
  await sleep(30_000);
  assert.equal(lock.signal.aborted, false);
});

simulate("calls that an HTTP/2 proxy gives to a hung member end within 4 s", async (simulation) => {
  const balancer = simulation.balancer("http2");
  const hung = routeTo(balancer, followersOf(simulation)[0]!);
  const client = await simulation.connect({ endpoints: balancer.endpoint, followMembership: false });
  hung.blackhole();
  choose(balancer, hung, 1, "/etcdserverpb.KV/Put");
  const lost = assert.rejects(client.kv.put("lost", "value"), { outcome: "unknown", message: /the proxy chose/ });
  assert((await elapsedMs(simulation, lost)) < 4000);
  // More reads than the retry budget allows, before the proxy's own health check fails.
  hung.isRefusing = true;
  choose(balancer, hung, 40, "/etcdserverpb.KV/Range");
  const reads = Array.from({ length: 40 }, () => client.kv.get("lost"));
  assert((await elapsedMs(simulation, Promise.race(reads))) < 4000);
  assert.deepEqual(new Set(await Promise.all(reads)), new Set([undefined]));
});

// A shorter timeout would find a hung member too, but would fail calls that are only slow.
simulate("an HTTP/2 proxy does not shorten the time that a working member has for a call", async (simulation) => {
  const { endpoint } = simulation.balancer("http2", followersOf(simulation));
  const client = await simulation.connect({ endpoints: endpoint, followMembership: false });
  await client.kv.put("key", "first");
  const { network } = simulation.world;
  network.shape({ roundTripMs: 20, bytesPerMs: 50 });
  assert((await elapsedMs(simulation, client.kv.put("key", "x".repeat(90_000)))) > 3500);
});

/** Each topology returns the options of a client whose first connection reaches `member`. */
const topologies: Record<string, (simulation: Simulation, member: SimMember) => Partial<ClientOptions>> = {
  "a list of members": ({ route, world }, member) => ({
    endpoints: [...new Set([member, ...world.members.values()])].map((one) => route(one).endpoint),
    loadBalancingPolicy: "pickFirst",
  }),
  "a TCP balancer": (simulation, member) => {
    const balancer = simulation.balancer("tcp");
    choose(balancer, routeTo(balancer, member), 1);
    return { endpoints: balancer.endpoint, followMembership: false };
  },
};

for (const [topology, optionsFor] of Object.entries(topologies)) {
  for (const role of ["follower", "leader"]) {
    simulate(`calls and watches leave a partitioned ${role} within 3 s, with ${topology}`, async (simulation) => {
      const member = role === "leader" ? leaderOf(simulation.world)! : followersOf(simulation)[0]!;
      const client = await simulation.connect(optionsFor(simulation, member));
      const lock = await new Mutex(client, "lock").acquire();
      const watch = client.watch("key");
      await watch.ready;
      partition(simulation, member);
      const moved = async (): Promise<void> => {
        // The member may have forwarded this write, so it must not be sent again.
        const lost = assert.rejects(client.kv.put("lost", "value"), { outcome: "unknown" });
        assert.equal(await client.kv.get("key"), undefined);
        await lost;
        await client.kv.put("key", "value");
        await watch.next();
      };
      assert((await elapsedMs(simulation, moved())) < 3000);
      await sleep(20_000);
      assert.equal(lock.signal.aborted, false);
      assert.equal(await client.kv.get("lost"), undefined);
    });
  }

  simulate(
    `a client that only watches leaves a partitioned member within 3 s, with ${topology}`,
    async (simulation) => {
      const [member] = followersOf(simulation);
      const writer = await simulation.connect();
      const watch = (await simulation.connect(optionsFor(simulation, member!))).watch("key");
      await watch.ready;
      partition(simulation, member!);
      await writer.kv.put("key", "value");
      assert((await elapsedMs(simulation, watch.next())) < 3000);
    },
  );

  simulate(`new and idle clients avoid a member without a leader, with ${topology}`, async (simulation) => {
    const [member] = followersOf(simulation);
    const idle = await simulation.connect(optionsFor(simulation, member!));
    partition(simulation, member!);
    await leaderLoss(member!);
    await sleep(2000);
    assert((await elapsedMs(simulation, idle.kv.put("key", "value"))) < 500);
    const fresh = await simulation.connect(optionsFor(simulation, member!));
    assert.equal((await fresh.kv.get("key", { serializable: true }))?.value, "value");
    await fresh.kv.put("key", "other");
  });
}

for (const roundTripMs of [80, 250]) {
  // Only health checks carry `hasleader`, not unary calls, so a member can hold a write through an election. It also
  // acknowledges a call without contact with a quorum, because it cannot tell a partition from a slow election.
  simulate(`an election fails no write if the members are ${roundTripMs} ms apart`, async (simulation) => {
    const { world, route, connect } = simulation;
    const clients = [];
    for (const member of followersOf(simulation)) {
      clients.push(await connect(topologies["a list of members"]!(simulation, member)));
      clients.push(await connect({ endpoints: route(member).endpoint, followMembership: false }));
    }
    world.network.shape({ roundTripMs, bytesPerMs: 1e6 });
    leaderOf(world)!.life!.process.pause();
    const errors: Promise<string | undefined>[] = [];
    for (let count = 0; count < 12; count++) {
      for (const client of clients) errors.push(client.kv.put("key", "value").then(() => undefined, String));
      await sleep(250);
    }
    assert.deepEqual(new Set(await Promise.all(errors)), new Set([undefined]));
  });
}

simulate("roundRobin skips a member without a leader", async (simulation) => {
  const [member] = followersOf(simulation);
  const endpoints = [...simulation.world.members.values()].map((one) => simulation.route(one).endpoint);
  partition(simulation, member!);
  await leaderLoss(member!);
  const client = await simulation.connect({ endpoints, loadBalancingPolicy: "roundRobin" });
  for (let count = 0; count < 50; count++) {
    assert((await elapsedMs(simulation, client.kv.put("key", "value"))) < 500);
    await sleep(100);
  }
});

simulate("without any leader, a client still connects and reads locally", async (simulation) => {
  const members = [...simulation.world.members.values()];
  const routes = members.map((member) => simulation.route(member));
  const writer = await simulation.connect();
  await writer.kv.put("key", "value");
  await sleep(500);
  for (const member of members) partition(simulation, member);
  await Promise.all(members.map(leaderLoss));
  const client = writer.clone({ endpoints: routes.map(({ endpoint }) => endpoint) });
  await client.waitForReady();
  assert.equal((await client.kv.get("key", { serializable: true }))?.value, "value");
  await assert.rejects(client.kv.put("key", "other"), { code: "UNAVAILABLE", outcome: "notApplied" });
  simulation.world.network.healAll();
  await sleep(10_000);
  await client.kv.put("key", "other");
});

/** Faults that put a member in backoff. The followers of a hung leader reject keepalives until they have elected another. */
const briefFaults: { readonly [name: string]: (route: Route) => void } = {
  "refuse connections": (route) => route.refuse(),
  "reject keepalives": (route) => route.scripts.set(keepAlivePath, (call) => call.end(14, "etcdserver: no leader")),
};

/** The longest backoff of an endpoint, the delay between two connection attempts, and the time for a few round trips. */
const maxReconnectMs = 1000 + 250 + 250;

for (const [name, inject] of Object.entries(briefFaults)) {
  for (const loadBalancingPolicy of ["sticky", "pickFirst", "roundRobin"] as const) {
    simulate(
      `a hung member does not delay the return to those that ${name} briefly (${loadBalancingPolicy})`,
      async (simulation) => {
        for (const hungCount of [1, 2]) {
          for (const faultMs of [100, 500, 1500, 3000, 5100]) {
            const routes = [...simulation.world.members.values()].map((member) => simulation.route(member));
            const endpoints = routes.map(({ endpoint }) => endpoint);
            await using client = await simulation.connect({ endpoints, loadBalancingPolicy, followMembership: false });
            const lease = await client.lease.open({ ttl: "15s" });
            // Shortly before the first keepalive is due.
            await sleep(3900);
            const others = routes.slice(hungCount);
            for (const route of routes.slice(0, hungCount)) {
              route.blackhole();
              route.cut();
            }
            for (const route of others) inject(route);
            await sleep(faultMs);
            for (const route of others) {
              route.heal();
              route.scripts.clear();
            }
            const description = `${hungCount} hung, and a fault of ${faultMs} ms`;
            const waitedMs = await elapsedMs(simulation, client.kv.get("a", { timeout: "30s" }));
            assert(waitedMs <= maxReconnectMs, `${description}: a read took ${waitedMs} ms`);
            await sleep(10_000);
            assert.equal(lease.signal.aborted, false, description);
          }
        }
      },
    );
  }
}

simulate(
  "a member that is slow to connect is preferred to a connected one that has just failed",
  async (simulation) => {
    const [failing, slow] = [simulation.route(), simulation.route()];
    const client = await simulation.connect({ endpoints: failing.endpoint, followMembership: false });
    client.setEndpoints([failing.endpoint, slow.endpoint]);
    slow.delay(80);
    let rejections = 0;
    failing.scripts.set(keepAlivePath, (call) => {
      rejections += 1;
      call.end(14, "etcdserver: no leader");
    });
    const lease = await client.lease.open({ ttl: "15s" });
    await sleep(20_000);
    assert.deepEqual([rejections, lease.signal.aborted], [1, false]);
  },
);

for (const loadBalancingPolicy of ["sticky", "pickFirst"] as const) {
  simulate(
    `a member on a slow link replaces one that leaves keepalives unanswered (${loadBalancingPolicy})`,
    async (simulation) => {
      for (const delayMs of [80, 150, 250, 350]) {
        for (const isReading of [false, true]) {
          const [failing, slow] = [simulation.route(), simulation.route()];
          const options = { endpoints: failing.endpoint, loadBalancingPolicy, followMembership: false };
          await using client = await simulation.connect(options);
          client.setEndpoints([failing.endpoint, slow.endpoint]);
          slow.delay(delayMs);
          failing.scripts.set(keepAlivePath, () => undefined);
          const lease = await client.lease.open({ ttl: "15s" });
          for (let step = 0; step < 100; step++) {
            // A successful read resets the failures of the member that ignores the keepalives.
            if (isReading) await client.kv.get("a");
            await sleep(200);
          }
          assert.equal(
            lease.signal.aborted,
            false,
            `a delay of ${delayMs} ms, ${isReading ? "with" : "without"} reads`,
          );
        }
      }
    },
  );
}
