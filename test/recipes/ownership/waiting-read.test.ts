// Handoffs through the read that waits in the member (proto/internal/quoratepb/wait.proto).
// Its result is judged like that of any other read, so the rules of the queue stay in the client. A waiter watches
// instead on etcd, behind a proxy, and for a semaphore with several permits.

import assert from "node:assert/strict";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { Mutex, ReadWriteLock } from "../../../recipes/index.ts";
import { type Client, compare, op } from "../../../sdk/index.ts";
import { maxWaitMs } from "../../../server/services/concurrency/deletion-waits.ts";
import { leaderOf } from "../../robustness/sim/world.ts";
import { type Simulation, simulate } from "../../support/simulation.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { isSettled, keysBelow } from "../support.ts";
import { briefMs, isGone, startWaiter } from "./waiting-client.ts";

async function contend(simulation: Simulation) {
  const owner = await simulation.connect();
  const held = await new Mutex(owner, "lock").acquire();
  return { owner, held, ...(await startWaiter(simulation)) };
}

simulate("a brief wait needs no watch, and a longer one continues with a watch", async (simulation) => {
  const { owner, held, client } = await contend(simulation);
  const brief = new Mutex(client, "lock").acquire();
  await sleep(briefMs);
  assert.deepEqual(client.inspect().watches, []);
  await held.release();
  await sleep(briefMs);
  assert(await isSettled(brief));
  await (await brief).release();

  const again = await new Mutex(owner, "lock").acquire();
  const long = new Mutex(client, "lock").acquire();
  await sleep(maxWaitMs + briefMs);
  assert.equal(client.inspect().watches.length, 1);
  assert(!(await isSettled(long)));
  await again.release();
  await long;
});

simulate("a waiter whose key is deleted during a waiting read does not get the lock", async (simulation) => {
  const { owner, client } = await contend(simulation);
  const rejected = assert.rejects(new Mutex(client, "lock").acquire(), { code: "REMOVED" });
  await sleep(briefMs);
  await owner.kv.delete({ prefix: "lock/" });
  await rejected;
});

simulate("an abort ends a waiting read in the client and in the member", async (simulation) => {
  const { held, client } = await contend(simulation);
  const { hub } = leaderOf(simulation.world)!.core!;
  await waitFor("the holder watches its key", () => hub.counts.watchers === 1);
  const caller = new AbortController();
  const waiting = new Mutex(client, "lock").acquire({ signal: caller.signal });
  await sleep(briefMs);
  assert.equal(hub.counts.watchers, 2);
  caller.abort();
  await assert.rejects(waiting, { name: "AbortError", outcome: "notApplied" });
  assert.equal(hub.counts.watchers, 1);
  assert.deepEqual(await keysBelow(client, "lock/"), [held.key]);
});

simulate("a waiter gets the lock if the response to its waiting read never arrives", async (simulation) => {
  const { held, client, faults } = await contend(simulation);
  faults.holdResponse("Wait/Txn");
  const waiting = new Mutex(client, "lock").acquire({ timeout: "5s" });
  await sleep(briefMs);
  await held.release();
  await waiting;
});

simulate("waiters keep their order if the leader crashes during their waiting reads", async (simulation) => {
  const { world, route, connect } = simulation;
  const leader = leaderOf(world)!;
  const follower = route([...world.members.values()].find((member) => member !== leader)).endpoint;
  const held = await new Mutex(await connect({ endpoints: follower }), "lock").acquire();
  const waiters = [
    await startWaiter(simulation, { endpoints: [route(leader).endpoint, follower], loadBalancingPolicy: "pickFirst" }),
    await startWaiter(simulation, { endpoints: follower }),
  ];
  const order: number[] = [];
  const runs: Promise<unknown>[] = [];
  for (const [index, { client }] of waiters.entries()) {
    runs.push(new Mutex(client, "lock").runExclusive(() => order.push(index)));
    await sleep(briefMs);
  }
  leader.crash("kill");
  await sleep(5000);
  assert.equal(order.length, 0);
  await held.release();
  await Promise.all(runs);
  assert.deepEqual(order, [0, 1]);
});

simulate("waiters beyond a connection's limit watch at once", async (simulation) => {
  const writer = await new ReadWriteLock(await simulation.connect(), "lock").write.acquire();
  const { client } = await startWaiter(simulation);
  const readers = Array.from({ length: 140 }, () => new ReadWriteLock(client, "lock").read.acquire());
  await sleep(3 * briefMs);
  assert.equal(client.inspect().watches.length, 140 - 128);
  await writer.release();
  await Promise.all(readers);
});

simulate("a waiting read on a partitioned member returns no stale data", async (simulation) => {
  const { world, route, connect } = simulation;
  const follower = [...world.members.values()].find((member) => member !== leaderOf(world))!;
  const { client } = await startWaiter(simulation, { endpoints: route(follower).endpoint });
  for (const id of world.members.keys()) world.network.cut(id, follower.id);
  const { revision } = await (await connect()).kv.put("key", "new");
  const read = client.txn().if(isGone("key", revision)).then(op.get("key"));
  await assert.rejects(read.commitWaiting({ timeout: "500ms" }), { code: "TIMEOUT" });
});

simulate(
  "a monotonic waiting read needs no quorum, but is never older than what the client has seen",
  async (simulation) => {
    const { world, route, connect } = simulation;
    const leader = leaderOf(world)!;
    const follower = [...world.members.values()].find((member) => member !== leader)!;
    const writer = await connect({ endpoints: route(leader).endpoint });
    await writer.kv.put("key", "old");
    const endpoints = [route(leader).endpoint, route(follower).endpoint];
    const readFourTimes = async (client: Client) => {
      const read = client.txn().if(isGone("other", 1n)).then(op.get("key"));
      const values: unknown[] = [];
      while (values.length < 4) {
        const reading = read.commitWaiting({ timeout: "100ms" }, { isMonotonic: true });
        values.push(
          await reading.then(
            (result) => result?.responses[0]?.value,
            () => "rejected",
          ),
        );
      }
      return values;
    };
    let client: Client;
    do {
      ({ client } = await startWaiter(simulation, { endpoints, loadBalancingPolicy: "roundRobin" }));
      await sleep(briefMs);
    } while ((await readFourTimes(client)).includes(undefined));

    for (const id of world.members.keys()) world.network.cut(id, follower.id);
    assert.deepEqual(await readFourTimes(client), ["old", "old", "old", "old"]);
    await writer.kv.put("key", "new");
    await readFourTimes(client);
    assert.deepEqual((await readFourTimes(client)).sort(), ["new", "new", "rejected", "rejected"]);
  },
);

simulate("a waiting read is denied if its permission is revoked during the wait", async (simulation) => {
  const root = await simulation.connect({ credentials: { username: "root", password: "secret" } });
  await root.auth.roles.add("app");
  await root.auth.roles.grantPermission("app", "readwrite", { prefix: "lock" });
  for (const name of ["root", "app"]) {
    await root.auth.users.add(name, "secret");
    await root.auth.users.grantRole(name, name);
  }
  await root.auth.enable();
  const { client } = await startWaiter(simulation, { credentials: { username: "app", password: "secret" } });
  const { revision } = await root.kv.put("lock/1", "");
  const read = client.txn().if(isGone("lock/1", revision)).then(op.get("lock/secret"));
  const denied = assert.rejects(read.commitWaiting({}), { code: "PERMISSION_DENIED" });
  await sleep(briefMs);
  await root.auth.users.revokeRole("app", "app");
  await root.txn().then(op.put("lock/secret", "new"), op.delete("lock/1")).commit();
  await denied;
});

simulate("a txn of another form is rejected as a waiting read", async (simulation) => {
  const { client } = await startWaiter(simulation);
  const valid = client.txn().if(isGone("key", 1n));
  for (const txn of [
    valid.then(op.put("key", "")),
    valid.then(client.txn().asOp()),
    valid.else(op.get("key")),
    valid.then(op.get("a"), op.get("b"), op.get("c")),
    valid.if(isGone("other", 1n)),
    client.txn().if(compare("key").modRevision("!=", 1n)),
    client.txn().if(compare({ prefix: "key" }).createRevision("!=", 1n)),
    client.txn(),
  ]) {
    await assert.rejects(txn.commitWaiting({}), /failed to start a waiting read|too many operations/);
  }
});

simulate("a waiting read is not reported as a slow or failed call", async (simulation) => {
  const { client } = await contend(simulation);
  const methods = new Set<string>();
  const onCall = (message: unknown): void => void methods.add((message as { method: string }).method);
  subscribe("quorate:call", onCall);
  await assert.rejects(new Mutex(client, "lock").acquire({ timeout: briefMs }), { code: "TIMEOUT" });
  unsubscribe("quorate:call", onCall);
  assert.deepEqual([...methods], ["/etcdserverpb.KV/Txn"]);
});
