// The code that reads and verifies LMDB's pages. The library never sees the damaged files of these tests.
import assert from "node:assert/strict";
import { openSync, readFileSync, writeFileSync, writeSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { noMetrics } from "../../../../lib/metrics.ts";
import { createRandom } from "../../../../lib/seeded-random.ts";
import { systemClock } from "../../../../lib/time/system-clock.ts";
import { encodeKeyRow } from "../../../../server/core/state/checked-row.ts";
import { checkRow } from "../../../../server/core/state/row-checks.ts";
import { CorruptRecordError, type DumpPages } from "../../../../server/core/storage/backend.ts";
import { BufferedBackend } from "../../../../server/core/storage/buffered-backend.ts";
import { currentGeneration } from "../../../../server/core/storage/generations.ts";
import { checkStoreFile } from "../../../../server/core/storage/lmdb-file-check.ts";
import { PageCursor, PageView } from "../../../../server/core/storage/lmdb-page-cursor.ts";
import { LmdbStore } from "../../../../server/core/storage/lmdb-store.ts";
import { iterations } from "../../../support/iterations.ts";
import { searchSeed } from "../../../support/seed.ts";
import { tempDir } from "../../../support/temp-dir.ts";

function open(t: TestContext) {
  const dir = tempDir(t);
  const backend = new BufferedBackend(new LmdbStore({ dir, clock: systemClock, metrics: noMetrics }));
  t.after(() => backend.close());
  return { backend, dir, flush: () => backend.flush(() => undefined) };
}

/** Long keys make the tree three levels deep. */
const keyOf = (number: number): string =>
  String(number)
    .padStart(5, "0")
    .padEnd(300 + (number % 7), ".");

test("ranges, counts and the file check agree with a map while pages are split, merged and reused", async (t) => {
  const { backend, dir, flush } = open(t);
  const random = createRandom(searchSeed());
  const model = new Map<string, number>();
  for (let round = 0; round < iterations(12, 300); round++) {
    const [first, isRemoving] = [random.below(2000), round % 3 === 2];
    for (let step = 0; step < 600; step++) {
      const key = keyOf(round % 2 === 0 ? first + step : random.below(2600));
      if (model.delete(key)) backend.remove("current", key);
      if (isRemoving) continue;
      model.set(key, random.below(20) === 0 ? random.below(30_000) : random.below(40));
      backend.insert("current", key, Buffer.alloc(model.get(key)!));
    }
    await flush();
    if (round === 7) await backend.defragment();
    await checkStoreFile(join(currentGeneration(dir), "data.mdb"), systemClock);
    const sorted = [...model].sort(([a], [b]) => (a < b ? -1 : 1));
    for (let query = 0; query < 30; query++) {
      const from = keyOf(random.below(2700));
      const to = query % 5 === 0 ? undefined : keyOf(random.below(2700));
      const expected = sorted.filter(([key]) => key >= from && (to === undefined || key < to));
      if (query < 5)
        assert.deepEqual(
          [...backend.scan("current", from, to)].map(({ key, value }) => [key, value.length]),
          expected,
        );
      const maxRows = [1, 50, 500, 10_000][query % 4]!;
      const count = { rows: Math.min(maxRows, expected.length), next: expected[maxRows]?.[0] };
      assert.deepEqual(backend.count("current", from, to, maxRows), count);
      assert.equal(backend.get("current", from)?.length, model.get(from));
    }
  }
});

test("a flipped bit fails a range, a count or a lookup instead of changing it", async (t) => {
  const { backend, dir, flush } = open(t);
  const keys = Array.from({ length: 200 }, (_, number) => keyOf(2 * number));
  for (const key of keys) backend.insert("leaseKeys", key, encodeKeyRow(key));
  await flush();
  const dump = await backend.dump(() => undefined);
  const pages = { ...(dump.pages as DumpPages), path: join(dir, "copy") };
  await dump.close();
  const file = readFileSync((dump.pages as DumpPages).path);
  writeFileSync(pages.path, file);
  const descriptor = openSync(pages.path, "r+");
  const view = new PageView(
    () => pages,
    (table, key, row) => checkRow(backend, table, key, row),
  );
  const rangeOf = (from: string, to?: string) => new PageCursor(view, "leaseKeys", from, to);
  const random = createRandom(searchSeed());
  let detected = 0;
  const expect = (read: () => unknown, expected: unknown): void => {
    try {
      assert.equal(read(), expected);
    } catch (error) {
      if (!(error instanceof CorruptRecordError)) throw error;
      detected++;
    }
  };
  for (let flip = 0; flip < iterations(400, 20_000); flip++) {
    // Two flips in three aim at the start or the end of a page, where its structure is.
    const offset = [random.below(56), pages.pageBytes - 1 - random.below(320), random.below(pages.pageBytes)][
      flip % 3
    ]!;
    const at = random.below(file.length / pages.pageBytes) * pages.pageBytes + offset;
    writeSync(descriptor, Buffer.of(file[at]! ^ (1 << random.below(8))), 0, 1, at);
    expect(() => rangeOf("").count(1000).rows, keys.length);
    for (const key of keys) expect(() => rangeOf(key, `${key}\0`).skip(), true);
    const first = random.below(keys.length);
    const read = (): string => {
      const [cursor, found] = [rangeOf(keyOf(2 * first)), [] as string[]];
      while (cursor.next()) found.push(cursor.key);
      return found.join();
    };
    expect(read, keys.slice(first).join());
    writeSync(descriptor, file, at, 1, at);
    view.reset();
  }
  assert(detected > 0);
});
