// What a seed of the simulation draws: the size of the cluster, its options and the mix of faults.
import type { SeededRandom } from "../../../../lib/seeded-random.ts";
import type { RaftOptions } from "../../../../server/core/raft/config.ts";

/** With `offers`, the cluster is mostly healthy, so that the leader makes offers, and the faults are aimed at those. */
export const focuses = ["all", "offers"] as const;
export type Focus = (typeof focuses)[number];

/** The fault probabilities of a seed, per step or per message. */
export type FaultProfile = {
  readonly dropChance: number;
  readonly duplicateChance: number;
  readonly delayMax: number;
  readonly lateChance: number;
  readonly crashChance: number;
  readonly partitionChance: number;
  readonly saveChance: number;
  readonly applyChance: number;
  readonly compactChance: number;
  readonly confChangeChance: number;
  readonly transferChance: number;
  readonly proposeChance: number;
  readonly readChance: number;
  readonly pauseChance: number;
};

export const one = <T>(random: SeededRandom, choices: readonly T[]): T => choices[random.below(choices.length)] as T;

export function drawProfile(random: SeededRandom, focus: Focus) {
  const faults = drawFaultProfile(random.fork("faultProfile"));
  const raft = drawOptions(random.fork("options"));
  const sizes = random.fork("sizes");
  if (focus === "all")
    return { faults, raft, voters: one(sizes, [1, 1, 2, 3, 3, 3, 3, 4, 5, 5]), learners: one(sizes, [0, 0, 0, 1, 2]) };
  const olderBuild = one(sizes, [0n, 0n, 0n, 0n, 0n, 3n, 4n]);
  return {
    faults: {
      ...faults,
      dropChance: faults.dropChance / 20,
      lateChance: faults.lateChance / 20,
      crashChance: faults.crashChance / 10,
      partitionChance: faults.partitionChance / 5,
      confChangeChance: faults.confChangeChance / 10,
      transferChance: faults.transferChance / 5,
      pauseChance: faults.pauseChance / 5,
      delayMax: one(sizes, [1, 2, 3]),
      proposeChance: 0.7,
      readChance: 1,
    },
    raft: {
      electionTicks: 20,
      heartbeatTicks: 10,
      maxAppendBytes: one(sizes, [100, 1 << 20]),
      holdCommits: raft.holdCommits!,
      acceptsOffers: (id: bigint) => id !== olderBuild,
    } as Partial<RaftOptions>,
    voters: one(sizes, [2, 3, 3, 3, 3, 3, 4]),
    learners: one(sizes, [0, 1]),
  };
}

function drawFaultProfile(random: SeededRandom): FaultProfile {
  return {
    dropChance: one(random, [0, 0.01, 0.05, 0.2]),
    duplicateChance: one(random, [0, 0.05, 0.3]),
    delayMax: one(random, [1, 2, 4, 8]),
    lateChance: one(random, [0, 0, 0.02, 0.1]),
    crashChance: one(random, [0, 0.002, 0.005, 0.02]),
    partitionChance: one(random, [0, 0.005, 0.02]),
    saveChance: one(random, [1, 0.7, 0.3]),
    applyChance: one(random, [1, 0.7, 0.2]),
    compactChance: one(random, [0, 0.01, 0.05]),
    confChangeChance: one(random, [0, 0.01, 0.05, 0.2]),
    transferChance: one(random, [0, 0, 0.01, 0.05]),
    proposeChance: one(random, [0.1, 0.5, 0.9]),
    readChance: one(random, [0, 0.1, 0.5]),
    pauseChance: one(random, [0, 0, 0.003, 0.01]),
  };
}

function drawOptions(random: SeededRandom): Partial<RaftOptions> {
  return {
    preVote: one(random, [true, true, true, false]),
    electionTicks: one(random, [5, 10]),
    heartbeatTicks: one(random, [1, 2]),
    maxAppendBytes: one(random, [200, 1000, 1 << 20]),
    maxInflightMessages: one(random, [1, 3, 256]),
    maxInflightBytes: one(random, [100, 1000, 1 << 24]),
    maxUncommittedBytes: one(random, [400, 5000, 1 << 26]),
    maxApplyBytes: one(random, [40, 500, 1 << 22]),
    maxApplyingBytes: one(random, [100, 1000, 1 << 26]),
    maxReads: one(random, [3, 10_000]),
    holdCommits: one(random, [true, false]),
    acceptsOffers: one(random, [() => true, () => true, () => true, () => false]),
  };
}
