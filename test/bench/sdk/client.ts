// The client process of the `sdk` benchmark. It takes a Job as JSON and prints the Figures of each row as JSON.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import type * as Quorate from "../../../recipes/everything.ts";
import { type Figures, type Job, type Operation, type Recipe, recipeNames, rows } from "./rows.ts";

/** One connection. */
interface Store {
  get(key: string): Promise<string | null | undefined>;
  put(key: string, value: string): Promise<unknown>;
  /** Acquires a lock, and returns a function that releases it. */
  lock(name: string): Promise<() => Promise<unknown>>;
  /** The other recipes, which only the SDK has. Each acquires and releases once. */
  readonly recipes?: { readonly [Name in Recipe]: (worker: number) => Promise<unknown> };
}

const job = JSON.parse(process.argv[2]!) as Job;
const ca = job.caFile === undefined ? undefined : readFileSync(job.caFile);

const stores = {
  async sdk(): Promise<Store> {
    const entry = pathToFileURL(join(job.checkout, "dist/quorate-client/index.mjs")).href;
    const { connect, Election, Mutex, Queue, ReadWriteLock, Semaphore } = (await import(entry)) as typeof Quorate;
    const client = await connect({
      endpoints: job.endpoints,
      ...(ca === undefined ? {} : { tls: { ca }, credentials: job.credentials }),
    });
    const queues: Quorate.Queue[] = [];
    return {
      recipes: {
        election: async () => (await new Election(client, "bench/election").campaign(value)).resign(),
        semaphore: async () => (await new Semaphore(client, "bench/semaphore", { permits: 3 }).acquire()).release(),
        async readWrite(worker) {
          const { read, write } = new ReadWriteLock(client, "bench/read-write");
          const lock = await (worker % 4 === 0 ? write : read).acquire();
          await lock.release();
        },
        async queue(worker) {
          const queue = (queues[worker] ??= new Queue(client, `bench/queue/${worker}`));
          await queue.add(value);
          await (await queue.take()).done();
        },
      },
      get: async (key) => (await client.kv.get(key))?.value,
      put: (key, value) => client.kv.put(key, value),
      async lock(name) {
        const lock = await new Mutex(client, name).acquire();
        return () => lock.release();
      },
    };
  },
  async etcd3(): Promise<Store> {
    const { Etcd3 } = await import("etcd3");
    const secure = ca === undefined ? {} : { credentials: { rootCertificate: ca }, auth: job.credentials };
    const client = new Etcd3({ hosts: [...job.endpoints], ...secure });
    return {
      get: (key) => client.get(key).string(),
      put: (key, value) => client.put(key).value(value).exec(),
      async lock(name) {
        const lock = await client.lock(name).acquire();
        return () => lock.release();
      },
    };
  },
  async redis(): Promise<Store> {
    const { Redis } = await import("ioredis");
    const { Mutex } = await import("redis-semaphore");
    const client = new Redis(job.endpoints[0]!, ca === undefined ? {} : { tls: { ca }, ...job.credentials });
    return {
      get: (key) => client.get(key),
      put: (key, value) => client.set(key, value),
      async lock(name) {
        const mutex = new Mutex(client, name);
        await mutex.acquire();
        return () => mutex.release();
      },
    };
  },
};

const value = "v".repeat(100);
let holders = 0;
const operations: { readonly [Name in Operation]: (store: Store, worker: number) => Promise<unknown> } = {
  get: async (store, worker) => assert.equal(await store.get(`bench/key/${worker}`), value),
  put: (store, worker) => store.put(`bench/key/${worker}`, value),
  lock: async (store, worker) => (await store.lock(`bench/lock/${worker}`))(),
  async handoff(store) {
    const release = await store.lock("bench/contended");
    assert.equal(++holders, 1);
    await Promise.resolve();
    holders--;
    await release();
  },
  election: (store, worker) => store.recipes!.election(worker),
  semaphore: (store, worker) => store.recipes!.semaphore(worker),
  readWrite: (store, worker) => store.recipes!.readWrite(worker),
  queue: (store, worker) => store.recipes!.queue(worker),
};

/** Repeats an operation in one worker per store. */
async function measure(operation: Operation, workers: readonly Store[], seconds: number): Promise<Figures> {
  const cpuBefore = process.cpuUsage();
  const startMs = performance.now();
  let count = 0;
  const work = async (store: Store, worker: number): Promise<void> => {
    for (; performance.now() - startMs < seconds * 1000; count++) await operations[operation](store, worker);
  };
  await Promise.all(workers.map(work));
  const { user, system } = process.cpuUsage(cpuBefore);
  return { perSecond: (count * 1000) / (performance.now() - startMs), clientCpuMicroseconds: (user + system) / count };
}

const open = stores[job.library];
const shared = await open();
await measure(
  "lock",
  Array.from({ length: 50 }, () => shared),
  job.warmUpSeconds,
);
const results: { [row: string]: Figures } = {};
for (const { name, operation, concurrency, isContended } of rows.filter((row) => job.rows.includes(row.name))) {
  // The lock of etcd3 fails while it is held. That of Redis is not FIFO: its waiters poll, so it rarely changes hands.
  if (operation === "handoff" && job.library === "etcd3") continue;
  if (recipeNames.includes(operation as Recipe) && shared.recipes === undefined) continue;
  const workers = await Promise.all(Array.from({ length: concurrency }, isContended ? open : async () => shared));
  await Promise.all(workers.map(operations.put));
  await measure(operation, workers, job.seconds);
  results[name] = await measure(operation, workers, job.seconds);
}
process.stdout.write(JSON.stringify(results), () => process.exit(0));
