// Exclusion must fail closed: nothing that a server omits, or another client writes, may hide a holder.

import assert from "node:assert/strict";
import { test } from "node:test";
import { KeyValue } from "../../../proto/gen/mvccpb/kv.ts";
import { Election, Mutex, Queue, ReadWriteLock, runOnce, Semaphore } from "../../../recipes/index.ts";
import { minEmptyJoins } from "../../../recipes/ownership/queue-entry.ts";
import { formatLeaseId } from "../../../sdk/for-recipes.ts";
import { type Client, op } from "../../../sdk/index.ts";
import { eachTarget } from "../../sdk/harness.ts";
import { waitFor } from "../../support/wait.ts";

const locks = {
  mutex: (client: Client, name: string) => new Mutex(client, name),
  semaphore: (client: Client, name: string) => new Semaphore(client, name, { permits: 1 }),
  "write lock": (client: Client, name: string) => new ReadWriteLock(client, name).write,
};

eachTarget((world) => {
  const setUp = async () => ({ a: await world.connect(), b: await world.connect(), name: `${world.prefix()}name` });

  test("keys-only reads expose no lease ID", async () => {
    const { a, name } = await setUp();
    const lease = await a.lease.grant({ ttl: "1m" });
    await a.kv.put(name, "", { leaseId: lease.id });
    const [info] = await a.kv.keys(name);
    // @ts-expect-error: only full reads have a lease ID.
    assert.equal(info!.leaseId, undefined);
    assert.equal((await a.kv.get(name))?.leaseId, lease.id);
  });

  for (const [kind, create] of Object.entries(locks)) {
    test(`a ${kind} has one holder`, async () => {
      const { a, b, name } = await setUp();
      await using _held = await create(a, name).acquire();
      assert.equal((await create(b, name).tryAcquire())?.key, undefined);
      await assert.rejects(create(b, name).acquire({ timeout: 100 }), { code: "TIMEOUT" });
    });

    test(`a ${kind} excludes a session that expects it to be free`, async () => {
      const { a, b, name } = await setUp();
      for (let i = 0; i < minEmptyJoins; i++) await create(b, name).runExclusive(() => undefined);
      const unread = await create(b, name).acquire();
      assert.equal(unread.session.emptyJoins, minEmptyJoins);
      assert.equal((await create(a, name).tryAcquire())?.key, undefined);
      await unread.release();
      await using _held = await create(a, name).acquire();
      await assert.rejects(create(b, name).acquire({ timeout: 100 }), { code: "TIMEOUT" });
    });

    // For a mutex, this covers keys that end in 14 to 16 hexadecimal digits, and not shorter, explicitly chosen lease
    // IDs. In return, updated data with such a name blocks the lock, as any data does in etcd's Go client.
    test(`a ${kind} stays held when a put detaches its lease`, async () => {
      const { a, b, name } = await setUp();
      const held = await create(a, name).acquire();
      await b.kv.put(held.key, "edited");
      assert.equal((await create(b, name).tryAcquire())?.key, undefined);
      await held.release();
      await using _next = await create(b, name).acquire();
    });

    test(`a ${kind} is not acquired if responses omit leases`, async (t) => {
      const { a, b, name } = await setUp();
      await using held = await create(a, name).acquire();
      const { decode } = KeyValue;
      t.mock.method(KeyValue, "decode", (...args: Parameters<typeof decode>) => ({ ...decode(...args), lease: 0n }));
      await assert.rejects(create(b, name).acquire(), { code: "UNIMPLEMENTED", message: /without its lease/ });
      assert.deepEqual(await a.kv.keys({ prefix: name }, { createRevision: { min: held.token + 1n } }), []);
    });
  }

  test("a holder is found among keys created at the same revision", async () => {
    const { a, b, name } = await setUp();
    const lease = await a.lease.grant({ ttl: "1m" });
    const key = `${name}/${formatLeaseId(lease.id)}`;
    const data = (first: string) => Array.from({ length: 20 }, (_, index) => op.put(`${name}/${first}${index}`, ""));
    await a
      .txn()
      .then(...data("!"), op.put(key, "", { leaseId: lease.id }), ...data("~"))
      .commit();
    assert.equal((await new Mutex(b, name).tryAcquire())?.key, undefined);
    await a.kv.delete(key);
    await using _held = await new Mutex(b, name).acquire();
  });

  test("updated data and mirrored lock keys do not block a mutex", async () => {
    const { a, name } = await setUp();
    for (const key of ["42", "42", "1700000000000", "1700000000000", "694d7a1b2c3d4e5f"]) {
      await a.kv.put(`${name}/${key}`, "");
    }
    await using held = await new Mutex(a, name).tryAcquire();
    assert(held !== undefined);
  });

  test("an election has one leader", async () => {
    const { a, b, name } = await setUp();
    await using _leader = await new Election(a, name).campaign("a");
    await assert.rejects(new Election(b, name).campaign("b", { timeout: 100 }), { code: "TIMEOUT" });
  });

  test("20 fenced increments give 20", async () => {
    const { a, b, name } = await setUp();
    const increment = (client: Client) =>
      new Mutex(client, name).runExclusive(async (lock) => {
        const count = Number((await client.kv.get(name))?.value ?? 0);
        await lock.commit(client.txn().then(op.put(name, String(count + 1))));
      });
    await Promise.all(Array.from({ length: 20 }, (_, index) => increment(index % 2 === 0 ? a : b)));
    assert.equal((await a.kv.get(name))?.value, "20");
  });

  test("concurrent calls of once run one body", async () => {
    const { a, b, name } = await setUp();
    let runs = 0;
    const body = async (): Promise<void> => {
      runs += 1;
      await waitFor("both contend", async () => runs > 1 || (await a.kv.count({ prefix: `${name}/` })) === 2);
    };
    await Promise.all([runOnce(a, name, body), runOnce(b, name, body)]);
    assert.equal(runs, 1);
  });

  test("a queue does not consume leased keys that are named like items", async () => {
    const { a, name } = await setUp();
    const lease = await a.lease.grant({ ttl: "1m" });
    for (const last of "123")
      await a.kv.put(`${name}/00001/${last.padStart(16, "0")}`, '"other"', { leaseId: lease.id });
    const queue = new Queue(a, name);
    await queue.add("item");
    assert.equal((await queue.take()).value, "item");
  });
});
