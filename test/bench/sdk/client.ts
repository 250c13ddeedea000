// The client process of the `sdk` benchmark. It takes a Job as JSON and prints the Figures of each row as JSON.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import type * as Quorate from "../../../recipes/everything.ts";
import { quantile } from "../lib/statistics.ts";
import { type Figures, type Job, type Operation, type Recipe, recipeNames, rows } from "./rows.ts";

/** Runs while a lock is held. */
type Work = () => Promise<void> | void;

/** One connection. */
interface Store {
  get(key: string): Promise<string | null | undefined>;
  put(key: string, value: string): Promise<unknown>;
  withLock(name: string, work: Work): Promise<void>;
  /** The other recipes, which only the SDK has. Each acquires and releases once. */
  readonly recipes?: { readonly [Name in Recipe]: (worker: number, work: Work) => Promise<unknown> };
}

const job = JSON.parse(process.argv[2]!) as Job;
const ca = job.caFile === undefined ? undefined : readFileSync(job.caFile);
const entry = join(job.checkout, "dist/quorate-client/index.js");

/** Creates spans, but exports none. It must run before grpc-js is loaded. */
async function startTracing(): Promise<void> {
  const { GrpcInstrumentation } = await import("@opentelemetry/instrumentation-grpc");
  const { TracerProvider } = await import("@opentelemetry/sdk-trace");
  new GrpcInstrumentation().setTracerProvider(new TracerProvider());
  const { Client } = createRequire(entry)("@grpc/grpc-js");
  assert(Client.prototype.makeUnaryRequest.__wrapped, "the grpc-js of the checkout is not instrumented");
}

async function hold(lockable: { acquire(): Promise<{ release(): Promise<unknown> }> }, work: Work): Promise<void> {
  const lock = await lockable.acquire();
  await work();
  await lock.release();
}

const stores = {
  async sdk(): Promise<Store> {
    const sdk = (await import(pathToFileURL(entry).href)) as typeof Quorate;
    const { connect, Election, Mutex, Queue, ReadWriteLock, Semaphore } = sdk;
    const client = await connect({
      endpoints: job.endpoints,
      ...(ca === undefined ? {} : { tls: { ca }, credentials: job.credentials }),
    });
    const queues: Quorate.Queue[] = [];
    const run = (lockable: Quorate.Lockable, work: Work) =>
      job.usesCallbacks ? lockable.runExclusive(work) : hold(lockable, work);
    return {
      recipes: {
        election: async () => (await new Election(client, "bench/election").campaign(value)).resign(),
        semaphore: (_, work) => run(new Semaphore(client, "bench/semaphore", { permits: 3 }), work),
        readWrite(worker, work) {
          const { read, write } = new ReadWriteLock(client, "bench/read-write");
          return run(worker % 4 === 0 ? write : read, work);
        },
        async queue(worker) {
          const queue = (queues[worker] ??= new Queue(client, `bench/queue/${worker}`));
          await queue.add(value);
          await (await queue.take()).done();
        },
      },
      get: async (key) => (await client.kv.get(key))?.value,
      put: (key, value) => client.kv.put(key, value),
      withLock: (name, work) => run(new Mutex(client, name), work),
    };
  },
  async etcd3(): Promise<Store> {
    const { Etcd3 } = await import("etcd3");
    const secure = ca === undefined ? {} : { credentials: { rootCertificate: ca }, auth: job.credentials };
    const client = new Etcd3({ hosts: [...job.endpoints], ...secure });
    return {
      get: (key) => client.get(key).string(),
      put: (key, value) => client.put(key).value(value).exec(),
      withLock: (name, work) => hold(client.lock(name), work),
    };
  },
  async redis(): Promise<Store> {
    const { Redis } = await import("ioredis");
    const { Mutex } = await import("redis-semaphore");
    const client = new Redis(job.endpoints[0]!, ca === undefined ? {} : { tls: { ca }, ...job.credentials });
    return {
      get: (key) => client.get(key),
      put: (key, value) => client.set(key, value),
      async withLock(name, work) {
        const mutex = new Mutex(client, name);
        await mutex.acquire();
        await work();
        await mutex.release();
      },
    };
  },
};

const value = "v".repeat(100);
let holders = 0;
type Perform = (store: Store, worker: number, onAcquired: () => void) => Promise<unknown>;
const put = (store: Store, worker: number) => store.put(`bench/key/${worker}`, value);
const operations: { readonly [Name in Operation]: Perform } = {
  get: async (store, worker) => assert.equal(await store.get(`bench/key/${worker}`), value),
  put,
  lock: (store, worker, onAcquired) => store.withLock(`bench/lock/${worker}`, onAcquired),
  handoff: (store, _, onAcquired) =>
    store.withLock("bench/contended", async () => {
      onAcquired();
      assert.equal(++holders, 1);
      await Promise.resolve();
      holders--;
    }),
  election: (store, ...args) => store.recipes!.election(...args),
  semaphore: (store, ...args) => store.recipes!.semaphore(...args),
  readWrite: (store, ...args) => store.recipes!.readWrite(...args),
  queue: (store, ...args) => store.recipes!.queue(...args),
};

/** Repeats an operation in one worker per store. */
async function measure(operation: Operation, workers: readonly Store[], seconds: number): Promise<Figures> {
  const cpuBefore = process.cpuUsage();
  const startMs = performance.now();
  const waitsMs: number[] = [];
  let count = 0;
  const repeat = async (store: Store, worker: number): Promise<void> => {
    let calledMs = performance.now();
    const onAcquired = (): void => {
      waitsMs.push(performance.now() - calledMs);
    };
    while (calledMs - startMs < seconds * 1000) {
      await operations[operation](store, worker, onAcquired);
      count++;
      calledMs = performance.now();
    }
  };
  await Promise.all(workers.map(repeat));
  const { user, system } = process.cpuUsage(cpuBefore);
  return {
    perSecond: (count * 1000) / (performance.now() - startMs),
    clientCpuMicroseconds: (user + system) / count,
    ...(waitsMs.length > 0 && { p99WaitMs: quantile(waitsMs, 0.99) }),
  };
}

if (job.isTraced) await startTracing();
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
  await Promise.all(workers.map(put));
  await measure(operation, workers, job.seconds);
  results[name] = await measure(operation, workers, job.seconds);
}
process.stdout.write(JSON.stringify(results), () => process.exit(0));
