// Configuration changes: their encoding, and the invariants of random changes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { createRandom } from "../../../../lib/seeded-random.ts";
import { type ConfChange, changeConfiguration } from "../../../../server/core/raft/conf-change.ts";
import { decodeConfChange, encodeConfChange } from "../../../../server/core/raft/conf-change-codec.ts";
import { type ConfState, emptyConfState, noBytes } from "../../../../server/core/raft/types.ts";
import { seedFromEnvironment } from "../../../support/seed.ts";

/** Whether the two lists have disjoint majorities. */
function canSplit(left: readonly bigint[], right: readonly bigint[]): boolean {
  const subsets = (ids: readonly bigint[]): bigint[][] =>
    Array.from({ length: 1 << ids.length }, (_, mask) => ids.filter((_id, i) => (mask >> i) & 1));
  const majorities = (ids: readonly bigint[]): bigint[][] =>
    subsets(ids).filter((subset) => subset.length * 2 > ids.length);
  return majorities(left).some((a) => majorities(right).some((b) => !a.some((id) => b.includes(id))));
}

test("every change keeps voters and learners disjoint, and majorities overlapping", () => {
  const seed = seedFromEnvironment();
  const random = createRandom(seed);
  let changed = 0;
  for (let story = 0; story < 60; story++) {
    let confState: ConfState = { ...emptyConfState, voters: [1n] };
    for (let move = 0; move < 25; move++) {
      const kind = (["add-voter", "add-learner", "remove"] as const)[random.below(3)]!;
      const next = changeConfiguration(confState, { kind, id: BigInt(1 + random.below(5)), context: noBytes });
      if (next === undefined) continue;
      changed++;
      const where = `seed ${seed}, story ${story}: ${inspect(confState)} -> ${inspect(next)}`;
      assert(next.voters.length > 0, where);
      for (const id of next.learners) assert(!next.voters.includes(id), where);
      assert(!canSplit(confState.voters, next.voters), where);
      confState = next;
    }
  }
  assert(changed > 300, `only ${changed} changes were legal`);
});

test("a change round-trips through its encoding, and malformed bytes are rejected", () => {
  for (const kind of ["add-voter", "add-learner", "remove", "update"] as const) {
    const change: ConfChange = { kind, id: 0xffff_ffff_ffff_fffen, context: new TextEncoder().encode("context") };
    assert.deepEqual(decodeConfChange(encodeConfChange(change)), change);
  }
  const bytes = encodeConfChange({ kind: "remove", id: 7n, context: Uint8Array.of(9) });
  assert.equal(Buffer.from(bytes).toString("hex"), "0100000102000000000000000709", "the stored encoding");
  for (const broken of [noBytes, bytes.slice(0, 12), bytes.with(0, 9), bytes.with(1, 3), bytes.with(4, 4)])
    assert.equal(decodeConfChange(broken), undefined);
});
