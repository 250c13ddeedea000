// Tests that closing a session, a client or a service never releases a lock while its callback runs, and that a client
// has one default session.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { createServer as createHttp2Server } from "node:http2";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { fastify } from "fastify";
import { createDeferred } from "../../../lib/async/abort.ts";
import { fastifyQuorate } from "../../../recipes/fastify/index.ts";
import {
  connectService,
  defaultSession,
  Election,
  Mutex,
  openSession,
  Queue,
  ReadWriteLock,
  Registry,
  runOnce,
  runWithLocks,
  Semaphore,
  type ServiceOptions,
  startSchedule,
  startShards,
  startSingleton,
} from "../../../recipes/index.ts";
import type { Client } from "../../../sdk/index.ts";
import { rejection } from "../../sdk/harness.ts";
import { waitFor } from "../../support/wait.ts";
import { eachTarget, isSettled } from "../support.ts";

type Body = (context: { readonly signal: AbortSignal }) => Promise<void>;

/** Each way to run a callback under a key below `name`. */
const guards: { readonly [kind: string]: (client: Client, name: string, body: Body) => unknown } = {
  mutex: (client, name, body) => new Mutex(client, name).runExclusive(body),
  "read lock": (client, name, body) => new ReadWriteLock(client, name).read.runExclusive(body),
  "write lock": (client, name, body) => new ReadWriteLock(client, name).write.runExclusive(body),
  semaphore: (client, name, body) => new Semaphore(client, name, { permits: 1 }).runExclusive(body),
  lead: (client, name, body) => new Election(client, name).lead("me", body),
  // With this TTL, it shares the default session.
  runOnce: (client, name, body) => runOnce(client, name, body, { session: { ttl: "15s" } }),
  "set of locks": (client, name, body) =>
    runWithLocks([new Mutex(client, `${name}-a`), new Mutex(client, `${name}-b`)], body),
  singleton: (client, name, body) => void startSingleton(client, name, body),
  shard: (client, name, body) => void startShards(client, name, { shards: 1 }, body),
  schedule: (client, name, body) => void startSchedule(client, name, "* * * * * *", body),
};

const untilAborted = async (signal: AbortSignal): Promise<unknown> => signal.aborted || once(signal, "abort");

/** A callback that runs until the test lets it finish. */
function heldCallback() {
  const [started, finish] = [createDeferred<AbortSignal>(), createDeferred<void>()];
  const body: Body = ({ signal }) => {
    started.resolve(signal);
    return finish.promise;
  };
  return { body, started: started.promise, finish: finish.resolve };
}

eachTarget((world) => {
  const service = (options: ServiceOptions = {}) =>
    connectService({ connection: { endpoints: world.server.endpoint, lazy: true }, ...options });
  // A member of shards gives up its member key first.
  const leasedKeys = async (client: Client, prefix: string): Promise<number> =>
    (await client.kv.list({ prefix })).items.filter(
      ({ key, leaseId }) => leaseId !== 0n && !key.includes("//shards/members/"),
    ).length;

  for (const closed of ["session", "client", "service"] as const) {
    test(`closing the ${closed} keeps every kind of lock until its callback has returned`, async () => {
      const [observer, prefix] = [await world.connect(), world.prefix()];
      const quorate = await service({ gracePeriod: "10m" });
      const { client } = quorate;
      const callbacks = Object.entries(guards).map(([kind, guard]) => {
        const callback = heldCallback();
        return { kind, ...callback, result: Promise.allSettled([guard(client, prefix + kind, callback.body)]) };
      });
      try {
        const signals = await Promise.all(callbacks.map(({ started }) => started));
        const held = await leasedKeys(observer, prefix);
        const closing = { session: await defaultSession(client), client, service: quorate }[closed].close();
        await (closed === "service" ? untilAborted(quorate.signal) : Promise.all(signals.map(untilAborted)));
        await client.kv.put(`${prefix}data`, "the client still works");
        assert.equal(await leasedKeys(observer, prefix), held);
        assert.equal(await isSettled(closing), false);
        const interrupted = callbacks.filter((_, index) => signals[index]!.aborted).map(({ kind }) => kind);
        assert.deepEqual(interrupted, closed === "service" ? ["lead", "singleton", "shard"] : Object.keys(guards));
        for (const { finish } of callbacks) finish();
        await closing;
        // A task that was told to stop may have returned early, so it must not count as completed.
        const failed = [];
        for (const { kind, result } of callbacks) if ((await result)[0].status === "rejected") failed.push(kind);
        assert.deepEqual(failed, closed === "service" ? [] : ["runOnce"]);
        assert.equal(await observer.kv.count(`${prefix}runOnce`), closed === "service" ? 1 : 0);
        // The jobs outlive a session, and continue under the next one.
        if (closed !== "session") assert.equal(await leasedKeys(observer, prefix), 0);
      } finally {
        for (const { finish } of callbacks) finish();
        await quorate.close();
      }
    });

    test(`a callback that closes its own ${closed} does not deadlock, and keeps its lock`, async () => {
      const [observer, name] = [await world.connect(), `${world.prefix()}lock`];
      await using quorate = await service({ gracePeriod: "10m" });
      const { client } = quorate;
      const session = await defaultSession(client);
      await new Mutex(client, name).runExclusive(async (lock) => {
        await { session, client, service: quorate }[closed].close();
        assert.equal(await new Mutex(observer, name).tryAcquire(), undefined);
        await new Mutex(client, `${name}-nested`).runExclusive(() => lock.commit(client.txn().then()));
      });
      await waitFor("the lease is revoked", async () => (await observer.lease.timeToLive(session.id)) === undefined);
    });

    test(`closing the ${closed} does not start the callback of a waiter`, async () => {
      const name = `${world.prefix()}lock`;
      await using quorate = await service();
      const { client } = quorate;
      const holder = heldCallback();
      const holding = new Mutex(client, name).runExclusive(holder.body);
      await holder.started;
      let hasRun = false;
      const waiting = rejection(new Mutex(client, name).runExclusive(() => (hasRun = true)));
      const closing = { session: await defaultSession(client), client, service: quorate }[closed].close();
      if (closed === "service") await untilAborted(quorate.signal);
      holder.finish();
      await Promise.all([holding, closing, waiting]);
      assert.equal(hasRun, false);
    });
  }

  test("a lock that an interrupted queue handler takes is kept until its callback has returned", async () => {
    const [client, observer, prefix] = [await world.connect(), await world.connect(), world.prefix()];
    const queue = new Queue(client, `${prefix}mails`);
    await queue.add("mail");
    const [handling, callback] = [createDeferred<void>(), heldCallback()];
    queue.consume(async ({ signal }) => {
      handling.resolve();
      await untilAborted(signal);
      await new Mutex(client, `${prefix}lock`).runExclusive(callback.body);
    });
    await handling.promise;
    // Closing waits for this job after it has first checked for callbacks.
    client.work.jobs.add({ label: "slow job", stop: () => callback.started.then(() => true) });
    const closing = client.close({ timeout: "10m" });
    try {
      await untilAborted(await callback.started);
      assert.equal(await new Mutex(observer, `${prefix}lock`).tryAcquire(), undefined);
      assert.equal(await isSettled(closing), false);
    } finally {
      callback.finish();
    }
    await closing;
  });

  test("no callback starts under a session whose revocation has begun", async () => {
    const client = await world.connect();
    const session = await openSession(client);
    const lock = await new Mutex(client, `${world.prefix()}lock`, { session }).acquire();
    const closing = session.close();
    assert.throws(() => lock.guard(), /the session is closing/);
    await closing;
  });

  for (const kind of ["cannot have noticed", "calls done"] as const) {
    test(`runOnce completes while the client closes if its task ${kind}`, async () => {
      const [client, observer, name] = [await world.connect(), await world.connect(), `${world.prefix()}once`];
      let closing: Promise<void> | undefined;
      const hasRun = await runOnce(client, name, async (context) => {
        closing = client.close();
        if (kind === "calls done" && context.signal.aborted) await context.done(client.txn());
      });
      await closing;
      assert.deepEqual([hasRun, await runOnce(observer, name, () => undefined)], [true, false]);
    });
  }

  test("a chain of callbacks in which each starts the next ends before the client closes", async () => {
    const prefix = world.prefix();
    const quorate = await service({ gracePeriod: "10m" });
    const started = createDeferred<void>();
    let [count, running] = [0, 0];
    const link = (onStart: () => void): Promise<unknown> =>
      new Mutex(quorate.client, `${prefix}${count++}`).runExclusive(async () => {
        running += 1;
        onStart();
        await new Promise<void>((resolve) => link(resolve).catch(() => resolve()));
        running -= 1;
      });
    const first = link(started.resolve);
    await started.promise;
    await Promise.all([first, quorate.close()]);
    assert.deepEqual([running, quorate.client.state], [0, "closed"]);
  });

  test("a shutdown without a time limit waits for a clone's callback, which may take further locks", async () => {
    const prefix = world.prefix();
    const quorate = await service({ gracePeriod: Number.POSITIVE_INFINITY });
    await using clone = quorate.client.clone({ namespace: prefix });
    const callback = heldCallback();
    const running = new Mutex(clone, "lock").runExclusive(async (lock) => {
      await callback.body(lock);
      return new Mutex(quorate.client, `${prefix}nested`).runExclusive(() => "nested");
    });
    await callback.started;
    const closing = quorate.close();
    try {
      await untilAborted(quorate.signal);
      for (let count = 0; count < 5; count++) await clone.kv.put("data", "written");
      assert.equal(await isSettled(closing), false);
    } finally {
      callback.finish();
    }
    assert.deepEqual(await Promise.all([running, closing]), ["nested", undefined]);
  });

  test("a drain waits for a running callback, and leaves the server and the client open", async () => {
    await using quorate = await service();
    const [server, callback] = [createServer(), heldCallback()];
    await quorate.serve(server.listen(0, "127.0.0.1"));
    const mutex = new Mutex(quorate.client, `${world.prefix()}lock`);
    const running = mutex.runExclusive(callback.body);
    await callback.started;
    const drained = quorate.drain();
    await untilAborted(quorate.signal);
    await mutex.inspect();
    assert.equal(await isSettled(drained), false);
    callback.finish();
    await Promise.all([running, drained]);
    assert.equal(await mutex.runExclusive(() => server.listening), true);
  });

  test("a drain from a callback resolves after the deregistration", async () => {
    await using quorate = await service({ name: `${world.prefix()}web`, drainDelay: 0 });
    await quorate.serve(createServer().listen(0, "127.0.0.1"));
    await new Mutex(quorate.client, `${world.prefix()}lock`).runExclusive(async () => {
      await quorate.drain();
      assert.deepEqual([quorate.registration!.state, quorate.state], ["closed", "stopping"]);
    });
  });

  for (const first of ["drain", "close", "nothing"] as const) {
    for (const isNamed of [true, false]) {
      const isExpected = isNamed && first === "nothing";
      const title = `closing ${isNamed ? "a registered" : "an unregistered"} server after ${first}`;
      test(`${title} ${isExpected ? "warns once" : "does not warn"}`, async () => {
        const warnings: string[] = [];
        const ignore = (): void => undefined;
        const warn = (_: object, message: string): void => void warnings.push(message);
        const logger = { debug: ignore, info: ignore, warn, error: warn };
        await using quorate = await service({
          name: isNamed ? `${world.prefix()}web` : undefined,
          drainDelay: 0,
          logger,
        });
        const server = createServer().listen(0, "127.0.0.1");
        await quorate.serve(server);
        if (first !== "nothing") await quorate[first]();
        for (let count = 0; count < 2; count++) await new Promise((resolve) => server.close(resolve));
        assert.deepEqual(
          warnings.map((warning) => /await drain\(\)/.test(warning)),
          isExpected ? [true] : [],
        );
      });
    }
  }

  for (const isNamed of [true, false]) {
    test(`${isNamed ? "a registered" : "an unregistered"} owner of shards keeps listening while callers notice their move`, async () => {
      const drainDelay = 300;
      const quorate = await service({ name: isNamed ? `${world.prefix()}web` : undefined, drainDelay });
      const server = createServer().listen(0, "127.0.0.1");
      await quorate.serve(server);
      const options = { shards: 1, address: `127.0.0.1:${(server.address() as AddressInfo).port}` };
      let stoppedMs = Number.NaN;
      const shards = startShards(quorate.client, `${world.prefix()}shards`, options, async (shard) => {
        await shard.serveUntilAborted();
        stoppedMs = performance.now();
      });
      await waitFor("the task runs", () => shards.runLocal("0", () => undefined));
      // An application may close its own server as soon as the drain has ended.
      await quorate.drain();
      // A busy machine can only lengthen this time. A timer can fire a millisecond early.
      assert(performance.now() - stoppedMs >= drainDelay - 1);
      assert(server.listening);
      await quorate.close();
    });
  }

  test("a standby does not lead once the service is stopping", async () => {
    const name = `${world.prefix()}election`;
    const leader = await new Election(await world.connect(), name).campaign("old");
    const quorate = await service({ gracePeriod: "10m" });
    const leading = new Election(quorate.client, name).lead("standby", () => undefined);
    await quorate.drain();
    await Promise.all([assert.rejects(leading, /failed to start the callback of election/), leader.resign()]);
    await quorate.close();
  });

  test("a server that listens again is registered again", async () => {
    const name = `${world.prefix()}web`;
    await using quorate = await service({ name, drainDelay: 0 });
    const server = createServer();
    await quorate.serve(server.listen(0, "127.0.0.1"));
    for (let count = 0; count < 2; count++) await once(server.close().listen(0, "127.0.0.1"), "listening");
    const { address } = await quorate.waitForRegistration();
    assert.equal(address, `127.0.0.1:${(server.address() as AddressInfo).port}`);
    assert.deepEqual(
      (await quorate.registry.inspect(name)).map((instance) => instance.address),
      [address],
    );
  });

  test("Fastify's close hooks wait for a callback that has started after the drain", async () => {
    const [app, callback, events] = [fastify(), heldCallback(), [] as string[]];
    await app.register(fastifyQuorate, { connection: { endpoints: world.server.endpoint } });
    const mutex = new Mutex(app.quorate.client, `${world.prefix()}lock`);
    app.addHook("onClose", async () => void events.push(`hook: ${(await mutex.inspect()).holder ? "held" : "free"}`));
    await app.listen({ port: 0, host: "127.0.0.1" });
    await app.quorate.drain();
    const running = mutex.runExclusive(callback.body).then(() => events.push("callback"));
    await callback.started;
    const closed = app.close();
    await once(app.server, "close");
    await mutex.inspect();
    await mutex.inspect();
    callback.finish();
    await Promise.all([running, closed]);
    assert.deepEqual(events, ["callback", "hook: free"]);
  });

  test("a server that is passed to serve during the shutdown is closed, and not registered", async () => {
    await using quorate = await service({ name: `${world.prefix()}web` });
    await quorate.drain();
    const [early, late] = [createHttp2Server().listen(0, "127.0.0.1"), createServer()];
    await once(early, "listening");
    for (const server of [early, late]) await quorate.serve(server);
    await once(late.listen(0, "127.0.0.1"), "listening");
    assert.deepEqual([early.listening, late.listening, quorate.registration], [false, false, undefined]);
  });

  test("Fastify serves during the drain, and closes once", async () => {
    const app = fastify();
    await app.register(fastifyQuorate, { connection: { endpoints: world.server.endpoint } });
    await app.listen({ port: 0, host: "127.0.0.1" });
    const seen: unknown[] = [];
    app.quorate.once("state", (state) => seen.push([state, app.server.listening]));
    app.quorate.signal.addEventListener("abort", () => seen.push(["abort", app.server.listening]));
    app.server.on("close", () => seen.push("close"));
    await app.close();
    assert.deepEqual(seen, [["draining", true], ["abort", true], "close"]);
  });

  test("a callback that ignores its signal keeps its lock beyond the timeout and the grace period", async () => {
    const [observer, name] = [await world.connect(), `${world.prefix()}lock`];
    const quorate = await service({ gracePeriod: 50 });
    const { client } = quorate;
    const callback = heldCallback();
    const running = new Mutex(client, name).runExclusive(callback.body);
    const signal = await callback.started;
    try {
      await assert.rejects(quorate.close(), { code: "SHUTDOWN_INCOMPLETE", message: new RegExp(`lock ${name}`) });
      assert(signal.aborted);
      await assert.rejects(client.close({ timeout: 1 }), { code: "TIMEOUT", message: /is still running/ });
      await assert.rejects(client.close({ signal: AbortSignal.abort() }), { code: "ABORTED" });
      await assert.rejects((await defaultSession(client)).close({ timeout: 1 }), { code: "TIMEOUT" });
      assert.equal(await new Mutex(observer, name).tryAcquire(), undefined);
    } finally {
      callback.finish();
    }
    await running;
    await client.close();
    assert.equal(await observer.kv.count({ prefix: name }), 0);
  });

  test("a shutdown waits for a consumer, and for a request that takes its lock late", async () => {
    const prefix = world.prefix();
    const quorate = await service({ name: `${prefix}web`, drainDelay: 0, gracePeriod: "10m" });
    const [arrived, proceed, handler] = [createDeferred<void>(), createDeferred<void>(), heldCallback()];
    const server = createServer(async (_, response) => {
      arrived.resolve();
      await proceed.promise;
      response.end(await new Mutex(quorate.client, `${prefix}lock`).runExclusive(() => "locked").catch(String));
    });
    await quorate.serve(server.listen(0, "127.0.0.1"));
    const queue = new Queue(await world.connect(), `${prefix}mails`);
    await queue.add("mail");
    new Queue(quorate.client, queue.name).consume(handler.body);
    const response = fetch(`http://${quorate.registration!.address}/`);
    await Promise.all([arrived.promise, handler.started]);
    const closing = quorate.close();
    await untilAborted(quorate.signal);
    proceed.resolve();
    assert.equal(await (await response).text(), "locked");
    await queue.inspect();
    handler.finish();
    await closing;
    assert.deepEqual(Object.values(await queue.inspect()), [0, 0, 0, 0]);
  });

  test("a shutdown closes a health checker instead of waiting for its leadership", async () => {
    const prefix = world.prefix();
    const quorate = await service();
    await quorate.registry.persistent.add({ service: `${prefix}db`, address: "127.0.0.1:1" });
    const checker = await quorate.registry.startHealthChecker({ startsWith: prefix, allow: [] });
    await waitFor("the checker is elected", () => checker.services.length > 0);
    await assert.doesNotReject(quorate.close());
  });

  test("the service's signal aborts after the deregistration, and ends streams", async () => {
    const quorate = await service({ name: `${world.prefix()}web`, drainDelay: 0 });
    const server = createServer((_, response) => {
      response.write("data: first\n\n");
      quorate.signal.addEventListener("abort", () => response.end());
    });
    await quorate.serve(server.listen(0, "127.0.0.1"));
    const stream = await fetch(`http://${quorate.registration!.address}/`);
    let seen: unknown;
    quorate.signal.addEventListener("abort", () => (seen = [quorate.registration!.state, server.listening]));
    await quorate.close();
    assert.deepEqual([seen, await stream.text()], [["closed", true], "data: first\n\n"]);
  });

  test("server.close() deregisters at once, although a request is still open", async () => {
    const name = `${world.prefix()}web`;
    await using quorate = await service({ name, drainDelay: 0 });
    const finish = createDeferred<void>();
    const server = createServer((_, response) => {
      response.setHeader("connection", "close").write("open");
      void finish.promise.then(() => response.end());
    });
    await quorate.serve(server.listen(0, "127.0.0.1"));
    const response = await fetch(`http://${quorate.registration!.address}/`);
    const closed = new Promise((resolve) => server.close(resolve));
    try {
      await waitFor("the instance is deregistered", async () => (await quorate.registry.inspect(name)).length === 0);
    } finally {
      finish.resolve();
    }
    assert.deepEqual([await response.text(), await closed], ["open", undefined]);
  });

  test("the server of a host is deregistered when it closes", async () => {
    const name = `${world.prefix()}web`;
    await using quorate = await service({ name, address: "127.0.0.1", drainDelay: 0 });
    const server = createServer((_, response) => response.end()).listen(0, "127.0.0.1");
    await once(server, "listening");
    await quorate.serve({ port: (server.address() as AddressInfo).port });
    await (await fetch(`http://${quorate.registration!.address}/`)).text();
    await new Promise((resolve) => server.close(resolve));
    assert.deepEqual(await quorate.registry.inspect(name), []);
  });

  test("every recipe uses the service's session, and overrides only the fields that it names", async () => {
    const prefix = world.prefix();
    await using quorate = await service({ session: { ttl: "40s", revokeOnDisconnect: { grace: "20s" } } });
    const { client } = quorate;
    await using registration = await quorate.registry.register({ service: `${prefix}s`, address: "a:1" });
    await using lock = await new Mutex(client, `${prefix}lock`).acquire();
    assert.deepEqual([lock.session.ttlMs, lock.session.id], [40_000, registration.session?.id]);
    assert.equal(await defaultSession(client), lock.session);
    assert.equal((await openSession(client)).ttlMs, 40_000);
    // The inherited grace period does not fit into this TTL.
    assert.throws(() => new Mutex(client, "other", { session: { ttl: "10s" } }), /grace/);
    await assert.rejects(service({ connection: { session: {} } as never }), /invalid connection.session/);
    await assert.rejects(service({ connection: { logger: console } as never }), /invalid connection.logger/);
  });

  test("closing a client deregisters its instances, so that resolvers do not take it for a crash", async () => {
    const [client, observer] = [await world.connect(), await world.connect()];
    const { key } = await new Registry(client).register({ service: `${world.prefix()}s`, address: "a:1" });
    const { revision } = await observer.kv.list({ prefix: key });
    await client.close();
    await using watch = observer.watch(key, { startRevision: revision + 1n });
    // A resolver tells a deregistration from an expiry by the record that precedes the delete.
    for await (const { events } of watch)
      return assert.match(JSON.stringify(events[0], ["type", "kv", "value"]), /leaving/);
  });
});
