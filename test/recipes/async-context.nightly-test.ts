// Application code runs in the `AsyncLocalStorage` context of the call that it was passed to, and shared work in none.
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { EventEmitter } from "node:events";
import { test } from "node:test";
import type { ClientMiddleware } from "nice-grpc-common";
import * as api from "../../recipes/everything.ts";
import { ContextEmitter } from "../../sdk/internal/async-context.ts";
import { waitFor } from "../support/wait.ts";
import { connectThroughProxy, eachTarget } from "./support.ts";

const storage = new AsyncLocalStorage<string>();
const callers = ["a", "b", "c"];
const asEach = <T>(body: (caller: string) => T, names = callers) =>
  Promise.all(names.map((caller) => storage.run(caller, body, caller)));

/** Collects the places that ran, and those that ran in a wrong context. */
class Probe {
  readonly seen: string[] = [];
  readonly wrong: Record<string, number> = {};

  check(place: string, expected: string | undefined): void {
    this.seen.push(place);
    if (storage.getStore() !== expected) this.wrong[place] = (this.wrong[place] ?? 0) + 1;
  }

  /** Returns a function that expects the current context. */
  callback(place: string): () => void {
    const expected = storage.getStore();
    return () => this.check(place, expected);
  }

  count = (place: string): number => this.seen.filter((seen) => seen === place).length;

  /** A request for the key `own/<caller>` belongs to that caller. All others are shared. */
  get middleware(): ClientMiddleware[] {
    const check = this.check.bind(this);
    return [
      async function* (call, options) {
        const { key = [] } = call.request as { key?: Uint8Array };
        const owner = /^own\/(.*)/.exec(Buffer.from(key).toString())?.[1];
        const method = call.method.path.split("/").at(-1)!;
        const onHeader = (): void => check(`header of ${method}`, owner);
        const onTrailer = (): void => check(`trailer of ${method}`, owner);
        check(method, owner);
        try {
          return yield* call.next(call.request, { ...options, onHeader, onTrailer });
        } finally {
          check(`end of ${method}`, owner);
        }
      },
    ];
  }
}

type Body = (held: { readonly signal: AbortSignal }) => unknown;
const runners: Record<string, (client: api.Client, name: string, body: Body) => Promise<unknown>> = {
  mutex: (client, name, body) => new api.Mutex(client, name).runExclusive(body),
  read: (client, name, body) => new api.ReadWriteLock(client, name).read.runExclusive(body),
  write: (client, name, body) => new api.ReadWriteLock(client, name).write.runExclusive(body),
  semaphore: (client, name, body) => new api.Semaphore(client, name, { permits: 2 }).runExclusive(body),
  election: (client, name, body) => new api.Election(client, name).lead("", body),
  once: (client, name, body) =>
    api.runOnce(client, name + storage.getStore(), body, { session: client.sessionOptions }),
  async set(client, name, body) {
    await using locks = await api.acquireLocks([new api.Mutex(client, name)]);
    await body(locks);
  },
  async item(client, name, body) {
    const queue = new api.Queue(client, name);
    await queue.add("");
    await body(await queue.take());
  },
};

test("ContextEmitter binds its listeners, and otherwise behaves like an EventEmitter", () => {
  const steps = ["on", "addListener", "prependListener", "once", "prependOnceListener", "off", "emit"] as const;
  const probe = new Probe();
  const trace = (type: new () => unknown, sequence: readonly (typeof steps)[number][]): unknown[] => {
    const emitter = new type() as EventEmitter;
    const log: unknown[] = [];
    function listener(this: unknown, value: unknown): void {
      log.push([this === emitter, typeof value]);
      if (type !== EventEmitter) probe.check(type.name, "listener");
    }
    // Emits again from within the first event.
    emitter.once("event", () => log.push(emitter.emit("event", 1)));
    for (const step of sequence) {
      storage.run(step === "emit" ? "emitter" : "listener", () => emitter[step]("event", listener));
      log.push(emitter.listeners("event").map((found) => found === listener));
    }
    assert.throws(() => emitter.on("event", undefined as never), { code: "ERR_INVALID_ARG_TYPE" });
    return log;
  };
  for (const sequence of steps.flatMap((a) => steps.flatMap((b) => steps.map((c) => [a, b, c, "emit"] as const)))) {
    const expected = trace(EventEmitter, sequence);
    assert.deepEqual(trace(ContextEmitter, sequence), expected, String(sequence));
  }
  assert.deepEqual(probe.wrong, {});
});

eachTarget(
  (world) => {
    test("middleware of 1,200 concurrent puts", async () => {
      const probe = new Probe();
      await using client = await world.connect({ middleware: probe.middleware, requestTimeout: "60s" });
      const names = Array.from({ length: 1200 }, (_, index) => String(index));
      await asEach((caller) => client.kv.put(`own/${caller}`, ""), names);
      assert.deepEqual([probe.count("Put"), probe.wrong], [1200, {}]);
    });

    test("connections, streams, sessions and batches belong to no caller, also after a reset", async () => {
      const probe = new Probe();
      const liveness = { probeAfter: 20, deadAfter: "30s" } as const;
      const options = { middleware: probe.middleware, lazy: true, liveness, session: { ttl: "4s" } } as const;
      await using link = await connectThroughProxy(world, options);
      const { client, proxy } = link;
      const name = world.prefix();
      const queue = new api.Queue(client, `${name}queue`);
      await asEach(async (caller) => {
        await client.kv.put(`own/${caller}`, "");
        await client.watch(`own/${caller}`).ready;
        await api.defaultSession(client);
      });
      await asEach(() => new api.Counter(client, `${name}counter`).add(1));
      await asEach(() => queue.add(""));
      await asEach(() => queue.take());
      await waitFor("a keepalive", () => probe.count("LeaseKeepAlive") > 0 && probe.count("Check") > 0);
      proxy.cut();
      await asEach((caller) => client.kv.get(`own/${caller}`));
      await waitFor("another stream", () => probe.count("LeaseKeepAlive") > 1);
      assert.deepEqual(probe.wrong, {});
    });

    test("a batch of one call belongs to that call", async () => {
      await using client = await world.connect();
      const counter = new api.Counter(client, world.prefix());
      await counter.add(1);
      const contexts: unknown[] = [];
      let second: Promise<unknown> | undefined;
      const onCall = (): void => {
        contexts.push(storage.getStore());
        second ??= storage.run("b", () => counter.add(1));
      };
      subscribe("quorate:call", onCall);
      await storage.run("a", () => counter.add(1));
      await second;
      unsubscribe("quorate:call", onCall);
      assert.deepEqual(contexts, ["a", "b"]);
    });

    test("callbacks of contenders that share a session", async () => {
      const probe = new Probe();
      await using client = await world.connect();
      for (const [kind, run] of Object.entries(runners)) {
        const name = world.prefix() + kind;
        await asEach(() => run(client, name, probe.callback(kind)));
        assert.equal(probe.count(kind), callers.length);
      }
      assert.deepEqual(probe.wrong, {});
    });

    for (const ending of ["close", "revoke"]) {
      test(`abort listeners and session events after a ${ending}`, async () => {
        const probe = new Probe();
        await using client = await world.connect({ session: { ttl: "4s" } });
        const session = await storage.run("first", () => api.defaultSession(client));
        const listen = (kind: string, signal: AbortSignal) => {
          const removed = probe.callback("removed");
          const derived = AbortSignal.any([signal]);
          signal.addEventListener("abort", removed);
          signal.addEventListener("abort", removed);
          signal.removeEventListener("abort", removed);
          signal.onabort = probe.callback(`onabort of ${kind}`);
          derived.onabort = probe.callback(`signal derived from ${kind}`);
          storage.run("nested", () => signal.addEventListener("abort", { handleEvent: probe.callback(kind) }));
          session.signal.addEventListener("abort", probe.callback("session signal"));
          session.on("close", probe.callback("session event"));
          probe.seen.push("listening");
          return waitFor("the abort", () => derived.aborted);
        };
        const runs = Object.entries(runners).flatMap(([kind, run]) =>
          callers.map((caller) =>
            storage.run(caller, run, client, world.prefix(), ({ signal }) => listen(kind, signal)),
          ),
        );
        const settled = Promise.allSettled(runs);
        await waitFor("all hold", () => probe.count("listening") === runs.length);
        await storage.run("other", () => (ending === "close" ? session.close() : client.lease.revoke(session.id)));
        await settled;
        assert.deepEqual([probe.seen.length, probe.count("removed"), probe.wrong], [6 * runs.length, 0, {}]);
      });
    }

    test("codecs, selectors, filters, handlers and jobs", async () => {
      const probe = new Probe();
      await using client = await world.connect({ namespace: world.prefix() });
      await client.kv.put("config", "{}");
      const schema = {
        "~standard": { version: 1, vendor: "test", validate: (value: unknown) => ({ value }) },
      } as const;
      await using config = await api.loadConfig({
        schema,
        sources: [api.clusterSource(client, { key: "config", required: false })],
      });
      const registry = new api.Registry(client);
      const places: string[] = [];
      const opened = await asEach(async (caller) => {
        const spy = <T>(kind: string, result: T) => {
          places.push(`${kind} of ${caller}`);
          return (): T => {
            probe.check(`${kind} of ${caller}`, caller);
            return result;
          };
        };
        const codec = (kind: string) => ({ ...api.stringCodec, decode: spy(`${kind} codec`, "") });
        const watch = client.watch("config", { codec: codec("watch") });
        await watch.ready;
        void watch.next();
        config.select(spy("selector", 0));
        config.on("change", spy("config event", 0));
        const resolver = await registry.resolve("service", { filter: spy("filter", true) });
        return [
          resolver.on("change", spy("resolver event", 0)),
          new api.Queue(client, `queue-${caller}`, { codec: codec("queue") }).consume(spy("handler", 0)),
          api.startSingleton(client, `singleton-${caller}`, spy("singleton", 0), { restartDelay: 100 }),
          api.startShards(client, `shards-${caller}`, { shards: 2, restartDelay: 100 }, spy("shard", 0)),
          api.startSchedule(client, `schedule-${caller}`, "* * * * * *", spy("schedule", 0)),
        ];
      });
      probe.seen.length = 0;
      await client.kv.put("config", '{"a":1}');
      await registry.register({ service: "service", address: "127.0.0.1:1" });
      for (const caller of callers) await new api.Queue(client, `queue-${caller}`).add("");
      await waitFor("all have run", () => places.every(probe.count));
      await Promise.all(opened.flat().map((object) => object.close()));
      assert.deepEqual(probe.wrong, {});
    });

    // Last, because it enables auth.
    test("calls that log in again keep their context, and the login has none", async () => {
      const probe = new Probe();
      const credentials = { username: "root", password: "secret" };
      await using client = await world.connect({ middleware: probe.middleware, credentials });
      await client.auth.users.add("root", "secret");
      await client.auth.users.grantRole("root", "root");
      await client.auth.enable();
      await asEach((caller) => client.kv.put(`own/${caller}`, ""));
      assert.deepEqual([probe.count("Put"), probe.wrong], [2 * callers.length, {}]);
    });
  },
  { isAlone: true },
);
