// The duplicate-key check against a direct statement of etcd's rule, on random nested txns.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createRandom, type SeededRandom } from "../../../lib/seeded-random.ts";
import type { Operation, TxnOperation } from "../../../server/core/state/command.ts";
import { type KeyRange, keyRangeOf, rangeIncludes } from "../../../server/core/state/key-range.ts";
import { hasDuplicateKey } from "../../../server/services/grpc/duplicate-keys.ts";

/** The writes of a list, or undefined if they conflict. Quadratic. */
function writesOf(operations: readonly Operation[]): { puts: string[]; deletes: KeyRange[] } | undefined {
  const puts: string[] = [];
  const deletes = operations
    .flatMap((operation) => (operation.kind === "delete-range" ? [operation.range] : []))
    .filter((range) => range.kind === "key" || range.to !== undefined);
  const conflicts = (key: string): boolean => puts.includes(key) || deletes.some((range) => rangeIncludes(range, key));
  for (const operation of operations) {
    if (operation.kind !== "txn") continue;
    const [success, failure] = [writesOf(operation.success), writesOf(operation.failure)];
    if (!success || !failure || [...success.puts, ...failure.puts].some(conflicts)) return undefined;
    puts.push(...success.puts, ...failure.puts);
    deletes.push(...success.deletes, ...failure.deletes);
  }
  for (const operation of operations) {
    if (operation.kind !== "put") continue;
    if (conflicts(operation.key)) return undefined;
    puts.push(operation.key);
  }
  return { puts, deletes };
}

function randomTxn(random: SeededRandom, depth: number): TxnOperation {
  const key = (): string => "abcdefgh"[random.below(8)] + ["", "\0", "x"][random.below(3)]!;
  const flags = { wantsPrevious: false, ignoresValue: false, ignoresLease: false };
  const operation = (): Operation => {
    if (depth > 0 && random.below(2) === 0) return randomTxn(random, depth - 1);
    if (random.below(4) > 0) return { kind: "put", key: key(), value: Buffer.of(), lease: 0n, ...flags };
    return { kind: "delete-range", range: keyRangeOf(key(), ["", "\0", key()][random.below(3)]!), ...flags };
  };
  const list = (): Operation[] => Array.from({ length: random.below(4) }, operation);
  return { kind: "txn", compares: [], success: list(), failure: list() };
}

test("hasDuplicateKey agrees with etcd's rule on random nested txns", () => {
  let conflicts = 0;
  for (let seed = 0; seed < 20_000; seed++) {
    const txn = randomTxn(createRandom(seed), 3);
    const expected = !writesOf(txn.success) || !writesOf(txn.failure);
    assert.equal(hasDuplicateKey(txn), expected, `seed ${seed}`);
    if (expected) conflicts++;
  }
  assert(conflicts > 2000 && conflicts < 18_000, `${conflicts} txns had conflicts`);
});
