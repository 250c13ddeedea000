// Compares a memtable with a plain map under random adds, changes and deletes, with and without a hash index.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createRandom, type SeededRandom } from "../../../../lib/seeded-random.ts";
import { decodeChanges } from "../../../../server/core/storage/batch-codec.ts";
import { Memtable } from "../../../../server/core/storage/memtable.ts";
import { tableNames } from "../../../../server/core/storage/tables.ts";
import { seedFromEnvironment } from "../../../support/seed.ts";

const seed = seedFromEnvironment();
const steps = 20_000;

interface ModelRow {
  value: string | undefined;
  readonly isNew: boolean;
}

/**
 * Generates keys of various lengths, including prefixes of each other and bytes that a signed comparison would
 * misorder.
 */
function keyOf(random: SeededRandom): string {
  const head = String.fromCharCode(random.below(4) * 85);
  return (
    head +
    "k".repeat(random.below(50) === 0 ? 300 : random.below(3)) +
    String(random.below(400)).padStart(random.below(5), "\u00ff")
  );
}

function write(space: { readonly bytes: Buffer; readonly at: number }, value: string): void {
  space.bytes.write(value, space.at, "latin1");
}

function textOf(value: Uint8Array | undefined): string | undefined {
  return value && Buffer.from(value).toString("latin1");
}

test(`a memtable matches a map (seed ${seed})`, () => {
  const random = createRandom(seed);
  const meter = { bytes: 0 };
  const table = new Memtable(tableNames.indexOf("history"), meter);
  const model = new Map<string, ModelRow>();
  const views: { readonly view: Uint8Array; readonly text: string }[] = [];
  // Access keys mostly in sequence, as range commands do, with occasional jumps.
  const keys = [...new Set(Array.from({ length: steps }, () => keyOf(random)))].sort((a, b) => (a < b ? -1 : 1));
  let at = 0;
  const inOrder = (): [string, ModelRow][] => [...model].sort(([a], [b]) => (a < b ? -1 : 1));
  for (let step = 0; step < steps; step++) {
    at = random.below(8) === 0 ? random.below(keys.length) : (at + random.below(3)) % keys.length;
    const key = keys[at] as string;
    const row = table.find(key);
    const known = model.get(key);
    assert.equal(row !== -1, known !== undefined);
    // A scan between the lookup and the write must not move the insertion point.
    if (random.below(8) === 0) table.hasAny(keyOf(random), undefined);
    // Occasionally use a value larger than an arena block.
    const value = random.below(5) === 0 ? undefined : `${step}`.repeat(random.below(2000) === 0 ? 20_000 : 3);
    const before = meter.bytes;
    if (known === undefined) {
      const isNew = random.below(2) === 0;
      const space = table.add(key, value?.length, isNew);
      if (value !== undefined) write(space, value);
      model.set(key, { value, isNew });
    } else if (random.below(4) === 0) {
      table.delete(key);
      model.delete(key);
    } else {
      const view = table.valueOf(row);
      if (view !== undefined && views.length < 500) views.push({ view, text: known.value as string });
      const space = table.change(row, key, value?.length);
      if (value !== undefined) write(space, value);
      known.value = value;
    }
    assert(meter.bytes >= before + (model.has(key) ? key.length + (value?.length ?? 0) : 0));
    const now = table.find(key);
    if (now !== -1) {
      assert.equal(table.isNew(now), model.get(key)?.isNew);
      assert.equal(textOf(table.valueOf(now)), value);
      const span = table.locate(now);
      assert.equal(span && textOf(span.bytes.subarray(span.at, span.at + span.length)), value);
    }
    assert.equal(table.size, model.size);
    if (step % 500 !== 0) continue;
    const [from, to] = [keyOf(random), random.below(3) === 0 ? undefined : keyOf(random)];
    const expected = inOrder().filter(([each]) => each >= from && (to === undefined || each < to));
    const found: string[] = [];
    for (const walk = table.walk(from, to); walk.row !== -1; walk.next()) found.push(walk.key as string);
    assert.deepEqual(
      found,
      expected.map(([each]) => each),
    );
    assert.equal(table.hasAny(from, to), expected.length > 0);
  }
  const expected = inOrder().map(([key, { value }]) => ({ key, value }));
  const batch = [...table.batch()].flatMap(decodeChanges);
  assert(batch.every(({ table: name }) => name === "history"));
  assert.deepEqual(
    batch.map(({ key, value }) => ({ key, value: textOf(value) })),
    expected,
  );
  // Later writes must not modify views that were already returned.
  for (const { view, text } of views) assert.equal(textOf(view), text);
  assert(views.length > 100);
});

test("rows that span many blocks form one batch", () => {
  const table = new Memtable(tableNames.indexOf("events"), { bytes: 0 });
  const keys = Array.from({ length: 5000 }, (_, i) => `row ${String(i).padStart(6, "0")}`);
  for (const key of keys) write(table.add(key, 100, true), key.padEnd(100));
  const chunks = [...table.batch()];
  assert.deepEqual(
    chunks.flatMap(decodeChanges).map(({ key }) => key),
    keys,
  );
});

test("an emptied memtable accepts new rows, including smaller keys", () => {
  const table = new Memtable(tableNames.indexOf("history"), { bytes: 0 });
  table.add("m", undefined, true);
  table.delete("m");
  assert.equal(table.find("a"), -1);
  assert.equal(table.hasAny("", undefined), false);
  table.add("a", undefined, true);
  assert.equal(table.keyOf(table.find("a")), "a");
});
