// A client loses its member, and the others have more or less capacity for its watches.
import assert from "node:assert/strict";
import { mock } from "node:test";
import type { Watch } from "../../../sdk/index.ts";
import { WatchHub } from "../../../server/core/watch/watch-hub.ts";
import { type Simulation, simulate } from "../../support/simulation.ts";
import { sleep, waitFor } from "../../support/wait.ts";

const watchCount = 12;

/** Starts watches on the first member. `capacities` limits the watchers of each member, like a user's share. */
async function startWatches(simulation: Simulation, loadBalancingPolicy: "pickFirst" | "roundRobin" | "sticky") {
  const routes = [...simulation.world.members.values()].map((member) => simulation.route(member));
  const hubs = routes.map(({ member }) => member.life!.core!.hub);
  const capacities = [Infinity, 0, 0];
  const state = { creates: 0 };
  const { create } = WatchHub.prototype;
  const limit = mock.method(
    WatchHub.prototype,
    "create",
    function (this: WatchHub, ...[stream, request]: Parameters<typeof create>) {
      state.creates += 1;
      const admit = (): boolean => this.counts.watchers < capacities[hubs.indexOf(this)]!;
      create.call(this, stream, request, { admit, take: () => undefined, release: () => undefined });
    },
  );
  const writer = await simulation.connect();
  for (const route of routes.slice(1)) route.refuse();
  const client = await simulation.connect({ endpoints: routes.map(({ endpoint }) => endpoint), loadBalancingPolicy });
  const watches = Array.from({ length: watchCount }, () => client.watch("key"));
  await Promise.all(watches.map(({ ready }) => ready));
  for (const route of routes) route.accept();
  return { writer, client, watches, routes, capacities, state, [Symbol.dispose]: () => limit.mock.restore() };
}

const countCurrent = (watches: readonly Watch[]): number => watches.filter((watch) => watch.staleForMs() === 0).length;

async function expectRevision(watches: readonly Watch[], revision: bigint): Promise<void> {
  for (const watch of watches) assert.equal((await watch.next()).value?.revision, revision);
}

for (const policy of ["sticky", "pickFirst", "roundRobin"] as const) {
  for (const free of [0, 1, 2]) {
    simulate(
      `established watches move to member ${free + 1}, the only one with capacity, with ${policy}`,
      async (simulation) => {
        using setup = await startWatches(simulation, policy);
        const { writer, watches, routes, capacities } = setup;
        capacities.fill(watchCount / 2)[free] = watchCount;
        routes[0]!.refuse();
        const { revision } = await writer.kv.put("key", "value");
        await sleep(500);
        routes[0]!.accept();
        await sleep(5000);
        assert.deepEqual(new Set(watches.map((watch) => watch.inspect().buffered)), new Set([1]));
        await expectRevision(watches, revision);
      },
    );
  }
}

simulate("established watches wait while no member has capacity, and a new one is rejected", async (simulation) => {
  using setup = await startWatches(simulation, "sticky");
  const { writer, client, watches, routes, capacities, state } = setup;
  capacities.fill(watchCount / 2);
  routes[0]!.cut();
  await sleep(40_000);
  state.creates = 0;
  await sleep(30_000);
  assert(state.creates < 30 + 3 * watchCount, `${state.creates} create requests`);
  await waitFor("the watches that fit are current", () => countCurrent(watches) === watchCount / 2);
  await assert.rejects(client.watch("new").ready, { code: "RESOURCE_EXHAUSTED" });
  const { revision } = await writer.kv.put("key", "value");
  await watches.pop()!.close();
  capacities.fill(Infinity);
  await sleep(2000);
  assert.deepEqual(new Set(watches.map((watch) => watch.inspect().buffered)), new Set([1]));
  await expectRevision(watches, revision);
  const hubs = routes.map(({ member }) => member.life!.core!.hub);
  assert.equal(Math.max(...hubs.map(({ counts }) => counts.watchers)), watches.length);
});

simulate("watches resume after a member has ended their stream for lack of memory", async (simulation) => {
  const { client, proxy } = await simulation.start();
  const watch = client.watch("key");
  await watch.ready;
  proxy.scripts.set("/etcdserverpb.Watch/Watch", (call) =>
    call.end(8, "too many responses waiting to be sent to this client"),
  );
  proxy.cut();
  await sleep(2000);
  proxy.scripts.clear();
  await expectRevision([watch], (await client.kv.put("key", "value")).revision);
});
