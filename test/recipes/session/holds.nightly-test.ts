// Tests that closing a service waits for the locks and queue items that the application uses without a callback, and that
// closing a client releases them or rejects.
import assert from "node:assert/strict";
import { test } from "node:test";
import { fastify } from "fastify";
import { globalClock } from "../../../lib/time/global-clock.ts";
import { fastifyQuorate } from "../../../recipes/fastify/index.ts";
import {
  acquireLocks,
  connectService,
  DoubleBarrier,
  Election,
  Mutex,
  openSession,
  Queue,
  ReadWriteLock,
  Semaphore,
  type ServiceOptions,
} from "../../../recipes/index.ts";
import type { Client } from "../../../sdk/index.ts";
import { simulate } from "../../support/simulation.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { eachTarget, isSettled } from "../support.ts";

type Held = AsyncDisposable & { readonly signal: AbortSignal };

/** Each way to hold a key below `name` without a callback. */
const holds: { readonly [kind: string]: (client: Client, name: string) => Promise<Held | undefined> } = {
  acquire: (client, name) => new Mutex(client, name).acquire(),
  tryAcquire: (client, name) => new Mutex(client, name).tryAcquire(),
  "read lock": (client, name) => new ReadWriteLock(client, name).read.acquire(),
  "write lock": (client, name) => new ReadWriteLock(client, name).write.tryAcquire(),
  permit: (client, name) => new Semaphore(client, name, { permits: 2 }).acquire(),
  "set of locks": (client, name) => acquireLocks([new Mutex(client, `${name}/a`), new Mutex(client, `${name}/b`)]),
  "double barrier": (client, name) => new DoubleBarrier(client, name, { count: 1 }).enter(),
  "lock of a clone": (client, name) => new Mutex(client.clone(), name).acquire(),
  "queue item": async (client, name) => {
    const queue = new Queue(client, name);
    await queue.add("item");
    return queue.take();
  },
};

const leasedKeys = async (client: Client, prefix: string): Promise<number> =>
  (await client.kv.list({ prefix })).items.filter(({ leaseId }) => leaseId !== 0n).length;

/** Gives a client that is closing the time to revoke its lease. */
async function roundTrips(client: Client, key: string): Promise<void> {
  for (let count = 0; count < 10; count++) await client.kv.put(key, "");
}

eachTarget((world) => {
  const connection = () => ({ endpoints: world.server.endpoint, lazy: true });
  const service = (options: ServiceOptions = {}) =>
    connectService({ connection: connection(), gracePeriod: "10m", ...options });

  for (const [kind, hold] of Object.entries(holds)) {
    test(`closing a service waits for a hold, and a drain does not: ${kind}`, async () => {
      const [observer, name, quorate] = [await world.connect(), `${world.prefix()}held`, await service()];
      const held = (await hold(quorate.client, name))!;
      const count = await leasedKeys(observer, name);
      await quorate.drain();
      const closing = quorate.close();
      await roundTrips(observer, `${name}-other`);
      assert.deepEqual([await isSettled(closing), held.signal.aborted], [false, false]);
      assert.equal(await leasedKeys(observer, name), count);
      await held[Symbol.asyncDispose]();
      await closing;
      assert.equal(quorate.client.state, "closed");
    });

    test(`a hold that outlasts the grace period is told to stop, and is kept: ${kind}`, async () => {
      const [observer, name] = [await world.connect(), `${world.prefix()}held`];
      const quorate = await service({ gracePeriod: 50 });
      const held = (await hold(quorate.client, name))!;
      const count = await leasedKeys(observer, name);
      const closing = assert.rejects(quorate.close(), {
        code: "SHUTDOWN_INCOMPLETE",
        message: new RegExp(`${name}.*release each lock`),
      });
      await waitFor("its signal aborts", () => held.signal.aborted);
      if (kind === "acquire") await closing;
      await roundTrips(observer, `${name}-other`);
      assert.equal(await leasedKeys(observer, name), count);
      await held[Symbol.asyncDispose]();
      await closing;
      await waitFor("the client closes", () => quorate.client.state === "closed");
    });
  }

  test("a holder may take further locks during the close, and they justify no others", async () => {
    const [observer, prefix, quorate] = [await world.connect(), world.prefix(), await service()];
    const mutex = (name: string) => new Mutex(quorate.client, prefix + name);
    const early = await mutex("early").acquire();
    const closing = quorate.close();
    await roundTrips(observer, `${prefix}other`);
    assert.equal(await mutex("callback").runExclusive(() => "ran"), "ran");
    const late = await mutex("late").acquire();
    await assert.rejects(holds["queue item"]!(quorate.client, `${prefix}new work`), { code: "CLOSED" });
    await assert.rejects(new Election(quorate.client, `${prefix}election`).campaign("me"), { code: "CLOSED" });
    await early.release();
    for (const [kind, hold] of Object.entries(holds)) {
      await assert.rejects(hold(quorate.client, `${prefix}refused/${kind}`), { code: "CLOSED" }, kind);
    }
    assert.equal((await new Queue(observer, `${prefix}refused/queue item`).inspect()).claimed, 0);
    assert.equal(await leasedKeys(observer, `${prefix}refused/acquire`), 0);
    assert.equal(await isSettled(closing), false);
    await late.release();
    await closing;
  });

  test("closing a service waits for no leadership, lost lock or incomplete set of locks", async () => {
    const [observer, prefix, quorate] = [await world.connect(), world.prefix(), await service()];
    const { client } = quorate;
    const leadership = await new Election(client, `${prefix}election`).campaign("me");
    const lost = await new Mutex(client, `${prefix}lost`).acquire();
    await using _taken = await new Mutex(observer, `${prefix}set/b`).acquire();
    const set = Promise.allSettled([acquireLocks(["a", "b"].map((id) => new Mutex(client, `${prefix}set/${id}`)))]);
    await waitFor("it waits for the second lock", async () => (await leasedKeys(observer, `${prefix}set/`)) === 3);
    const closing = quorate.close();
    await observer.kv.delete(lost.key);
    await closing;
    assert(leadership.signal.aborted);
    assert.equal((await set)[0].status, "rejected");
    assert.equal(await leasedKeys(observer, prefix), 1);
  });

  test("closing a service resigns a leadership before it waits for what the leader holds", async () => {
    const [observer, prefix, quorate] = [await world.connect(), world.prefix(), await service()];
    const leadership = await new Election(quorate.client, `${prefix}election`).campaign("me");
    const lock = await new Mutex(quorate.client, `${prefix}lock`).acquire();
    const closing = quorate.close();
    await new Election(observer, `${prefix}election`).campaign("next", { timeout: "30s" });
    assert.deepEqual([leadership.signal.aborted, lock.signal.aborted, await isSettled(closing)], [true, false, false]);
    await lock.release();
    await closing;
  });

  test("after 5 s, a shutdown names the holds that are left", async (t) => {
    const [prefix, warnings] = [world.prefix(), [] as string[]];
    const ignore = (): void => undefined;
    const warn = (_fields: unknown, message: string): void => void warnings.push(message);
    const quorate = await service({ logger: { debug: ignore, info: ignore, warn, error: ignore } });
    const locks = await Promise.all([..."abcdefgh"].map((id) => new Mutex(quorate.client, prefix + id).acquire()));
    await quorate.finishWork();
    const setTimer = t.mock.method(globalClock, "setTimer");
    const closing = quorate.close();
    await locks[0]!.release();
    setTimer.mock.calls.find((call) => call.arguments[0] === 5000)!.arguments[1]();
    assert.match(
      warnings.join(),
      /^shutdown is still waiting for the code that holds (lock \S+[b-h],? ){5}and 2 more$/,
    );
    await Promise.all(locks.map((lock) => lock.release()));
    await closing;
  });

  test("a close hook of Fastify can release a lock", async () => {
    const app = fastify();
    await app.register(fastifyQuorate, { connection: connection(), gracePeriod: "10m" });
    const lock = await new Mutex(app.quorate.client, `${world.prefix()}lock`).acquire();
    app.addHook("onClose", () => lock.release());
    await app.ready();
    await app.close();
    assert.deepEqual([lock.state, app.quorate.client.state], ["released", "closed"]);
  });
});

simulate("closing a client sends one revocation, however many locks it holds", async (world) => {
  const [{ client, faults }, observer] = [await world.start(), await world.connect()];
  await Promise.all(Array.from({ length: 100 }, (_, index) => new Mutex(client, `locks/${index}`).acquire()));
  await sleep(1000);
  const txn = test.mock.method(client, "txn");
  // The client's own work uses up no part of the time for the revocation.
  const held = faults.holdRequest("Lease/LeaseRevoke");
  const closing = client.close();
  await held.reached;
  await sleep(1000);
  await held.release();
  await closing;
  assert.equal(txn.mock.callCount(), 0);
  assert.equal(await leasedKeys(observer, "locks/"), 0);
});

simulate("closing a client revokes every session, although together they take longer than one may", async (world) => {
  const [{ client, faults }, observer] = [await world.start(), await world.connect()];
  for (const name of ["a", "b", "c", "d"]) {
    await new Mutex(client, `locks/${name}`, { session: await openSession(client) }).acquire();
  }
  const revocations = Array.from({ length: 4 }, () => faults.holdRequest("Lease/LeaseRevoke"));
  const closing = client.close();
  for (const held of revocations) {
    await sleep(900);
    await held.release();
  }
  await closing;
  assert.equal(await leasedKeys(observer, "locks/"), 0);
});

for (const [kind, hold] of Object.entries(holds).filter(([kind]) => !kind.includes("clone"))) {
  simulate(`closing a client rejects if a release is not confirmed: ${kind}`, async (world) => {
    const { client, proxy } = await world.start();
    await hold(client, "held");
    proxy.blackhole("toServer");
    await assert.rejects(client.close(), { code: "INDETERMINATE", message: /failed to confirm the release of .*held/ });
    assert.equal(client.state, "closed");
  });
}

simulate("closing a client that holds nothing only warns of a session that it cannot revoke", async (world) => {
  const { client, proxy } = await world.start();
  await new Mutex(client, "lock").runExclusive(() => undefined);
  proxy.blackhole("toServer");
  await client.close();
  await sleep(1);
  assert.match(world.warnings.join(), /QuorateSessionWarning: failed to revoke 1 lease/);
});
