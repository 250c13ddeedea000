// Tests of exactly-once updates of counters and shared values.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { ClientMiddleware } from "nice-grpc";
import { z } from "zod";
import { Counter, SharedValue } from "../../../recipes/index.ts";
import { CodecError, jsonCodec } from "../../../sdk/index.ts";
import { rejection } from "../../sdk/harness.ts";
import { connectWithFaults, delayWrite } from "../../support/faults.ts";
import { waitFor } from "../../support/wait.ts";
import { connectThroughProxy, eachTarget, keysBelow } from "../support.ts";

const schema = z.object({ megabytes: z.number() });

eachTarget((world) => {
  test("an addition whose request is sent twice counts once", async () => {
    let isArmed = false;
    const repeatOnce: ClientMiddleware = async function* (call, options) {
      if (isArmed && call.method.path === "/etcdserverpb.KV/Txn") {
        isArmed = false;
        yield* call.next(call.request, options);
      }
      return yield* call.next(call.request, options);
    };
    const counter = new Counter(await world.connect({ middleware: [repeatOnce] }), `${world.prefix()}orders`);
    await counter.add();
    isArmed = true;
    assert.equal(await counter.add(), 2n);
    assert.equal(isArmed, false);
  });

  test("concurrent additions return distinct, consecutive values", async () => {
    const clients = [await world.connect(), await world.connect(), await world.connect()];
    const name = `${world.prefix()}orders`;
    const numbers = await Promise.all(
      clients.flatMap((client) => {
        const counter = new Counter(client, name);
        return Array.from({ length: 40 }, () => counter.add());
      }),
    );
    numbers.sort((a, b) => Number(a - b));
    assert.deepEqual(
      numbers,
      numbers.map((_, index) => BigInt(index + 1)),
    );
    const counter = new Counter(clients[0]!, name);
    assert.equal(await counter.get(), 120n);
    assert.equal(await counter.add(-20), 100n);
    assert.equal((await clients[0]!.kv.get(name))?.value, "100");
  });

  test("an addition whose response is lost is applied once", async () => {
    await using faulty = await connectWithFaults(world);
    const counter = new Counter(faulty.client, `${world.prefix()}orders`, { session: { ttl: "60s" } });
    await counter.add();
    for (let expected = 2n; expected <= 4n; expected++) {
      faulty.faults.holdResponse("KV/Txn").drop();
      assert.equal(await counter.add(), expected);
      assert.equal(await counter.get(), expected);
    }
  });

  test("a delayed addition is not applied after its retry", async () => {
    await using faulty = await connectWithFaults(world);
    const { client, faults } = faulty;
    const direct = await world.connect();
    const name = `${world.prefix()}orders`;
    const counter = new Counter(client, name, { session: { ttl: "60s" } });
    await counter.add();
    const late = delayWrite(faults);
    assert.equal(await counter.add(), 2n);
    await late.release();
    assert.equal(await new Counter(direct, name).get(), 2n);
    assert.equal(await counter.add(), 3n);
  });

  test("a non-numeric value is rejected, and idempotency keys expire with their session", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    await client.kv.put(`${prefix}a`, "many");
    assert((await rejection(new Counter(client, `${prefix}a`).add())) instanceof CodecError);
    const other = await world.connect();
    await new Counter(other, `${prefix}b`).add();
    // Read at the revision of the write, because an idle key is deleted after a few seconds.
    const revision = (await client.kv.get(`${prefix}b`))!.modRevision;
    const { items } = await client.kv.list({ prefix: `${prefix}b/` }, { revision });
    assert.equal(items.length, 1);
    await client.lease.revoke(items[0]!.leaseId);
    assert.deepEqual(await keysBelow(client, `${prefix}b/`), []);
    // The next addition uses a live session.
    assert.equal(await new Counter(other, `${prefix}b`).add(), 2n);
  });

  test("SharedValue.set replaces a value that the codec rejects", async () => {
    const client = await world.connect();
    const limit = new SharedValue(client, `${world.prefix()}limit`, { codec: jsonCodec(schema) });
    await client.kv.put(limit.name, "not JSON");
    await limit.set({ megabytes: 1 });
    assert.deepEqual((await limit.get()).value, { megabytes: 1 });
  });

  test("SharedValue supports compare-and-set and reports changes", async () => {
    const [mine, other] = [await world.connect(), await world.connect()];
    const name = `${world.prefix()}limit`;
    const limit = new SharedValue(mine, name, { codec: jsonCodec(schema) });
    const theirs = new SharedValue(other, name, { codec: jsonCodec(schema) });
    const seen: (number | undefined)[] = [];
    const ending = new AbortController();
    const following = (async () => {
      for await (const { value } of theirs.changes({ signal: ending.signal })) seen.push(value?.megabytes);
    })();
    await waitFor("the state at the start is told", () => seen.length === 1);
    const first = await limit.set({ megabytes: 10 });
    assert.deepEqual(await theirs.get(), first);
    await theirs.set({ megabytes: 20 });
    // The version is outdated, although this object has not seen the change.
    assert.equal(await limit.compareAndSet(first.modRevision, { megabytes: 11 }), undefined);
    const { value, modRevision } = await limit.get();
    assert.notEqual(await limit.compareAndSet(modRevision, { megabytes: value!.megabytes + 1 }), undefined);
    await Promise.all(
      Array.from({ length: 20 }, (_, index) =>
        [limit, theirs][index % 2]!.update((now) => ({ megabytes: (now?.megabytes ?? 0) + 1 })),
      ),
    );
    assert.equal((await limit.get()).value?.megabytes, 41);
    await waitFor("the last state is told", () => seen.at(-1) === 41);
    await mine.kv.delete(name);
    await waitFor("its end is told", () => seen.length > 2 && seen.at(-1) === undefined);
    ending.abort();
    await following;
    assert.equal(seen[0], undefined);
  });

  test("a write times out during an outage, even while queued behind another", async () => {
    await using cut = await connectThroughProxy(world, { connectTimeout: 300 });
    const value = new SharedValue(cut.client, `${world.prefix()}limit`);
    await value.set("a");
    await cut.proxy.refuse();
    await waitFor("it is noticed", () => cut.client.state !== "connected");
    const untimed = value.set("b");
    const timed = [value.get({ timeout: 200 }), value.set("c", { timeout: 200 })].map(rejection);
    for (const error of await Promise.all(timed)) assert.equal(error.name, "TimeoutError");
    await cut.proxy.accept();
    await untimed;
    const changes = value.changes();
    assert.equal((await changes.next()).value?.value, "b");
    await cut.client.close();
    assert.equal((await changes.next()).done, true);
  });

  test("update() detects in-place mutation and skips unchanged values", async () => {
    const client = await world.connect();
    const list = new SharedValue(client, `${world.prefix()}list`, { codec: jsonCodec(z.array(z.string())) });
    const push = (names: string[] = []): string[] => {
      names.push("a");
      return names;
    };
    await list.update(push);
    const { value, modRevision } = await list.update(push);
    assert.deepEqual(
      [value, (await list.get()).value],
      [
        ["a", "a"],
        ["a", "a"],
      ],
    );
    assert.equal((await list.update(() => ["a", "a"])).modRevision, modRevision);
    assert.equal((await list.get()).modRevision, modRevision);
  });
});
