// Sweeps faults and their lengths over a lock whose session has `revokeOnDisconnect`, while another client waits for it.
import assert from "node:assert/strict";
import { createRandom } from "../../../lib/seeded-random.ts";
import { Mutex, openSession, Registry } from "../../../recipes/index.ts";
import { bindMethod, leaseMethods } from "../../../sdk/call/methods.ts";
import { announceExit } from "../../robustness/sim/connection-faults.ts";
import type { Route } from "../../robustness/sim/recipes/client-network.ts";
import { leaderOf } from "../../robustness/sim/world.ts";
import { type Simulation, simulate } from "../../support/simulation.ts";
import { sleep, waitFor } from "../../support/wait.ts";

const topologies = ["one endpoint", "three endpoints", "round robin", "a TCP balancer"] as const;
type Topology = (typeof topologies)[number];

/** Starts a holder whose first route leads to a member in `role`, and a waiter. No case waits for the TTL. */
async function contend(simulation: Simulation, topology: Topology, role: "leader" | "follower", grace = 500) {
  const { start, connect, route, balancer, world } = simulation;
  const leader = leaderOf(world)!;
  const members = [leader, ...[...world.members.values()].filter((member) => member !== leader)];
  if (role === "follower") members.reverse();
  const front = topology === "a TCP balancer" ? balancer("tcp", members) : undefined;
  const routes = front?.routes ?? members.slice(0, topology === "one endpoint" ? 1 : 3).map((member) => route(member));
  const { client } = await start({
    endpoints: front?.endpoint ?? routes.map(({ endpoint }) => endpoint),
    loadBalancingPolicy: topology === "round robin" ? "roundRobin" : "pickFirst",
  });
  const other = await connect({ endpoints: members.map((member) => route(member).endpoint) });
  const session = await openSession(client, { ttl: "4m", revokeOnDisconnect: { grace } });
  const lock = await new Mutex(client, "lock", { session }).acquire();
  const times = { abortedMs: Infinity, takenMs: Infinity };
  // Only the event counts, because reading the signal would check the deadline.
  lock.signal.addEventListener("abort", () => (times.abortedMs = world.scheduler.nowMs));
  const waiting = new Mutex(other, "lock").runExclusive(() => (times.takenMs = world.scheduler.nowMs));
  await sleep(200);
  const close = async (): Promise<void> => {
    await client.close();
    await waiting;
    await other.close();
  };
  return { routes, session, lock, times, close };
}

/** What keeps the client from binding its lease again after a reset. */
const obstacles: Record<string, (route: Route) => unknown> = {
  "refused connections": (route) => route.refuse(),
  "lost requests": (route) => route.blackhole("toServer"),
  "lost responses": (route) => route.blackhole("toClient"),
  "a slow link": (route) => route.delay(150),
  "a partition in which the client has given up its connection": (route) => {
    route.blackhole();
    return sleep(8000);
  },
  "bindings that hang": (route) => route.scripts.set(bindMethod.path, () => undefined),
  "a member without a leader": (route) =>
    route.scripts.set(bindMethod.path, (call) => call.end(14, "etcdserver: no leader")),
  "a server without bindings": (route) => route.scripts.set(bindMethod.path, (call) => call.end(12, "unknown service")),
};

for (const [name, obstruct] of Object.entries(obstacles)) {
  simulate(`a reset ends a lock before it is taken over: ${name}`, async (simulation) => {
    const violations: string[] = [];
    const cases = [0, 0.3, 0.7, 0.9, 1.1, 3].flatMap((share) => topologies.map((topology) => ({ share, topology })));
    let takeovers = 0;
    for (const [at, { share, topology }] of cases.entries()) {
      const graceMs = [500, 100, 2000][at % 3]!;
      const { routes, session, lock, times, close } = await contend(simulation, topology, "follower", graceMs);
      const report = (text: string) => violations.push(`${topology}, ${share} times ${graceMs} ms: ${text}`);
      await Promise.all(routes.map(obstruct));
      for (const route of routes) route.cut();
      await sleep(3);
      const promisedMs = simulation.world.scheduler.nowMs + session.remainingMs();
      await sleep(share * graceMs);
      const isLongLost = times.abortedMs < simulation.world.scheduler.nowMs - 500;
      for (const route of routes) {
        route.scripts.clear();
        route.heal();
      }
      // What was sent before the loss may still arrive.
      await sleep(20);
      for (const route of isLongLost ? routes : [])
        for (const { path } of [bindMethod, leaseMethods.keepAlive])
          route.scripts.set(path, () => report(`a lost session called ${path}`));
      await sleep(graceMs + 2000);
      if (times.takenMs < times.abortedMs) report("two holders");
      if (times.takenMs < promisedMs) report("remainingMs() promised too much");
      if (times.takenMs < Infinity) takeovers++;
      if (lock.state !== (times.takenMs < Infinity ? "lost" : "held")) report(`the lock is ${lock.state}`);
      await close();
    }
    assert.equal(violations.join("\n"), "");
    assert(takeovers > 0);
  });
}

/** Only an early election, which needs pre-votes, fits into the default grace period. */
const serverDefaults = { preVote: true, heartbeatIntervalMs: 100 };

for (const topology of topologies) {
  for (const fault of topology === "one endpoint" ? ["restart"] : ["restart", "kill"]) {
    simulate(
      `a ${fault} of the holder's member loses no lock, with ${topology}`,
      async (simulation) => {
        const random = createRandom(1);
        for (let round = 0; round < 10; round++) {
          const role = round % 2 === 0 ? "leader" : "follower";
          const { routes, lock, times, close } = await contend(simulation, topology, role);
          const { member } = routes[0]!;
          if (fault === "restart") await member.stop();
          else {
            member.crash("kill");
            routes[0]!.cut();
          }
          announceExit(simulation.world, random, member);
          await sleep(3000);
          member.start();
          await sleep(4000);
          assert.deepEqual([lock.state, times.takenMs], ["held", Infinity], `round ${round}, ${role}`);
          await close();
        }
      },
      serverDefaults,
    );
  }
}

simulate("an instance stays registered if its client gives up a session that no member revokes", async (simulation) => {
  const { client, proxy } = await simulation.start({ session: { ttl: "4m", revokeOnDisconnect: true } });
  await new Registry(client).register({ service: "api", address: "a:1" });
  const leased = () => simulation.world.truth.live().filter(({ lease }) => lease !== 0n);
  const [before] = leased();
  proxy.member.crash("kill");
  proxy.cut();
  await sleep(3000);
  proxy.member.start();
  await waitFor("the next session", () => leased()[0]?.lease !== before!.lease);
  assert.equal(leased()[0]?.createRevision, before!.createRevision);
});
