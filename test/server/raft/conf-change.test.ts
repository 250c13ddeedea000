// Configuration changes: their encoding, and the invariants of random changes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { createRandom } from "../../../server/lib/random.ts";
import {
  type ConfChange,
  type ConfChangeStep,
  changeConfiguration,
  isJoint,
} from "../../../server/raft/conf-change.ts";
import { decodeConfChange, encodeConfChange } from "../../../server/raft/conf-change-codec.ts";
import { type ConfState, emptyConfState, noBytes } from "../../../server/raft/types.ts";
import { seedFromEnvironment } from "../../support/seed.ts";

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
      const steps = Array.from({ length: random.below(4) }, () => ({
        kind: (["add-voter", "add-learner", "remove"] as const)[random.below(3)] as ConfChangeStep["kind"],
        id: BigInt(1 + random.below(5)),
      }));
      const change: ConfChange = {
        transition: random.below(2) === 0 ? "auto" : "joint-explicit",
        steps,
        context: noBytes,
      };
      const result = changeConfiguration(confState, change);
      if (result.kind === "rejected") continue;
      changed++;
      const next = result.confState;
      const where = `seed ${seed}, story ${story}: ${inspect(confState)} -> ${inspect(next)}`;
      assert(next.voters.length > 0, where);
      for (const id of next.learners) assert(![...next.voters, ...next.votersOutgoing].includes(id), where);
      for (const id of next.learnersNext) assert(next.votersOutgoing.includes(id) && !next.voters.includes(id), where);
      // A joint and a simple configuration share a half; the majorities of two simple ones must overlap.
      if (!isJoint(confState) && !isJoint(next)) assert(!canSplit(confState.voters, next.voters), where);
      if (!isJoint(confState) && isJoint(next)) assert.deepEqual(next.votersOutgoing, confState.voters, where);
      if (isJoint(confState)) assert.deepEqual(next.voters, confState.voters, where);
      confState = next;
    }
  }
  assert(changed > 300, `only ${changed} changes were legal`);
});

test("a change round-trips through its encoding, and malformed bytes are rejected", () => {
  const change: ConfChange = {
    transition: "joint-explicit",
    steps: [
      { kind: "add-voter", id: 0xffff_ffff_ffff_fffen },
      { kind: "remove", id: 7n },
      { kind: "update", id: 1n },
      { kind: "add-learner", id: 2n },
    ],
    context: new TextEncoder().encode("http://127.0.0.1:2380"),
  };
  const bytes = encodeConfChange(change);
  assert.deepEqual(decodeConfChange(bytes), change);
  const leave: ConfChange = { transition: "auto", steps: [], context: noBytes };
  assert.deepEqual(decodeConfChange(encodeConfChange(leave)), leave);
  for (const broken of [noBytes, bytes.slice(0, 12), bytes.with(0, 9), bytes.with(1, 3), bytes.with(4, 4)])
    assert.equal(decodeConfChange(broken), undefined);
});
