// The session option `revokeOnDisconnect`: what ends a session early, and what must not.
// lease-binding.nightly-test.ts has the cases with real connections.
import assert from "node:assert/strict";
import { BindRequest } from "../../../proto/gen/quoratepb/binding.ts";
import { Mutex, openSession, Registry, type Session } from "../../../recipes/index.ts";
import type { Client, ClientOptions } from "../../../sdk/index.ts";
import type { Route } from "../../robustness/sim/recipes/client-network.ts";
import type { SimProcess } from "../../robustness/sim/sim-process.ts";
import { leaderOf } from "../../robustness/sim/world.ts";
import { type Simulation, simulate } from "../../support/simulation.ts";
import { sleep } from "../../support/wait.ts";

/** No test waits for this TTL, so only the option can end a session. */
const options = { ttl: "4m", revokeOnDisconnect: true } as const;
const bindPath = "/quoratepb.LeaseBinding/Bind";

const exists = async (observer: Client, id: bigint): Promise<boolean> =>
  (await observer.lease.timeToLive(id)) !== undefined;

/** Opens a session in a client that is connected to a follower, and can reach `reach` members. */
async function setUp({ start, connect, route, world }: Simulation, reach: 1 | 3, more: Partial<ClientOptions> = {}) {
  const leader = leaderOf(world)!;
  const members = [...[...world.members.values()].filter((member) => member !== leader), leader];
  const routes = members.slice(0, reach).map((member) => route(member));
  const endpoints = routes.map(({ endpoint }) => endpoint);
  const holder = await start({ endpoints, loadBalancingPolicy: "pickFirst", ...more });
  const session = await openSession(holder.client, options);
  const observer = await connect({ endpoints: members.map((member) => route(member).endpoint) });
  await sleep(200);
  const crash = (): void => {
    holder.process.kill();
    for (const each of routes) each.cut();
  };
  /** The session has survived, and is bound again: it ends within a second of a crash. */
  const assertBound = async (): Promise<void> => {
    await sleep(10_000);
    assert.deepEqual([session.state, await exists(observer, session.id)], ["held", true]);
    crash();
    await sleep(450);
    assert(await exists(observer, session.id), "revoked within the grace period");
    await sleep(500);
    assert(!(await exists(observer, session.id)), "not revoked after a crash");
  };
  return { ...holder, session, observer, routes, first: routes[0]!, members, leader, crash, assertBound };
}

simulate("a crash ends the session after the grace period", async (simulation) => {
  await (await setUp(simulation, 3)).assertBound();
});

/** Kills a process that has blocked its event loop since the call, so that nothing more has left it. */
async function assertReleasedAfterKill(process: SimProcess, route: Route, observer: Client): Promise<void> {
  route.blackhole("toServer");
  process.kill();
  route.cut();
  await sleep(950);
  assert.deepEqual(await observer.lease.list(), []);
}

simulate("a session ends if its process is killed as soon as it is open", async ({ start, connect }) => {
  const [{ client, process, proxy }, observer] = [await start(), await connect()];
  await openSession(client, options);
  await assertReleasedAfterKill(process, proxy, observer);
});

const takers: Record<string, (client: Client, session: Session) => Promise<unknown>> = {
  acquire: (client, session) => new Mutex(client, "lock", { session }).acquire(),
  tryAcquire: (client, session) => new Mutex(client, "lock", { session }).tryAcquire(),
  register: (client, session) => new Registry(client, { session }).register({ service: "api", address: "a:1" }),
};
for (const [name, take] of Object.entries(takers)) {
  simulate(`${name} waits until the session is bound again after a reset`, async ({ start, connect }) => {
    const [{ client, process, proxy }, observer] = [await start(), await connect()];
    const session = await openSession(client, options);
    await sleep(200);
    // The first attempts to bind fail, so the other calls on the new connection finish first.
    proxy.scripts.set(bindPath, (call) => call.end(14, "etcdserver: no leader"));
    proxy.cut();
    await sleep(5);
    void sleep(300).then(() => proxy.scripts.clear());
    await take(client, session);
    assert.equal(proxy.scripts.size, 0);
    await assertReleasedAfterKill(process, proxy, observer);
  });
}

simulate("opening fails within its timeout or on abort if no member confirms the binding", async ({ start }) => {
  const { client, proxy } = await start();
  proxy.scripts.set(bindPath, () => undefined);
  const message = /failed to enable revokeOnDisconnect/;
  await assert.rejects(client.lease.open({ ...options, timeout: 500 }), { code: "TIMEOUT", message });
  const controller = new AbortController();
  void sleep(500).then(() => controller.abort());
  await assert.rejects(client.lease.open({ ...options, signal: controller.signal }), { code: "ABORTED" });
  assert.deepEqual(client.lease.handles, []);
});

simulate("a client that closes without revoking can exit at once, and keeps its lease", async ({ start, connect }) => {
  const [{ client, process, proxy }, observer] = [await start(), await connect()];
  const { id } = await openSession(client, options);
  await sleep(200);
  await client.close({ revokeLeases: false });
  process.kill();
  proxy.cut();
  await sleep(2000);
  assert(await exists(observer, id));
});

for (const reach of [1, 3] as const) {
  simulate(`a client that returns after a reset keeps its session, with ${reach} endpoints`, async (simulation) => {
    const { first, session, assertBound } = await setUp(simulation, reach);
    const states: string[] = [];
    session.on("state", (state) => states.push(state));
    first.cut();
    await sleep(400);
    assert.deepEqual(states, ["suspended", "held"]);
    await assertBound();
  });

  for (const directions of ["both", "toClient", "toServer"] as const) {
    simulate(`a silent partition keeps the session: ${directions}, with ${reach} endpoints`, async (simulation) => {
      const { routes, assertBound } = await setUp(simulation, reach);
      for (const route of routes) route.blackhole(directions);
      await sleep(20_000);
      for (const route of routes) route.heal();
      await assertBound();
    });
  }

  for (const fault of reach === 1 ? ["stop", "pause"] : ["kill", "stop", "pause"]) {
    simulate(`a ${fault} of the client's member keeps the session, with ${reach} endpoints`, async (simulation) => {
      const { first, assertBound } = await setUp(simulation, reach);
      const { member } = first;
      const { process } = member.life!;
      if (fault === "kill") member.crash("kill");
      else if (fault === "stop") await member.stop();
      else process.pause();
      await sleep(10_000);
      if (fault === "pause") process.resume();
      else member.start();
      await assertBound();
    });
  }
}

simulate("a kill of the only reachable member loses the session, because it looks like a reset", async (simulation) => {
  const { first, session } = await setUp(simulation, 1);
  first.member.crash("kill");
  first.cut();
  await sleep(500);
  assert.equal(session.lost?.reason, "deadline");
});

simulate("a grace period of 3 s outlasts an election that waits for its timeout", async (simulation) => {
  const { leader, routes } = await setUp(simulation, 3);
  const endpoints = routes.map(({ endpoint }) => endpoint).reverse();
  const client = await simulation.connect({ endpoints, loadBalancingPolicy: "pickFirst" });
  const session = await openSession(client, { ...options, revokeOnDisconnect: { grace: "3s" } });
  leader.crash("kill");
  routes.at(-1)!.cut();
  await sleep(5000);
  assert.equal(session.state, "held");
});

simulate("a leader change keeps the session, and its binding", async (simulation) => {
  const { leader, assertBound } = await setUp(simulation, 1);
  leader.crash("power");
  await assertBound();
});

simulate("the grace period starts again if there is no leader to return to", async (simulation) => {
  const { leader, session, observer, crash } = await setUp(simulation, 3);
  leader.life!.process.pause();
  crash();
  await sleep(3000);
  leader.life!.process.resume();
  await sleep(1000);
  assert(await exists(observer, session.id));
  await sleep(10_000);
  assert(!(await exists(observer, session.id)));
});

simulate("the backoff from an earlier outage does not delay the return after a reset", async (simulation) => {
  const { members, first, assertBound } = await setUp(simulation, 1);
  for (const member of members.slice(1)) member.life!.process.pause();
  await sleep(12_000);
  for (const member of members.slice(1)) member.life!.process.resume();
  await sleep(7000);
  first.cut();
  await assertBound();
});

simulate("a reset that the member notices after the client has moved keeps the session", async (simulation) => {
  const { first, assertBound } = await setUp(simulation, 3);
  const { process } = first.member.life!;
  process.pause();
  first.cut();
  await sleep(5000);
  process.resume();
  await assertBound();
});

simulate("a delayed request to bind does not end the session", async (simulation) => {
  const { client, session, stall, observer, members, assertBound } = await setUp(simulation, 3);
  const route = simulation.route(members[1]);
  const late = await simulation.start();
  const stalled = stall(2000);
  // The holder cannot bind again meanwhile, so an unconfirmed binding would end its session.
  const { signal } = new AbortController();
  const transport = await late.faults.dial(route.endpoint, undefined as never)(signal, () => undefined);
  async function* requests(): AsyncGenerator<Uint8Array> {
    yield BindRequest.encode({ ID: session.id, graceMs: 500 }).finish();
    await stalled;
  }
  await transport.stream(bindPath, requests(), {}, signal).next();
  route.cut();
  await stalled;
  assert(await exists(observer, session.id));
  await client.kv.put("still", "running");
  await assertBound();
});

simulate(
  "a client that returns too late has lost its session before a takeover, and its commits fail",
  async (simulation) => {
    const { client, first, session, observer } = await setUp(simulation, 1);
    const held = await new Mutex(client, "lock", { session }).acquire();
    const guarded = client.txn().then().if(held.ifOwner());
    first.refuse();
    const next = await new Mutex(observer, "lock").acquire({ timeout: 1000 });
    assert(next.token > held.token);
    assert.deepEqual([session.state, session.remainingMs(), held.signal.aborted], ["lost", 0, true]);
    first.heal();
    await sleep(1500);
    assert.equal(session.lost?.reason, "deadline");
    assert.equal((await guarded.commit()).succeeded, false);
  },
);

simulate("without the option, and after `detach`, only the TTL ends a lease", async (simulation) => {
  const { client, observer, crash } = await setUp(simulation, 1);
  const plain = await client.lease.open({ ttl: options.ttl });
  const detached = await client.lease.open(options);
  await sleep(200);
  detached.detach();
  await sleep(200);
  crash();
  await sleep(10_000);
  assert.deepEqual([await exists(observer, plain.id), await exists(observer, detached.id)], [true, true]);
});

simulate("a client that keeps moving leaves no sockets behind", async (simulation) => {
  const { client, routes } = await setUp(simulation, 3);
  const openCount = (): number => routes.reduce((sum, { open }) => sum + open.size, 0);
  for (const route of [...routes, ...routes]) {
    route.blackhole("toClient");
    await sleep(15_000);
    route.heal();
  }
  await sleep(1000);
  assert.equal(openCount(), 1);
  await client.close();
  await sleep(1000);
  assert.equal(openCount(), 0);
});

simulate("invalid values are rejected before a lease is granted", async ({ connect }) => {
  const client = await connect();
  for (const [revokeOnDisconnect, message] of [
    [{ grace: 99 }, /invalid grace: expected at least 100 ms and less than 15000 ms, got 99 ms/],
    [{ grace: "15s" }, /invalid grace/],
    [{ gracePeriod: "1s" }, /gracePeriod/],
    ["true", /invalid revokeOnDisconnect: .* got "true"/],
    [null, /invalid revokeOnDisconnect/],
  ] as const) {
    const session = { revokeOnDisconnect } as never;
    await assert.rejects(openSession(client, session), { code: "INVALID_ARGUMENT", message });
    assert.throws(() => new Mutex(client, "lock", { session }), { code: "INVALID_ARGUMENT", message });
  }
  assert.deepEqual(await client.lease.list(), []);
});
