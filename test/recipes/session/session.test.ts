// Tests of session states and loss detection.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { defaultSession, openSession, SessionLostError, type SessionState } from "../../../recipes/index.ts";
import { SessionSource } from "../../../recipes/session/session-source.ts";
import { LeaseLostError } from "../../../sdk/for-recipes.ts";
import { InvalidArgumentError } from "../../../sdk/index.ts";
import { lenientLiveness, rejection } from "../../sdk/harness.ts";
import { simulate } from "../../support/simulation.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { eachTarget } from "../support.ts";

eachTarget((world) => {
  test("the recipes of a client share one session; a lost one is replaced by the next use, never revived", async () => {
    const client = await world.connect();
    const [first, same] = await Promise.all([defaultSession(client), defaultSession(client)]);
    assert.equal(first, same);
    assert.equal(await defaultSession(client), first);
    assert.equal(first.ttlMs, 15_000);
    await client.lease.revoke(first.id);
    await waitFor("the loss is known", () => first.lost !== undefined);
    const second = await defaultSession(client);
    assert.notEqual(second.id, first.id);
    assert.equal(first.state, "lost");
    assert.equal(second.state, "held");
    const other = await world.connect();
    assert.notEqual((await defaultSession(other)).id, second.id);
  });

  test("close() ends the session with reason released, and recipes do not replace it", async () => {
    const client = await world.connect();
    const key = `${world.prefix()}here`;
    const session = await openSession(client, { ttl: "60s", margin: "24s" });
    assert(session.remainingMs() <= 36_000);
    await client.kv.put(key, "x", { leaseId: session.id });
    await session.close();
    await session.close();
    assert.equal(session.lost?.reason, "released");
    assert.equal(await client.kv.get(key), undefined);
  });

  test("concurrent callers share one session, and canceling one does not affect the others", async () => {
    const client = await world.connect();
    const source = new SessionSource(client, { ttl: "20s" });
    const impatient = new AbortController();
    const waiting = [source.get(), source.get(impatient.signal), source.get()];
    impatient.abort(new Error("enough"));
    const [first, second, third] = await Promise.allSettled(waiting);
    assert.equal(second?.status === "rejected" && (second.reason as Error).message, "enough");
    assert(first?.status === "fulfilled" && third?.status === "fulfilled" && first.value === third.value);
    assert.equal(source.current, first.value);
  });

  test("a TTL too short to survive an election is rejected", async () => {
    const client = await world.connect({ electionTimeout: 1000 });
    assert((await rejection(openSession(client, { ttl: "3s" }))) instanceof InvalidArgumentError);
  });
});

simulate("a revoked session is lost permanently and emits close once", async (world) => {
  const client = await world.connect();
  const session = await openSession(client, { ttl: "12s" });
  const states: SessionState[] = [];
  const losses: unknown[] = [];
  session.on("state", (state) => states.push(state));
  session.on("close", (cause) => {
    assert(session.signal.aborted, "the signal aborts before anybody is told");
    losses.push(cause);
  });
  await client.lease.revoke(session.id);
  await waitFor("the loss is told", () => losses.length > 0);
  const [cause] = losses;
  assert(cause instanceof SessionLostError && cause.cause instanceof LeaseLostError);
  assert.equal(cause.reason, "notFound");
  assert.equal(session.signal.reason, cause);
  assert.equal(session.lost, cause);
  assert.equal(session.remainingMs(), 0);
  assert.throws(() => session.throwIfLost(), SessionLostError);
  await sleep(1500);
  assert.deepEqual([states.filter((state) => state === "lost"), losses.length], [["lost"], 1]);
});

simulate(
  "a partitioned session is suspended, then lost before the server expires it, or recovers in time",
  async (world) => {
    const cut = await world.start();
    const direct = await world.connect();
    const session = await openSession(cut.client, { ttl: "16s" });
    const key = "here";
    await direct.kv.put(key, "x", { leaseId: session.id });
    const states: SessionState[] = [];
    session.on("state", (state) => states.push(state));
    cut.proxy.blackhole();
    await waitFor("it is suspended", () => session.state === "suspended");
    assert(!session.signal.aborted && session.remainingMs() > 0);
    cut.proxy.heal();
    await waitFor("it is held again", () => session.state === "held");
    cut.proxy.blackhole();
    await new Promise((resolve) => session.signal.addEventListener("abort", resolve, { once: true }));
    // The key still exists, so the signal aborts before another holder can take over.
    assert.equal((await direct.kv.get(key))?.value, "x");
    assert.deepEqual(states, ["suspended", "held", "suspended", "lost"]);
    assert.equal(session.lost?.reason, "deadline");
    cut.proxy.heal();
    await waitFor("the server lets go in the end", async () => (await direct.kv.get(key)) === undefined);
    assert.equal(session.state, "lost");
  },
);

simulate("the deadline counts from when a keepalive was sent, not from its response", async (world) => {
  const { client, proxy } = await world.start();
  proxy.delay(400, "toClient");
  const session = await openSession(client, { ttl: "4s" });
  for (let elapsedMs = 0; elapsedMs < 8000; elapsedMs += 10, await sleep(10))
    assert(session.remainingMs() > 0 && session.remainingMs() <= 3000 - 400, `${session.remainingMs()} ms`);
});

simulate("the deadline of a slow grant counts from when it was sent", async (world) => {
  // With the default liveness timeout, the client would close the slow connection.
  const cut = await world.start(lenientLiveness);
  const direct = await world.connect();
  const key = "here";
  // The delay exceeds the margin, so counting from the response would overestimate the validity.
  cut.proxy.delay(6000, "toClient");
  const session = await openSession(cut.client, { ttl: "16s" });
  cut.proxy.blackhole();
  await direct.kv.put(key, "x", { leaseId: session.id });
  if (!session.signal.aborted) await once(session, "close");
  assert.equal((await direct.kv.get(key))?.value, "x", "the server let go before the session knew");
});
