// The jobs, and how they use a store. Each checks its result, and returns its figure.
import assert from "node:assert/strict";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { range, timeOnce, times } from "../lib/repeat.ts";
import { median } from "../lib/statistics.ts";
import type { Store } from "./stores/store.ts";

export interface Job {
  /** Imports the library if necessary, and connects another client. */
  open(): Promise<Store>;
  /** A name that no other job uses for a service, a setting or a lock. */
  readonly name: string;
  readonly durationMs: number;
}

export interface Row {
  readonly name: string;
  readonly title: string;
  /** Whether the figure is a rate. Otherwise it is a time. */
  readonly isRate?: boolean;
  /** Whether callers wait for a lock, which `etcd3` cannot do. */
  readonly waits?: boolean;
  measure(job: Job): Promise<number>;
}

const pauseMs = 20;
const minSamples = 10;

/** Returns the median of the times that `sample` reports. It is called with 1, 2 and so on, after a pause each. */
async function medianOf({ durationMs }: Job, sample: (round: number) => Promise<number>): Promise<number> {
  const samples: number[] = [];
  for (const endMs = performance.now() + durationMs; performance.now() < endMs || samples.length < minSamples;) {
    await sleep(pauseMs);
    samples.push(await sample(samples.length + 1));
  }
  return median(samples);
}

/** Tracks which readers have seen an expected value. */
class Readers {
  readonly #count: number;
  #onValue: (reader: number, value: number) => void = () => undefined;

  constructor(count: number) {
    this.#count = count;
  }

  listener(reader: number): (value: number) => void {
    return (value) => this.#onValue(reader, value);
  }

  /** Returns the time from the start of `write` until the last reader has `expected`. */
  async time(expected: number, write: () => Promise<unknown>): Promise<number> {
    const seen = new Set<number>();
    const last = Promise.withResolvers<number>();
    this.#onValue = (reader, value) => {
      if (value === expected && seen.add(reader).size === this.#count) last.resolve(performance.now());
    };
    const startMs = performance.now();
    const [endMs] = await Promise.all([last.promise, write()]);
    return endMs - startMs;
  }
}

async function registration(job: Job, callers: number, instances: number): Promise<number> {
  const owner = await job.open();
  const instanceOf = (index: number) => ({ id: `i${index}`, host: "127.0.0.1", port: 1024 + index });
  await times(instances, (index) => owner.register(job.name, instanceOf(index)));
  const readers = new Readers(callers);
  const lists = await times(callers, async (i) => (await job.open()).watchService(job.name, readers.listener(i)));
  return medianOf(job, async (round) => {
    const instance = instanceOf(instances + round);
    const ms = await readers.time(instances + 1, () => owner.register(job.name, instance));
    for (const list of lists)
      assert(
        list().some(({ port }) => port === instance.port),
        "a caller lacks the new instance",
      );
    await readers.time(instances, () => owner.deregister(job.name, instance.id));
    return ms;
  });
}

async function setting(job: Job, count: number): Promise<number> {
  const writer = await job.open();
  await writer.putSetting(job.name, 0);
  const readers = new Readers(count);
  const stores = await times(count, job.open);
  await Promise.all(stores.map((store, index) => store.watchSetting(job.name, readers.listener(index))));
  return medianOf(job, (round) => readers.time(round, () => writer.putSetting(job.name, round)));
}

const nothing = async (): Promise<void> => undefined;

async function occasionalLock(job: Job): Promise<number> {
  const store = await job.open();
  return medianOf(job, () => timeOnce(() => store.runExclusive(job.name, nothing)));
}

/** Returns the operations per second of callers that each repeat one. Their first one opens the session, and is excluded. */
async function rateOf({ durationMs }: Job, callers: readonly (() => Promise<unknown>)[]): Promise<number> {
  await Promise.all(callers.map((call) => call()));
  const startMs = performance.now();
  let count = 0;
  await times(callers.length, async (index) => {
    for (; performance.now() < startMs + durationMs; count++) await callers[index]!();
  });
  return (count * 1000) / (performance.now() - startMs);
}

async function locks(job: Job, names: number): Promise<number> {
  const store = await job.open();
  const callerOf = (index: number) => () => store.runExclusive(`${job.name}-${index}`, nothing);
  return rateOf(job, range(names).map(callerOf));
}

async function handoffs(job: Job, clients: number): Promise<number> {
  let isHeld = false;
  const hold = async (): Promise<void> => {
    assert(!isHeld, "two clients hold one lock");
    isHeld = true;
    // Another client's response can arrive meanwhile.
    await nextTurn();
    isHeld = false;
  };
  const stores = await times(clients, job.open);
  const callers = stores.map((store) => () => store.runExclusive(job.name, hold));
  return rateOf(job, callers);
}

async function firstLock(job: Job): Promise<number> {
  const startMs = performance.now();
  let heldMs = Number.NaN;
  await (await job.open()).runExclusive("startup", async () => {
    heldMs = performance.now();
  });
  return heldMs - startMs;
}

export const rows: readonly Row[] = [
  { name: "register", title: "A registration reaches 1 caller, ms", measure: (job) => registration(job, 1, 1) },
  {
    name: "register-50",
    title: "It reaches 50 callers of a service with 100 instances, ms",
    measure: (job) => registration(job, 50, 100),
  },
  { name: "setting", title: "A setting reaches 1 reader, ms", measure: (job) => setting(job, 1) },
  { name: "setting-100", title: "It reaches 100 readers, ms", measure: (job) => setting(job, 100) },
  { name: "lock-occasional", title: "A lock every 20 ms: lock and unlock, ms", measure: occasionalLock },
  { name: "lock", title: "Locks per second, one at a time", isRate: true, measure: (job) => locks(job, 1) },
  { name: "lock-50", title: "Locks per second, 50 names", isRate: true, measure: (job) => locks(job, 50) },
  {
    name: "handoff",
    title: "Handoffs per second, 8 clients",
    isRate: true,
    waits: true,
    measure: (job) => handoffs(job, 8),
  },
  {
    name: "handoff-2",
    title: "Handoffs per second, 2 clients",
    isRate: true,
    waits: true,
    measure: (job) => handoffs(job, 2),
  },
  { name: "startup", title: "Import, connect and first lock, ms", measure: firstLock },
];
