// BufferedBackend over a store whose writes fail for lack of space.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createRandom } from "../../../../lib/seeded-random.ts";
import { StorageError } from "../../../../server/core/storage/backend.ts";
import { decodeChanges } from "../../../../server/core/storage/batch-codec.ts";
import { BufferedBackend } from "../../../../server/core/storage/buffered-backend.ts";
import { MemoryStore } from "../../../../server/core/storage/memory-store.ts";
import type { TableName } from "../../../../server/core/storage/tables.ts";

test("while flushes find no space, counts and dumps show every change", async () => {
  for (let seed = 1; seed <= 20; seed++) {
    let fault: "no-space" | undefined;
    const random = createRandom(seed);
    const backend = new BufferedBackend(new MemoryStore({ faults: () => fault }));
    const tables = ["leases", "events", "current"] as const;
    const model = tables.map(() => new Map<string, string>());
    for (let round = 0; round < 12; round++) {
      for (let count = random.below(30); count > 0; count--) {
        const at = random.below(tables.length);
        const [table, rows] = [tables[at] as TableName, model[at] as Map<string, string>];
        const key = `k${random.below(12)}`;
        // Some values are large enough to fill a chunk of the dump.
        const value = String(round).padEnd(random.below(20) === 0 ? 300_000 : 0);
        if (rows.has(key) && random.below(2) === 0) {
          backend.remove(table, key);
          rows.delete(key);
          continue;
        }
        backend[rows.has(key) ? "replace" : "insert"](table, key, Buffer.from(value));
        rows.set(key, value);
      }
      fault = random.below(4) === 0 ? undefined : "no-space";
      const dump = await backend.dump(() => undefined, undefined, tables);
      const expected = tables.flatMap((table, at) =>
        [...(model[at] ?? [])].sort(([a], [b]) => (a < b ? -1 : 1)).map(([key, value]) => [table, key, value]),
      );
      for (const walk of ["first", "second"]) {
        const dumped = [];
        for await (const chunk of dump.chunks()) dumped.push(...decodeChanges(chunk));
        const rows = dumped.map(({ table, key, value }) => [table, key, String(value)]);
        assert.deepEqual(rows, expected, `seed ${seed}, ${walk} walk`);
      }
      await dump.close();
      for (const [at, table] of tables.entries()) {
        const counts = [backend.rowCount(table), backend.count(table, "", undefined, 100).rows];
        assert.deepEqual(counts, [model[at]?.size, model[at]?.size], `seed ${seed}`);
      }
    }
  }
});

test("a flush that finds no space succeeds once compaction has removed its rows, and reads go on meanwhile", async () => {
  const store = new MemoryStore();
  const write = store.write.bind(store);
  store.write = async (batch, onVisible) => {
    const chunks = [...batch];
    if (chunks.flatMap(decodeChanges).length > 2) throw new StorageError("no-space", "only two rows fit");
    await write(chunks, onVisible);
  };
  const views: unknown[] = [];
  const backend: BufferedBackend = new BufferedBackend(store, {
    nextTurn: (resume) => {
      views.push([
        [...backend.scan("events", "", undefined)].map(({ key }) => key),
        [backend.rowCount("events"), backend.count("events", "", undefined, 10).rows],
        [backend.get("events", "0"), backend.locate("events", "0"), String(backend.get("events", "new"))],
      ]);
      resume();
    },
  });
  const keys = Array.from({ length: 1500 }, (_, index) => String(index));
  for (const key of [...keys, "kept"]) backend.insert("events", key, Buffer.from(key));
  await assert.rejects(
    backend.flush(() => undefined),
    { code: "no-space" },
  );
  for (const key of keys) backend.remove("events", key);
  backend.insert("events", "new", Buffer.from("v"));
  await backend.flush(() => undefined);
  assert.deepEqual([store.rowCount("events"), backend.memoryBytes], [2, 0]);
  const expected = [
    ["kept", "new"],
    [2, 2],
    [undefined, undefined, "v"],
  ];
  assert.deepEqual(views, [expected, expected, expected]);
});
