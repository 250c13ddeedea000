// A view of a range must yield to the event loop while it works through a snapshot or a backlog. The test controls the
// clock: each unit of work advances it by a millisecond, and nothing else does.
import assert from "node:assert/strict";
import { test } from "node:test";
import { globalClock } from "../../lib/time/global-clock.ts";
import { clusterSource, loadConfig, Registry } from "../../recipes/index.ts";
import { type Client, connect, jsonCodec, op, type StandardSchema } from "../../sdk/index.ts";
import { startTestServer } from "../../server/testing/index.ts";
import { waitFor } from "../support/wait.ts";

const prefix = "services/s/";
const keyCount = 600;

type Open = (client: Client, schema: StandardSchema) => AsyncDisposable | Promise<AsyncDisposable>;

const views: { readonly [name: string]: Open } = {
  collection: (client, schema) => client.watchCollection({ prefix }, { codec: jsonCodec(schema) }),
  "set of collections": (client, schema) => {
    for (let at = 0; at < 10; at++) client.watchCollection({ prefix }, { codec: jsonCodec(schema) });
    return client;
  },
  resolver: (client, metadataSchema) => new Registry(client).resolve("s", { metadataSchema }),
};

/** The test would release the held readers of a set all at once. */
const inputsOf: { readonly [name: string]: readonly string[] } = {
  "set of collections": ["snapshot"],
};

for (const [name, open] of Object.entries(views)) {
  for (const input of inputsOf[name] ?? ["snapshot", "backlog"]) {
    test(`a ${name} yields to the event loop during a ${input}`, async (t) => {
      await using server = await startTestServer();
      await using client = await connect(server.endpoint);
      const startMs = globalClock.nowMs();
      let [units, unitsInTurn, mostUnitsInTurn] = [0, 0, 0];
      t.mock.method(globalClock, "nowMs", () => startMs + units);
      let turn = setImmediate(function onTurn() {
        unitsInTurn = 0;
        turn = setImmediate(onTurn);
      });
      t.after(() => clearImmediate(turn));
      let written: Promise<unknown> | undefined;
      const validate = async (value: unknown) => {
        // Holds the reader back, so that all events are waiting for it.
        if (written !== undefined) await written;
        units++;
        mostUnitsInTurn = Math.max(mostUnitsInTurn, ++unitsInTurn);
        return { value };
      };
      const put = (_: unknown, at: number) => client.kv.put(`${prefix}h${at}:1`, `{"Addr":"h${at}:1","Metadata":{}}`);
      const write = () => Promise.all(Array.from({ length: keyCount }, put));
      if (input === "snapshot") await write();
      await using _view = await open(client, { "~standard": { version: 1, vendor: "test", validate } });
      if (input === "backlog") {
        const isReceived = () => client.inspect().watches.every(({ received }) => received === String(client.revision));
        written = write().then(() => waitFor("all events are buffered", isReceived));
      }
      await waitFor("all keys are processed", () => units >= keyCount);
      assert(mostUnitsInTurn <= keyCount / 4, `${mostUnitsInTurn} units in one turn`);
    });
  }
}

test("a configuration validates only the newest state of a backlog", async () => {
  await using server = await startTestServer();
  await using client = await connect(server.endpoint);
  let written: Promise<unknown> | undefined;
  let validations = 0;
  const validate = async (value: unknown) => {
    await written;
    validations++;
    return { value: Object.keys(value as object).length };
  };
  const schema = { "~standard": { version: 1, vendor: "test", validate } } as const;
  await using config = await loadConfig({ schema, sources: [clusterSource(client, { prefix, required: false })] });
  const isDelivered = () => client.inspect().watches.every(({ delivered }) => delivered === String(client.revision));
  const puts = Array.from({ length: keyCount }, (_, at) => client.kv.put(`${prefix}${at}`, "1"));
  written = Promise.all(puts).then(() => waitFor("all events are delivered", isDelivered));
  await waitFor("all keys are applied", () => config.current === keyCount);
  // At startup, for the first events and for the rest. Each state takes two validations.
  assert(validations <= 6, `${validations} validations`);
});

test("a catalog that yields within a batch shows neither a part of it nor its revision", async (t) => {
  await using server = await startTestServer();
  await using client = await connect(server.endpoint);
  await using catalog = await new Registry(client).openCatalog();
  // Each reading advances the clock, so a slice lasts for one chunk.
  let nowMs = globalClock.nowMs();
  t.mock.method(globalClock, "nowMs", () => (nowMs += 4));
  const initial = catalog.revision;
  const seen = new Set<string>();
  let turn = setImmediate(function onTurn() {
    seen.add(`${catalog.revision - initial} ${catalog.instances("s").length}`);
    turn = setImmediate(onTurn);
  });
  t.after(() => clearImmediate(turn));
  const puts = Array.from({ length: 128 }, (_, at) =>
    op.put(`${prefix}h${at}:1`, `{"Op":0,"Addr":"h${at}:1","Metadata":null}`),
  );
  await client
    .txn()
    .then(...puts)
    .commit();
  await waitFor("the batch is applied", () => seen.has("1 128"));
  assert.deepEqual([...seen], ["0 0", "1 128"]);
});
