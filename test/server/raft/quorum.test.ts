// Checks simple and joint majorities against naive implementations, on random inputs.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createRandom } from "../../../server/lib/random.ts";
import { type JointConfig, jointReached, jointVote, majorityReached } from "../../../server/raft/quorum.ts";
import type { MemberId } from "../../../server/raft/types.ts";
import { seedFromEnvironment } from "../../support/seed.ts";

const uniqueIds = (...lists: readonly (readonly MemberId[])[]): MemberId[] => [...new Set(lists.flat())];
const byId = (a: MemberId, b: MemberId): number => (a < b ? -1 : a > b ? 1 : 0);

/** Returns the highest index that a majority has reached, by counting. */
function naiveMajorityReached(config: readonly MemberId[], reached: (id: MemberId) => number): number {
  if (config.length === 0) return Number.POSITIVE_INFINITY;
  const holds = (index: number): boolean => config.filter((id) => reached(id) >= index).length * 2 > config.length;
  return Math.max(0, ...config.map(reached).filter(holds));
}

test("the commit index matches a naive count, for simple and joint quorums", () => {
  const seed = seedFromEnvironment();
  const random = createRandom(seed);
  const draw = (): MemberId[] =>
    Array.from({ length: random.below(8) }, () => BigInt(1 + random.below(9)))
      .filter((id, i, all) => all.indexOf(id) === i)
      .sort(byId);
  for (let round = 0; round < 20_000; round++) {
    const config: JointConfig = { incoming: draw(), outgoing: draw() };
    const indexes = new Map(uniqueIds(config.incoming, config.outgoing).map((id) => [id, random.below(6)]));
    const reached = (id: MemberId): number => indexes.get(id) as number;
    const naive = Math.min(
      naiveMajorityReached(config.incoming, reached),
      naiveMajorityReached(config.outgoing, reached),
    );
    const numbers = `seed ${seed}, round ${round}: ${JSON.stringify([[...indexes].map(String), config.incoming.map(String)])}`;
    assert.equal(jointReached(config, reached), naive, numbers);
    assert.equal(jointReached({ incoming: config.outgoing, outgoing: config.incoming }, reached), naive, numbers);
    assert.equal(
      jointReached({ incoming: config.incoming, outgoing: config.incoming }, reached),
      majorityReached(config.incoming, reached),
      numbers,
    );
  }
});

test("a vote is decided exactly when the missing votes cannot change the result", () => {
  const seed = seedFromEnvironment();
  const random = createRandom(seed);
  for (let round = 0; round < 5_000; round++) {
    const draw = (): MemberId[] => [1n, 2n, 3n, 4n, 5n].filter(() => random.below(2) === 0);
    const config: JointConfig = { incoming: draw(), outgoing: draw() };
    const members = uniqueIds(config.incoming, config.outgoing);
    const votes = new Map(
      members.flatMap((id) => (random.below(3) === 0 ? [] : [[id, random.below(2) === 0] as const])),
    );
    const wonBy = (granting: (id: MemberId) => boolean): boolean =>
      [config.incoming, config.outgoing].every(
        (half) => half.length === 0 || half.filter(granting).length * 2 > half.length,
      );
    // Won: even if all missing votes are denied. Lost: even if all are granted.
    const expected = wonBy((id) => votes.get(id) ?? false)
      ? "won"
      : wonBy((id) => votes.get(id) ?? true)
        ? "pending"
        : "lost";
    assert.equal(
      jointVote(config, (id) => votes.get(id)),
      expected,
      `seed ${seed}, round ${round}`,
    );
  }
});
