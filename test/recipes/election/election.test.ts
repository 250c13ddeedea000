// Tests of elections: campaigning, guarded writes and observation.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Election, type Leader, OwnershipLostError, openSession } from "../../../recipes/index.ts";
import { formatLeaseId } from "../../../sdk/for-recipes.ts";
import { op, QuorateError, TimeoutError } from "../../../sdk/index.ts";
import { rejection } from "../../sdk/harness.ts";
import { connectWithFaults, delayWrite } from "../../support/faults.ts";
import { simulate } from "../../support/simulation.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { connectThroughProxy, eachTarget, isSettled, keysBelow } from "../support.ts";

eachTarget((world) => {
  test("an election uses etcd's key layout, with the create revision as token", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}election`;
    const session = await openSession(client, { ttl: "10s" });
    const election = new Election(client, name, { session });
    assert.equal((await election.inspect()).leader, undefined);
    const leadership = await election.campaign("one");
    assert.equal(leadership.key, `${name}/${formatLeaseId(session.id)}`);
    assert.deepEqual((await election.inspect()).leader, {
      key: leadership.key,
      leaseId: session.id,
      token: leadership.token,
      value: "one",
    });
    await leadership.proclaim("two");
    assert.equal(leadership.value, "two");
    const kv = await client.kv.get(leadership.key);
    assert.deepEqual([kv?.value, kv?.leaseId, kv?.createRevision], ["two", session.id, leadership.token]);
    assert.equal(leadership.state, "held");
    await leadership.resign();
    assert.equal(leadership.state, "released");
    assert.equal(leadership.state, "released");
    assert.equal((await election.inspect()).leader, undefined);
  });

  test("candidates are elected in FIFO order with increasing epochs", async () => {
    const name = `${world.prefix()}election`;
    const candidates: Promise<bigint>[] = [];
    const order: string[] = [];
    let leading = 0;
    for (const value of ["a", "b", "c", "d"]) {
      const client = await world.connect();
      candidates.push(
        new Election(client, name).lead(value, async ({ token }) => {
          assert.equal(++leading, 1);
          order.push(value);
          await sleep(5);
          leading -= 1;
          return token;
        }),
      );
      const stands = async (): Promise<boolean> =>
        (await client.kv.list({ prefix: `${name}/` })).items.some((kv) => kv.value === value);
      await waitFor("it stands or stood", async () => order.includes(value) || (await stands()));
    }
    const epochs = await Promise.all(candidates);
    assert.deepEqual(order, ["a", "b", "c", "d"]);
    assert.deepEqual(
      epochs,
      [...epochs].sort((x, y) => Number(x - y)),
    );
  });

  test("campaign() returns only after verifying its key's create revision", async () => {
    const one = await world.connect();
    const other = await world.connect();
    const name = `${world.prefix()}election`;
    const leader = await new Election(one, name).campaign("one");
    const session = await openSession(other, { ttl: "10s" });
    const campaign = new Election(other, name, { session }).campaign("two");
    campaign.catch(() => undefined);
    const key = `${name}/${formatLeaseId(session.id)}`;
    await waitFor("it stands", async () => (await one.kv.get(key)) !== undefined);
    await one.kv.delete(key);
    await one.kv.put(key, "forged", { leaseId: session.id });
    await leader.resign();
    const error = await rejection(campaign);
    assert(error instanceof QuorateError && error.code === "REMOVED", String(error));
  });

  test("a deposed leader's guarded writes are rejected", async () => {
    const [one, other] = [await world.connect(), await world.connect()];
    const name = `${world.prefix()}election`;
    const first = await new Election(one, name).campaign("one");
    const write = (value: string) => one.txn().then(op.put(`${name}-log`, value));
    await first.commit(write("one was here"));
    const late = write("one again").if(first.ifOwner());
    await other.kv.delete(first.key);
    const second = await new Election(other, name).campaign("two");
    assert(second.token > first.token);
    assert(!(await late.commit()).succeeded);
    for (const error of await Promise.all([first.commit(write("x")), first.proclaim("still me")].map(rejection))) {
      assert(error instanceof OwnershipLostError && error.outcome === "notApplied", String(error));
    }
    await first.resign();
    assert.equal(first.state, "lost", "and its resignation does not depose the new one");
    assert.equal((await new Election(one, name).inspect()).leader?.value, "two");
    assert.equal((await one.kv.get(`${name}-log`))?.value, "one was here");
    await second.resign();
  });

  test("observe() yields the current leader and then every change in order", async () => {
    const client = await world.connect();
    const observer = await world.connect();
    const name = `${world.prefix()}election`;
    const election = new Election(client, name);
    const before = await election.campaign("before");
    const seen: { readonly revision: bigint; readonly leader: Leader | undefined }[] = [];
    const observing = (async () => {
      for await (const change of new Election(observer, name).observe()) {
        seen.push(change);
        if (change.leader?.value === "end") break;
      }
    })();
    await waitFor("it has begun", () => seen.length > 0);
    await before.proclaim("renamed");
    // A new candidate is not a leader change.
    const waiting = new Election(observer, name).campaign("next");
    await waitFor("it stands", async () => (await keysBelow(client, `${name}/`)).length === 2);
    await before.resign();
    const next = await waiting;
    await next.resign();
    const last = await election.campaign("last");
    await last.proclaim("end");
    await observing;
    assert.deepEqual(
      seen.map(({ leader }) => leader?.value),
      ["before", "renamed", "next", undefined, "last", "end"],
    );
    for (const [index, { revision }] of seen.entries()) assert(index === 0 || revision > seen[index - 1]!.revision);
    assert.equal(seen[0]?.leader?.token, before.token);
    assert.equal(seen[2]?.leader?.token, next.token);
    await last.resign();
  });

  test("proclaim() resolves a lost response before returning", async () => {
    await using faulty = await connectWithFaults(world);
    const direct = await world.connect();
    const name = `${world.prefix()}election`;
    const leadership = await new Election(faulty.client, name).campaign("0");
    for (const value of ["1", "2", "3"]) {
      faulty.faults[value === "2" ? "holdRequest" : "holdResponse"]("KV/Txn").drop();
      await leadership.proclaim(value);
      assert.equal((await direct.kv.get(leadership.key))?.value, value);
    }
    // Two at once take effect in the order of the calls.
    await Promise.all([leadership.proclaim("4"), leadership.proclaim("5")]);
    assert.equal((await direct.kv.get(leadership.key))?.value, "5");
    // An external write to the key does not depose the leader.
    await direct.kv.put(leadership.key, "graffiti", { leaseId: leadership.session.id });
    await leadership.proclaim("6");
    assert.equal((await direct.kv.get(leadership.key))?.value, "6");
    await leadership.resign();
  });

  test("a delayed proclamation does not overwrite a newer one", async () => {
    await using faulty = await connectWithFaults(world);
    const { client, faults } = faulty;
    const direct = await world.connect();
    const session = await openSession(client, { ttl: "60s" });
    const leadership = await new Election(client, `${world.prefix()}election`, { session }).campaign("0");
    const late = delayWrite(faults);
    await leadership.proclaim("1");
    await leadership.proclaim("2");
    const { revision } = (await direct.kv.list(leadership.key)).header;
    await late.release();
    const now = await direct.kv.get(leadership.key);
    assert.equal(now?.value, "2");
    assert(now.modRevision <= revision);
    await leadership.resign();
  });

  test("a campaign that times out leaves no key behind", async () => {
    const client = await world.connect();
    const election = new Election(client, `${world.prefix()}e`);
    const leadership = await election.campaign("one");
    const other = new Election(await world.connect(), election.name);
    assert((await rejection(other.campaign("two", { timeout: 50 }))) instanceof TimeoutError);
    const { leader, candidates } = await other.inspect();
    assert.equal(leader?.value, "one");
    assert.deepEqual(candidates, []);
    const third = other.campaign("three");
    await waitFor("it stands", async () => (await other.inspect()).candidates[0]?.value === "three");
    assert(!(await isSettled(third)));
    await leadership.resign();
    await (await third).resign();
    assert.equal(await election.lead("four", ({ value }) => value), "four");
  });

  test("an observation ends with its signal, its client, or close", async () => {
    const client = await world.connect();
    const election = new Election(client, `${world.prefix()}election`);
    const stop = new AbortController();
    const watch = election.observe({ signal: stop.signal });
    assert.equal((await watch.next()).value?.leader, undefined);
    const pending = watch.next();
    stop.abort();
    assert.equal(((await rejection(pending)) as Error).name, "AbortError");
    const second = election.observe();
    await second.next();
    const end = second.next();
    await second.close();
    assert.equal((await end).done, true);
  });
});

// Uses a dedicated server, because compaction would break the watches of concurrent tests.
eachTarget((world) => {
  test("an observer resumes in order after a compaction during a partition", async () => {
    await using cut = await connectThroughProxy(world);
    const client = await world.connect();
    const name = `${world.prefix()}election`;
    const election = new Election(client, name);
    const first = await election.campaign("first");
    await using watch = new Election(cut.client, name).observe();
    const { value: start } = await watch.next();
    assert.equal(start?.leader?.value, "first");
    await waitFor("it is connected", () => watch.staleForMs() === 0);
    await cut.proxy.refuse();
    await first.resign();
    await (await election.campaign("skipped")).resign();
    const last = await election.campaign("last");
    const { revision } = await client.kv.put(`${name}-x`, "x");
    await client.kv.compact(revision);
    await cut.proxy.accept();
    const { value: next } = await watch.next();
    assert.equal(next?.leader?.value, "last");
    assert(next.revision > start.revision);
    await last.resign();
    const { value: end } = await watch.next();
    assert.equal(end?.leader, undefined);
  });
});

simulate("a partitioned leader's signal aborts before its successor is elected", async (world) => {
  const cut = await world.start();
  const other = await world.connect();
  const name = "election";
  const events: string[] = [];
  const first = new Election(cut.client, name, { session: { ttl: "8s" } }).lead("first", async ({ signal }) => {
    events.push("first leads");
    await new Promise((resolve) => signal.addEventListener("abort", resolve, { once: true }));
    events.push("first stops");
  });
  await waitFor("it leads", () => events.length > 0);
  const second = new Election(other, name).lead("second", () => {
    events.push("second leads");
  });
  await waitFor("another stands", async () => (await keysBelow(other, `${name}/`)).length === 2);
  cut.proxy.blackhole();
  const [error] = await Promise.all([rejection(first), second]);
  assert(error instanceof OwnershipLostError && error.reason === "session");
  assert.deepEqual(events, ["first leads", "first stops", "second leads"]);
});
