// Checks majorities against naive implementations, on random inputs.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createRandom } from "../../../../lib/seeded-random.ts";
import { majorityReached, majorityVote } from "../../../../server/core/raft/quorum.ts";
import type { MemberId } from "../../../../server/core/raft/types.ts";
import { seedFromEnvironment } from "../../../support/seed.ts";

const byId = (a: MemberId, b: MemberId): number => (a < b ? -1 : a > b ? 1 : 0);

/** Returns the highest index that a majority has reached, by counting. */
function naiveMajorityReached(config: readonly MemberId[], reached: (id: MemberId) => number): number {
  if (config.length === 0) return Number.POSITIVE_INFINITY;
  const holds = (index: number): boolean => config.filter((id) => reached(id) >= index).length * 2 > config.length;
  return Math.max(0, ...config.map(reached).filter(holds));
}

test("the commit index matches a naive count", () => {
  const seed = seedFromEnvironment();
  const random = createRandom(seed);
  const draw = (): MemberId[] =>
    Array.from({ length: random.below(8) }, () => BigInt(1 + random.below(9)))
      .filter((id, i, all) => all.indexOf(id) === i)
      .sort(byId);
  for (let round = 0; round < 20_000; round++) {
    const config = draw();
    const indexes = new Map(config.map((id) => [id, random.below(6)]));
    const reached = (id: MemberId): number => indexes.get(id) as number;
    assert.equal(
      majorityReached(config, reached),
      naiveMajorityReached(config, reached),
      `seed ${seed}, round ${round}`,
    );
  }
});

test("a vote is decided exactly when the missing votes cannot change the result", () => {
  const seed = seedFromEnvironment();
  const random = createRandom(seed);
  for (let round = 0; round < 5_000; round++) {
    const draw = (): MemberId[] => [1n, 2n, 3n, 4n, 5n].filter(() => random.below(2) === 0);
    const config = draw();
    const votes = new Map(
      config.flatMap((id) => (random.below(3) === 0 ? [] : [[id, random.below(2) === 0] as const])),
    );
    const wonBy = (granting: (id: MemberId) => boolean): boolean =>
      config.length === 0 || config.filter(granting).length * 2 > config.length;
    // Won: even if all missing votes are denied. Lost: even if all are granted.
    const expected = wonBy((id) => votes.get(id) ?? false)
      ? "won"
      : wonBy((id) => votes.get(id) ?? true)
        ? "pending"
        : "lost";
    assert.equal(
      majorityVote(config, (id) => votes.get(id)),
      expected,
      `seed ${seed}, round ${round}`,
    );
  }
});
