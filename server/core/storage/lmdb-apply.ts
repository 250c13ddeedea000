// Applies changes in batch format (batch-codec.ts) to the open write transaction of an LMDB environment. It runs for
// every row of every flush, so it passes keys and values as offsets and allocates nothing per row.
import { assert } from "../../../lib/assert.ts";
import { changeHeadBytes, isPutAt, keyLengthAt, valueLengthAt } from "./batch-codec.ts";
import type { LmdbEnvironment, LmdbTable } from "./lmdb-environment.ts";
import { tableNames } from "./tables.ts";

/**
 * An append fills each page completely. A regular put splits a full page even at the end of the table, which leaves two
 * 1 KiB rows in a page that holds three. An append is rejected if its key is not the greatest.
 */
const append = { append: true };

/** The library reads only [start, end) of a value that has these properties. `start` counts from the ArrayBuffer. */
const sliceOf = (buffer: ArrayBuffer) => Object.assign(Buffer.from(buffer), { start: 0, end: 0 });

/**
 * Consecutive keys inside a table, such as the history of one key, would leave a trail of half-empty pages. So four of
 * every nine puts are made in a second pass, which fills those pages to 90% without splitting them again.
 */
const isDeferred = (putIndex: number): boolean => (putIndex % 9) % 2 === 1;

/** Applies the changes in the first `length` bytes of `buffer`. Each key must occur only once. */
export function applyChanges({ tables }: LmdbEnvironment, buffer: ArrayBuffer, length: number): void {
  const byNumber = tableNames.map((name) => tables[name]);
  const value = sliceOf(buffer);
  const bytes = Buffer.from(buffer, 0, length);
  const key = { bytes, at: 0, length: 0 };
  /** Points `key` and `value` at a change, and returns its table. */
  const moveTo = (at: number): LmdbTable => {
    const table = byNumber[bytes[at] as number];
    key.at = at + changeHeadBytes;
    key.length = keyLengthAt(bytes, at);
    value.start = key.at + key.length;
    value.end = value.start + valueLengthAt(bytes, at);
    // lmdb does not check `start` and `end` against the buffer, so they are checked here.
    assert(table !== undefined && value.end <= length, "malformed change in a batch");
    return table;
  };
  const deferred: number[] = [];
  let putIndex = 0;
  // Changes arrive in key order, so one rejected append predicts that the table's next ones are rejected too.
  let rejectedBy: LmdbTable | undefined;
  for (let at = 0; at < length; at = value.end) {
    const table = moveTo(at);
    if (!isPutAt(bytes, at)) table.removeSync(key);
    else if (table === rejectedBy || !table.putSync(key, value, append)) {
      rejectedBy = table;
      if (isDeferred(putIndex++)) deferred.push(at);
      else table.putSync(key, value);
    }
  }
  for (const at of deferred) moveTo(at).putSync(key, value);
}
