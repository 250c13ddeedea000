// The SDK's key-value API, against `etcd3` on etcd.
import assert from "node:assert/strict";
import { once } from "node:events";
import type { Etcd3 } from "etcd3";
import { range, timeOnce, times } from "../../lib/repeat.ts";
import { type Bench, type Row, row, timeOf, uniqueName } from "../bench.ts";
import { keysOf, newKeys, value } from "../fixtures.ts";

type Read<Client> = (client: Client, prefix: string, size: number) => Promise<number>;

/** A row whose functions read all keys under a prefix, and return their number. */
function reading(name: string, title: string, usual: number, sdk: Read<Bench["client"]>, etcd3?: Read<Etcd3>): Row {
  const measure = async <Client>(bench: Bench, size: number, client: Client, read: Read<Client>): Promise<number> => {
    const prefix = await keysOf(bench, size);
    return timeOf(async () => assert.equal(await read(client, prefix, size), size));
  };
  return row(name, title, usual, {
    quorate: (bench, size) => measure(bench, size, bench.client, sdk),
    ...(etcd3 && { etcd: async (bench, size) => measure(bench, size, await bench.etcd3(), etcd3) }),
  });
}

const found = async (size: number, get: (index: number) => Promise<unknown>): Promise<number> =>
  (await times(size, get)).filter(Boolean).length;

async function countOf(items: AsyncIterable<unknown>): Promise<number> {
  let count = 0;
  for await (const _ of items) count++;
  return count;
}

export const keyRows: readonly Row[] = [
  reading(
    "get",
    "N concurrent gets",
    100,
    ({ kv }, prefix, size) => found(size, (i) => kv.get(`${prefix}k${i}`)),
    (etcd, prefix, size) => found(size, (i) => etcd.get(`${prefix}k${i}`).string()),
  ),
  reading(
    "list",
    "list N keys",
    1000,
    async ({ kv }, prefix) => (await kv.list({ prefix })).items.length,
    async (etcd, prefix) => Object.keys(await etcd.getAll().prefix(prefix).strings()).length,
  ),
  reading(
    "count",
    "count N keys",
    1000,
    ({ kv }, prefix) => kv.count({ prefix }),
    (etcd, prefix) => etcd.getAll().prefix(prefix).count(),
  ),
  reading("scan", "scan N keys", 1000, ({ kv }, prefix) => countOf(kv.scan({ prefix }))),
  reading("collection", "load a collection of N keys", 1000, async (client, prefix) => {
    await using collection = client.watchCollection({ prefix });
    await collection.ready;
    return collection.size;
  }),
  row("collection-change", "one change reaches a collection of N keys", 1000, async (bench, size) => {
    const prefix = await keysOf(bench, size);
    await using collection = bench.client.watchCollection({ prefix });
    await collection.ready;
    return await timeOf(() => Promise.all([once(collection, "change"), bench.client.kv.put(`${prefix}k0`, value)]));
  }),
  row("put", "N concurrent puts", 100, {
    quorate: ({ client }, size) => timeOf(() => times(size, (i) => client.kv.put(`put/${i}`, value))),
    async etcd(bench, size) {
      const etcd = await bench.etcd3();
      return timeOf(() => times(size, (i) => etcd.put(`put/${i}`).value(value).exec()));
    },
  }),
  row("put-large", "put a value of N KiB", 100, {
    quorate: ({ client }, size) => timeOf(() => client.kv.put("large", "v".repeat(1024 * size))),
    async etcd(bench, size) {
      const etcd = await bench.etcd3();
      return timeOf(() =>
        etcd
          .put("large")
          .value("v".repeat(1024 * size))
          .exec(),
      );
    },
  }),
  row("txn", "a transaction of N puts", 12, {
    quorate: ({ client, sdk }, size) =>
      timeOf(() =>
        client
          .txn()
          .then(...range(size).map((i) => sdk.op.put(`txn/${i}`, value)))
          .commit(),
      ),
    async etcd(bench, size) {
      const etcd = await bench.etcd3();
      const puts = () => range(size).map((i) => etcd.put(`txn/${i}`).value(value));
      return timeOf(() =>
        etcd
          .if("absent", "Create", "==", 0)
          .then(...puts())
          .commit(),
      );
    },
  }),
  row("delete", "delete a prefix of N keys", 500, {
    async quorate(bench, size) {
      const prefix = await newKeys(bench, size);
      return timeOnce(async () => assert.equal((await bench.client.kv.delete({ prefix })).deleted, size));
    },
    async etcd(bench, size) {
      const [prefix, etcd] = [await newKeys(bench, size), await bench.etcd3()];
      return timeOnce(async () => assert.equal(Number((await etcd.delete().prefix(prefix)).deleted), size));
    },
  }),
  row("watches", "open and close N watches", 50, {
    quorate: ({ client }, size) =>
      timeOf(() =>
        times(size, async (index) => {
          await using watch = client.watch(`watch/${index}`);
          await watch.ready;
        }),
      ),
    async etcd(bench, size) {
      const etcd = await bench.etcd3();
      return timeOf(() => times(size, async (i) => (await etcd.watch().key(`watch/${i}`).create()).cancel()));
    },
  }),
  row("history", "read N versions of a key", 50, async ({ client: { kv } }, size) => {
    const key = uniqueName("history");
    await times(size, () => kv.put(key, value));
    return timeOf(async () => assert.equal(await countOf(kv.history(key)), size));
  }),
  row("sessions", "open and close N sessions", 50, {
    quorate: ({ client, sdk }, size) => timeOf(() => times(size, async () => (await sdk.openSession(client)).close())),
    async etcd(bench, size) {
      const etcd = await bench.etcd3();
      return timeOf(() =>
        times(size, async () => {
          const lease = etcd.lease(15);
          await lease.grant();
          await lease.revoke();
        }),
      );
    },
  }),
];
