// Tries generated values on every writer that takes a codec. A write is refused and stores nothing, or what it stores can be
// read and has all the content of the value.
import assert from "node:assert/strict";
import { z } from "zod";
import { Mutex, Queue, runOnce, SharedValue, Topic } from "../../recipes/index.ts";
import { type Client, type Codec, CodecError, compare, jsonCodec, op } from "../../sdk/index.ts";
import { fc } from "../support/fast-check.ts";
import { simulate } from "../support/simulation.ts";
import { sleep } from "../support/wait.ts";

type Writer = (client: Client, key: string, value: unknown, codec: Codec<unknown>) => Promise<unknown>;

const putting = (client: Client, key: string, value: unknown, codec: Codec<unknown>) =>
  client.txn().then(op.put(key, value, { codec }));

/** Each stores the value in one key that starts with `key`. */
const writers: Record<string, Writer> = {
  put: (client, key, value, codec) => client.kv.put(key, value, { codec }),
  create: (client, key, value, codec) => client.kv.create(key, value, { codec }),
  update: (client, key, value, codec) => client.kv.update(key, () => value, { codec }),
  txn: async (...args) => putting(...args).commit(),
  "nested txn": async (client, key, ...rest) =>
    client
      .txn()
      .if(compare(key).exists())
      .else(putting(client, key, ...rest).asOp())
      .commit(),
  "commit of a lock": async (client, ...rest) => {
    await using lock = await new Mutex(client, "lock").acquire();
    await lock.commit(putting(client, ...rest));
  },
  "done of runOnce": (client, key, ...rest) =>
    runOnce(client, `once/${key}`, ({ done }) => done(putting(client, key, ...rest))),
  "done of an item": async (client, key, ...rest) => {
    const queue = new Queue(client, `input/${key}`);
    await queue.add("");
    await using item = await queue.take();
    await item.done(putting(client, key, ...rest));
  },
  add: (client, key, value, codec) => new Queue(client, key, { codec }).add(value),
  addAll: (client, key, value, codec) => new Queue(client, key, { codec }).addAll([value]),
  publish: (client, key, value, codec) => new Topic(client, key, { codec }).publish(value),
  set: (client, key, value, codec) => new SharedValue(client, key, { codec }).set(value),
  compareAndSet: (client, key, value, codec) => new SharedValue(client, key, { codec }).compareAndSet(0n, value),
  "update of a shared value": (client, key, value, codec) =>
    new SharedValue(client, key, { codec }).update(() => value),
};

class Point {
  x = 1;
}

class Money {
  readonly #cents = 5;

  get cents(): number {
    return this.#cents;
  }
}

const date = new Date(0);
const kept = [1, "text", true, null, date, new Point(), new URL("http://a/"), { optional: undefined }, Buffer.of(1)];
const dropped = [
  ...[
    Number.NaN,
    Number.NEGATIVE_INFINITY,
    Object(Number.NaN),
    new Date(Number.NaN),
    () => 1,
    Symbol("s"),
    [undefined],
    1n,
  ],
  ...[
    new Map([[1, 2]]),
    new Set([1]),
    /a/,
    Object.assign(new Error("e"), { code: 1 }),
    new ArrayBuffer(1),
    new Money(),
  ],
  ...[new URLSearchParams("a=b"), new Headers({ a: "b" }), Promise.resolve(1)],
];

const schemas = {
  none: undefined,
  any: z.object({ at: z.unknown() }),
  date: z.object({ at: z.date() }),
  "coerced date": z.object({ at: z.coerce.date() }),
  "transform and default": z.object({ at: z.string().transform((text) => text.length), n: z.number().default(1) }),
  asynchronous: z.object({ at: z.unknown() }).refine(({ at }) => sleep(1).then(() => typeof at === "string")),
};

const wrappers = [(at: unknown) => at, (at: unknown) => [0, at], (at: unknown) => ({ deep: [{ at }] })];

for (const [name, write] of Object.entries(writers)) {
  simulate(`${name} stores a value exactly if its JSON is whole and its schema accepts that`, async ({ connect }) => {
    const client = await connect();
    const named = Object.entries(schemas);
    const drawn = fc.tuple(
      fc.oneof(fc.constantFrom<unknown>(...kept), fc.constantFrom<unknown>(...dropped), fc.jsonValue()),
      fc.constantFrom(...wrappers),
      fc.constantFrom(...named),
    );
    const plain = wrappers[0]!;
    const cases = [
      ...named.flatMap((schema) => [date, 1].map((leaf) => [leaf, plain, schema] as const)),
      ...[...kept, ...dropped].map((leaf) => [leaf, plain, named[0]!] as const),
      ...(await fc.sample(drawn, { numRuns: 20 })),
    ];
    const faults: string[] = [];
    for (const [index, [leaf, wrap, [schemaName, schema]]] of cases.entries()) {
      const value = { at: wrap(leaf) };
      const key = `value-${index}-`;
      const json = dropped.includes(leaf) ? undefined : JSON.stringify(value);
      const isValid = json !== undefined && (await schema?.safeParseAsync(JSON.parse(json)))?.success !== false;
      const codec = (schema === undefined ? jsonCodec() : jsonCodec(schema)) as Codec<unknown>;
      const error = await write(client, key, value, codec).then(
        () => undefined,
        (thrown: unknown) => thrown,
      );
      const stored = (await client.kv.list({ prefix: key })).items.filter(
        (item) => item.value.startsWith('{"at"') || item.value === "{}",
      );
      const isRight = isValid
        ? error === undefined && stored.some((item) => item.value === json)
        : error instanceof CodecError && error.outcome === "notApplied" && stored.length === 0;
      if (!isRight) faults.push(`${String(stored[0]?.value)} with the schema ${schemaName}: ${error ?? "resolved"}`);
    }
    assert.deepEqual(faults, []);
  });
}

simulate("items keep the order of their calls, whatever time their validation takes", async ({ connect }) => {
  const codec = jsonCodec(z.number().refine((ms) => sleep(ms).then(() => ms !== 20)));
  const queue = new Queue(await connect(), "queue", { codec });
  await Promise.allSettled([300, 20, 100, 1].map((ms) => queue.add(ms)));
  for (const expected of [300, 100, 1]) assert.equal((await queue.take()).value, expected);
});

simulate("a write waits for a schema only until its timeout or its signal", async ({ connect }) => {
  const client = await connect();
  const codec = jsonCodec(z.number().refine(() => new Promise(() => undefined)));
  const shared = new SharedValue(client, "key", { codec });
  for (const write of [
    (options: object) => client.kv.put("key", 1, { codec, ...options }),
    (options: object) =>
      client
        .txn()
        .then(op.put("key", 1, { codec }))
        .commit(options),
    (options: object) => new Queue(client, "key", { codec }).add(1, options),
    (options: object) => new Topic(client, "key", { codec }).publish(1, options),
    (options: object) => shared.set(1, options),
    (options: object) => shared.compareAndSet(0n, 1, options),
  ]) {
    await assert.rejects(write({ timeout: "1s" }), { code: "TIMEOUT", outcome: "notApplied" });
    const caller = new AbortController();
    void sleep(500).then(() => caller.abort());
    await assert.rejects(write({ signal: caller.signal }), { code: "ABORTED", outcome: "notApplied" });
  }
  assert.equal(await client.kv.count({ prefix: "key" }), 0);
});

simulate("a condition may name a value that the schema rejects, and a wrapping codec may not", async ({ connect }) => {
  const client = await connect();
  const codec = jsonCodec(z.number().positive());
  await client.kv.put("key", "-1");
  const repair = client
    .txn()
    .if(compare("key").value("==", -1, { codec }))
    .then(op.put("key", 1, { codec }));
  assert((await repair.commit()).succeeded);
  const wrapper = { ...codec, encode: (value: number) => codec.encode(value).toReversed() };
  await assert.rejects(client.kv.put("key", -1, { codec: wrapper }), { code: "CODEC" });
  await client.kv.put("key", 12, { codec: wrapper });
  assert.equal((await client.kv.get("key"))?.value, "21");
});
