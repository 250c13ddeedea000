// The SDK's locks, elections, barriers, counters, topics, schedules and shards.
import assert from "node:assert/strict";
import { setImmediate as nextTurn } from "node:timers/promises";
import type { Client } from "../../../../recipes/everything.ts";
import { waitFor } from "../../../support/wait.ts";
import { range, timeOnce, times } from "../../lib/repeat.ts";
import { type Bench, type Measure, type Row, row, timeOf, uniqueName } from "../bench.ts";
import { value } from "../fixtures.ts";

interface Caller {
  readonly sdk: Bench["sdk"];
  readonly client: Client;
  /** The same for all callers. */
  readonly name: string;
  readonly index: number;
  readonly size: number;
}

/** Times callers that start together. Each has its own client, as separate processes do. */
function together(call: (caller: Caller) => Promise<unknown>): Measure {
  return async (bench, size) => {
    const { sdk } = bench;
    const clients = await bench.fixture(`clients-${size}`, () => times(size, () => bench.connect()));
    await Promise.all(clients.map((client) => sdk.defaultSession(client)));
    return timeOf(() => {
      const name = uniqueName("shared");
      return times(size, (index) => call({ sdk, client: clients[index]!, name, index, size }));
    });
  };
}

let holders = 0;

/** Returns a critical section that fails if more than `limit` callers are in it. */
const atMost = (limit: number) => async (): Promise<void> => {
  assert(++holders <= limit, "too many holders");
  await nextTurn();
  holders--;
};

const mutex = together(({ sdk, client, name }) => new sdk.Mutex(client, name).runExclusive(atMost(1)));
const semaphore = together(({ sdk, client, name }) =>
  new sdk.Semaphore(client, name, { permits: 3 }).runExclusive(atMost(3)),
);
const readWrite = together(({ sdk, client, name, index, size }) => {
  const { read, write } = new sdk.ReadWriteLock(client, name);
  return index % 4 === 0 ? write.runExclusive(atMost(1)) : read.runExclusive(atMost(size));
});
const election = together(({ sdk, client, name }) => new sdk.Election(client, name).lead(value, atMost(1)));
const doubleBarrier = together(async ({ sdk, client, name, size }) =>
  (await new sdk.DoubleBarrier(client, name, { count: size }).enter()).leave(),
);
const runOnce = together(({ sdk, client, name }) => sdk.runOnce(client, name, atMost(1)));
const counter = together(({ sdk, client, name }) => new sdk.Counter(client, name).add());
const sharedValue = together(({ sdk, client, name }) =>
  new sdk.SharedValue(client, name).update((current) => String(Number(current ?? 0) + 1)),
);

async function barrier({ sdk, client }: Bench, size: number): Promise<number> {
  const barrier = new sdk.Barrier(client, uniqueName("barrier"));
  return timeOf(async () => {
    assert(await barrier.hold());
    await Promise.all([times(size, () => barrier.wait()), barrier.isHeld().then(() => barrier.release())]);
  });
}

/** Times `messages` concurrent publications until each of `readers` has read them all. */
async function topic({ sdk, client }: Bench, messages: number, readers: number, isNamed = false): Promise<number> {
  const topic = new sdk.Topic(client, uniqueName("topic"));
  const all = range(readers).map((index) => topic.read(isNamed ? { name: `r${index}` } : {}));
  await Promise.all(all.map(({ ready }) => ready));
  const read = async (index: number): Promise<void> => {
    for (const _ of range(messages)) assert.equal((await all[index]!.next()).value?.value, value);
  };
  const ms = await timeOf(() => Promise.all([times(readers, read), times(messages, () => topic.publish(value))]));
  await Promise.all(all.map((reader) => reader.close()));
  return ms;
}

async function shards({ sdk, client }: Bench, size: number): Promise<number> {
  // The default pace of 100 starts a second would be all that this measures.
  const options = { shards: size, startsPerSecond: 100 * size };
  await using shards = sdk.startShards(client, uniqueName("shards"), options, (shard) => shard.serveUntilAborted());
  return await timeOnce(() => waitFor("all shards run", () => shards.running.length === size));
}

export const coordinationRows: readonly Row[] = [
  row("mutex", "N clients take one lock in turn", 8, mutex),
  row("semaphore", "N clients take one of 3 permits", 8, semaphore),
  row("read-write", "N clients take a read-write lock, a quarter to write", 8, readWrite),
  row("election", "N clients lead in turn", 8, election),
  row("double-barrier", "N clients enter and leave a double barrier", 8, doubleBarrier),
  row("once", "N clients try a one-time task", 8, runOnce),
  row("counter", "N clients add to a counter", 8, counter),
  row("value", "N clients update a shared value", 8, sharedValue),
  row("locks", "take N locks together", 5, ({ sdk, client }, size) => {
    const locks = range(size).map((index) => new sdk.Mutex(client, `several/${index}`));
    return timeOf(() => sdk.runWithLocks(locks, atMost(1)));
  }),
  row("barrier", "a barrier releases N waiters", 20, barrier),
  row("topic", "N messages reach a reader", 100, (bench, size) => topic(bench, size, 1)),
  row("topic-named", "N messages reach a named reader", 30, (bench, size) => topic(bench, size, 1, true)),
  row("topic-readers", "a message reaches N readers", 10, (bench, size) => topic(bench, 1, size)),
  row("shards", "start N shards on one member", 100, shards),
];
