// A client process of the `contention` benchmark. It takes its first lock, sends the time that this took, and then
// responds to each Request. It imports no library statically, because the import is measured.
import assert from "node:assert/strict";
import { on } from "node:events";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import type * as Quorate from "../../../recipes/everything.ts";
import type { Library, Load, Sample } from "./rows.ts";

/** All processes prepare before any of them runs, so that they start together. */
export type Request = { readonly step: "prepare" | "run"; readonly load: Load };

interface Store {
  get?(key: string): Promise<string | undefined>;
  put?(key: string, value: string): Promise<unknown>;
  runExclusive(name: number, work: () => Promise<void>): Promise<void>;
}

const library = JSON.parse(process.argv[2]!) as Library;
const importFile = (file: string) => import(pathToFileURL(join(library.packageDir!, file)).href);
const value = "v".repeat(100);

const openers: { readonly [Kind in Library["kind"]]: (endpoint: string) => Promise<Store> } = {
  async sdk(endpoints) {
    const { connect, Mutex } = (await importFile("index.js")) as typeof Quorate;
    const client = await connect({ endpoints });
    return {
      get: async (key) => (await client.kv.get(key))?.value,
      put: (key, value) => client.kv.put(key, value),
      runExclusive: (name, work) => new Mutex(client, `bench/lock/${name}`).runExclusive(work),
    };
  },
  async redis(endpoint) {
    const { Redis } = await import("ioredis");
    const { Mutex } = await import("redis-semaphore");
    const client = new Redis(endpoint);
    return {
      put: (key, value) => client.set(key, value),
      async runExclusive(name, work) {
        const mutex = new Mutex(client, `bench/lock/${name}`, { acquireTimeout: 600_000 });
        await mutex.acquire();
        await work();
        await mutex.release();
      },
    };
  },
  async postgres(endpoint) {
    const { Client } = (await importFile("lib/index.js")).default;
    const client = new Client(endpoint);
    await client.connect();
    return {
      async runExclusive(name, work) {
        await client.query(`select pg_advisory_lock(${name})`);
        await work();
        await client.query(`select pg_advisory_unlock(${name})`);
      },
    };
  },
};

const stores = new Map<string, Promise<Store>>();

function storeOf(endpoint: string, caller: number): Promise<Store> {
  // An advisory lock belongs to a connection, so each caller needs its own.
  const key = library.kind === "postgres" ? String(caller) : endpoint;
  if (!stores.has(key)) stores.set(key, openers[library.kind](endpoint));
  return stores.get(key)!;
}

/** Returns a function that draws an index below `count`, with a probability proportional to 1 / (index + 1). */
function zipf(count: number): () => number {
  let total = 0;
  const bounds = Array.from({ length: count }, (_, index) => (total += 1 / (index + 1)));
  return () => {
    const drawn = Math.random() * total;
    return bounds.findIndex((bound) => drawn <= bound);
  };
}

const held = new Set<number>();

/** Returns when the lock was acquired, or the response arrived. */
async function perform({ operation }: Load, store: Store, name: number): Promise<number> {
  let acquiredMs: number | undefined;
  if (operation === "get") assert.equal(await store.get!(`bench/key/${name}`), value);
  else if (operation === "put") await store.put!(`bench/key/${name}`, value);
  else {
    await store.runExclusive(name, async () => {
      acquiredMs = performance.now();
      assert(!held.has(name), "two callers hold one lock");
      held.add(name);
      if (operation === "hold") await sleep(1);
      held.delete(name);
    });
  }
  return acquiredMs ?? performance.now();
}

async function measure(load: Load, callers: readonly Store[]): Promise<Sample> {
  const startMs = performance.now() + load.warmUpMs;
  const endMs = startMs + load.durationMs;
  const draw = zipf(load.names);
  const waitsMs: number[] = [];
  let count = 0;
  const repeat = async (store: Store): Promise<void> => {
    for (let nowMs = performance.now(); nowMs < endMs;) {
      const servedMs = await perform(load, store, draw());
      if (servedMs >= startMs) waitsMs.push(servedMs - nowMs);
      nowMs = performance.now();
      if (nowMs >= startMs && nowMs < endMs) count++;
    }
  };
  await Promise.all(callers.map(repeat));
  return { count, waitsMs };
}

process.on("disconnect", () => process.exit());
const beforeImportMs = performance.now();
let startupMs = 0;
await (await storeOf(process.argv[3]!, 0)).runExclusive(0, async () => {
  startupMs = performance.now() - beforeImportMs;
});
process.send!({ count: 1, waitsMs: [startupMs] } satisfies Sample);
for await (const [request] of on(process, "message")) {
  const { step, load } = request as Request;
  const callers = await Promise.all(Array.from({ length: load.callers }, (_, index) => storeOf(load.endpoint, index)));
  if (step === "prepare" && load.operation === "get")
    await Promise.all(Array.from({ length: load.names }, (_, name) => callers[0]!.put!(`bench/key/${name}`, value)));
  process.send!(step === "run" ? await measure(load, callers) : {});
}
