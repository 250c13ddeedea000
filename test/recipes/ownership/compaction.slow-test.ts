// Locks during compactions. A compaction affects all watches, so these tests use dedicated servers.

import assert from "node:assert/strict";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { test } from "node:test";
import { Mutex, OwnershipLostError } from "../../../recipes/index.ts";
import type { CallDiagnostics, WatchDiagnostics } from "../../../sdk/for-recipes.ts";
import { simulate } from "../../support/simulation.ts";
import { waitFor } from "../../support/wait.ts";
import { connectThroughProxy, eachTarget } from "../support.ts";

eachTarget(
  (world) => {
    test("a waiter acquires the lock if its predecessor's delete was compacted", async () => {
      await using cut = await connectThroughProxy(world);
      const direct = await world.connect();
      const name = `${world.prefix()}lock`;
      const holder = await new Mutex(direct, name).acquire();
      const waiting = new Mutex(cut.client, name, { session: { ttl: "60s" } }).acquire();
      await waitFor("it watches", () => cut.client.inspect().watches.some(({ keys }) => keys === holder.key));
      await cut.proxy.refuse();
      await holder.release();
      await direct.kv.put(`${name}-other`, "x");
      await direct.kv.compact((await direct.kv.list(name)).revision);
      await cut.proxy.accept();
      const lock = await waiting;
      assert(lock.token > holder.token);
      await lock.release();
    });
  },
  { isAlone: true },
);

simulate("a holder detects the deletion of its key even if reads fail after a compaction", async (world) => {
  const cut = await world.start();
  const direct = await world.connect();
  const name = "lock";
  const lock = await new Mutex(cut.client, name, { session: { ttl: "60s" } }).acquire();
  await waitFor("it watches its key", () => cut.client.inspect().watches.some(({ keys }) => keys === lock.key));
  cut.proxy.refuse();
  for (let i = 0; i < 5; i++) await direct.kv.put(`${name}-other`, String(i));
  await direct.kv.compact((await direct.kv.list(name)).revision);
  // The member stops responding just when the watch ends and the key must be read.
  let isSilent = false;
  let failures = 0;
  const onWatch = (message: unknown): void => {
    const { event, key } = message as WatchDiagnostics;
    if (event !== "close" || key !== lock.key || isSilent) return;
    isSilent = true;
    cut.proxy.blackhole();
  };
  const onCall = (message: unknown): void => {
    if (isSilent && (message as CallDiagnostics).error !== undefined) failures += 1;
  };
  subscribe("quorate:watch", onWatch);
  subscribe("quorate:call", onCall);
  try {
    cut.proxy.heal();
    await waitFor("the watch was told that its events are forgotten", () => isSilent);
    await waitFor("the question has failed", () => failures > 0);
  } finally {
    unsubscribe("quorate:call", onCall);
    unsubscribe("quorate:watch", onWatch);
  }
  cut.proxy.heal();
  await cut.client.waitForReady({ timeout: "30s" });
  assert.equal(lock.state, "held");
  await direct.kv.delete(lock.key);
  await waitFor("the loss is known", () => lock.signal.aborted);
  const { lost } = lock;
  assert(lost instanceof OwnershipLostError && lost.reason === "deleted");
});
