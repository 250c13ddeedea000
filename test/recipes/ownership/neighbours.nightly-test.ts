// Locks and elections with unrelated data under their prefix, and during outages.

import assert from "node:assert/strict";
import { test } from "node:test";
import { repeat } from "../../../lib/time/timers.ts";
import { Election, Mutex, openSession } from "../../../recipes/index.ts";
import { formatLeaseId } from "../../../sdk/for-recipes.ts";
import { simulate } from "../../support/simulation.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { connectThroughProxy, eachTarget } from "../support.ts";

eachTarget((world) => {
  test("data under a lock's prefix does not block it and causes a warning", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}orders`;
    const warnings: Error[] = [];
    const onWarning = (warning: Error): unknown => warnings.push(warning);
    process.on("warning", onWarning);
    await client.kv.put(`${name}/42`, "a customer's order");
    await client.kv.put(`${name}/cafe`, "another");
    const leased = await client.lease.grant({ ttl: "60s" });
    // Leased and named like a contender, but after a different lease.
    await client.kv.put(`${name}/${formatLeaseId(leased.id + 1n)}`, "here", { leaseId: leased.id });
    const lock = await new Mutex(client, name).acquire({ timeout: "20s" });
    const text = new RegExp(`${name}/(42|cafe) is stored under the prefix of lock ${name} `);
    await waitFor("the user is warned", () => warnings.some(({ message }) => text.test(message)));
    process.off("warning", onWarning);
    const { holder, waiters } = await new Mutex(client, name).inspect();
    assert.deepEqual([holder?.key, waiters.length], [lock.key, 0]);
    await lock.release();
    const again = await new Mutex(client, name).tryAcquire();
    assert.notEqual(again, undefined);
    await again?.release();
  });

  test("data below an election's name is not a candidate", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}scheduler`;
    await client.kv.put(`${name}/1`, "last run");
    const election = new Election(client, name);
    const observation = election.observe();
    assert.equal((await observation.next()).value?.leader, undefined);
    const leadership = await election.campaign("node-1", { timeout: "20s" });
    assert.equal((await observation.next()).value?.leader?.value, "node-1");
    assert.equal((await election.inspect()).leader?.key, leadership.key);
    await observation.close();
    await leadership.resign();
  });

  test("acquire() waits during an outage, and a timeout reports the cause", async () => {
    await using cut = await connectThroughProxy(world, { connectTimeout: 300 });
    const name = `${world.prefix()}lock`;
    await cut.proxy.refuse();
    await waitFor("it is noticed", () => cut.client.state !== "connected");
    const mutex = new Mutex(cut.client, name);
    await assert.rejects(mutex.acquire({ timeout: "1s" }), (error: Error) => {
      assert.match(error.message, /timed out after 1000 ms waiting for .*: .*(connect|reach|unavailable)/i);
      return error.cause instanceof Error;
    });
    const waiting = mutex.acquire();
    setTimeout(() => void cut.proxy.accept(), 500);
    await (await waiting).release();
  });
});

simulate("a locally lost session is revoked on the server", async (world) => {
  const cut = await world.start();
  const direct = await world.connect();
  const name = "lock";
  const session = await openSession(cut.client, { ttl: "4s" });
  const lock = await new Mutex(cut.client, name, { session }).acquire();
  // Keep the lease alive on the server, as a leader election would.
  const renewals = repeat(direct.clock, 1000, () => void Promise.allSettled([direct.lease.keepAliveOnce(session.id)]));
  cut.proxy.blackhole("toClient");
  await waitFor("it is lost", () => lock.signal.aborted);
  const next = new Mutex(direct, name).acquire({ timeout: "60s" });
  cut.proxy.heal();
  const successor = await next;
  renewals.cancel();
  assert(successor.token > lock.token);
  assert.equal(await direct.lease.timeToLive(session.id), undefined);
  await successor.release();
});

simulate("a session opened after an outage has its full TTL", async (world) => {
  const cut = await world.start();
  cut.proxy.refuse();
  await waitFor("it is noticed", () => cut.client.state !== "connected");
  const opening = openSession(cut.client, { ttl: "3s", timeout: "60s" });
  // The outage exceeds the TTL, which must count from the successful grant.
  void sleep(3500).then(() => cut.proxy.heal());
  const session = await opening;
  assert.equal(session.lost, undefined);
  await waitFor("it was kept alive", () => session.remainingMs() > 0 && session.state === "held");
  await session.close();
});
