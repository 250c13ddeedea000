// The parameters that a seed draws before the run: cluster size and configuration, network and disk quality, and the
// kinds and frequency of faults. Many seeds disable some kinds entirely, because one fault can mask a bug that another
// exposes (swarm testing).

import type { SeededRandom } from "../../../lib/seeded-random.ts";
import type { MaintenanceIntervals } from "../../../server/core/replica/maintenance/maintenance-intervals.ts";
import type { WatchLimits } from "../../../server/core/watch/watch-stream.ts";

/** The kinds of fault. Each run assigns them weights; 0 disables a kind. */
export const faultKinds = [
  "crash",
  "crash-all",
  "crash-in-write",
  "crash-in-flush",
  "crash-in-install",
  "kill",
  "restart",
  "partition-one",
  "partition-halves",
  "partition-one-way",
  "partition-bridge",
  "pause",
  "slow-disk",
  "disk-full",
  "disk-error",
  "slow-network",
  "transfer",
  "campaign",
  "add-learner",
  "promote",
  "remove",
  "add-voter",
  "damage-log",
  "lose-disk",
  "empty-disk",
  "churn-leaders",
  "vote-storm",
  "lag-behind-snapshot",
  "stall-before-snapshot",
  "stall-in-flush",
  "wake-apart",
  "reset-connections",
  "reject-connections",
  "false-hints",
] as const;
export type FaultKind = (typeof faultKinds)[number];

/** A kind of fault to make frequent, or `join` or `repair` for the scenarios in join-scenario.ts. */
export const favourites = [...faultKinds, "join", "repair"] as const;
export type Favourite = (typeof favourites)[number];

export interface FaultProfile {
  readonly voters: number;
  readonly learners: number;
  readonly heartbeatIntervalMs: number;
  readonly electionTimeoutMs: number;
  readonly preVote: boolean;
  readonly strictReconfigCheck: boolean;
  readonly catchUpEntries: number;
  readonly segmentBytes: number;
  readonly cacheBytes: number;
  /**
   * Multiplier for the size of unflushed data. A high value triggers a flush after a few writes and lets a slow store
   * block apply, which otherwise takes hundreds of megabytes.
   */
  readonly storeWeight: number;
  readonly watchLimits: WatchLimits;
  /** Default: every few seconds. */
  readonly maintenanceIntervals?: MaintenanceIntervals;
  readonly network: {
    readonly delayMinMs: number;
    readonly delayMaxMs: number;
    readonly lossChance: number;
    readonly duplicateChance: number;
    /** The probability that a message is delayed far behind later ones, and the maximum delay. */
    readonly lateChance: number;
    readonly lateMaxMs: number;
    /** Whether messages pass through the peer codec. */
    readonly isEncoded: boolean;
  };
  readonly disk: { readonly delayMinMs: number; readonly delayMaxMs: number };
  readonly faultWeights: { readonly [K in FaultKind]: number };
  /** Mean time from one fault to the next. */
  readonly faultIntervalMs: number;
  readonly faultPhaseMs: number;
  readonly clients: number;
  readonly thinkMs: number;
  /** Clients slow down after this many requests, so that fast disks do not lengthen the run. */
  readonly requestsMax: number;
  readonly leaseHolders: number;
  readonly watchers: number;
  readonly keyCount: number;
  readonly hasLongKeys: boolean;
  readonly valueBytes: number;
  readonly compactWeight: number;
  /** Whether auth is enabled, with permissions changing during the run. */
  readonly hasAccounts: boolean;
}

const oneOf = <T>(random: SeededRandom, choices: readonly T[]): T => choices[random.below(choices.length)] as T;
const between = (random: SeededRandom, min: number, max: number): number => min + random.next() * (max - min);

const usualWeights: { readonly [K in FaultKind]: number } = {
  crash: 6,
  "crash-all": 2,
  "crash-in-write": 4,
  "crash-in-flush": 1,
  "crash-in-install": 3,
  kill: 2,
  restart: 2,
  "partition-one": 4,
  "partition-halves": 2,
  "partition-one-way": 3,
  "partition-bridge": 1,
  pause: 4,
  "slow-disk": 3,
  "disk-full": 1,
  "disk-error": 2,
  "slow-network": 2,
  transfer: 3,
  campaign: 1,
  "add-learner": 3,
  promote: 4,
  remove: 2,
  "add-voter": 1,
  "damage-log": 1.5,
  "lose-disk": 0.7,
  "empty-disk": 0.5,
  "churn-leaders": 2,
  "vote-storm": 3,
  "lag-behind-snapshot": 2,
  "stall-before-snapshot": 2,
  "stall-in-flush": 5,
  "wake-apart": 3,
  "reset-connections": 3,
  "reject-connections": 3,
  "false-hints": 2,
};

/** @param favourite The kind of fault to make frequent. Default: random. */
export function drawFaultProfile(random: SeededRandom, favourite?: Favourite): FaultProfile {
  if (favourite === "join" || favourite === "repair") return forJoinScenario(drawFaultProfile(random));
  const [heartbeatIntervalMs, electionTimeoutMs] = oneOf(random, [
    [100, 1000],
    [100, 1000],
    [50, 500],
    [100, 500],
    [150, 1500],
  ] as const);
  const isRough = random.below(3) > 0;
  return {
    voters: oneOf(random, [1, 2, 3, 3, 3, 3, 3, 4, 5, 5]),
    learners: oneOf(random, [0, 0, 0, 1]),
    heartbeatIntervalMs,
    electionTimeoutMs,
    preVote: random.below(6) > 0,
    strictReconfigCheck: random.below(3) > 0,
    catchUpEntries: oneOf(random, [5, 5, 20, 50, 200]),
    segmentBytes: oneOf(random, [4096, 8192, 16384, 65536]),
    cacheBytes: oneOf(random, [512, 4096, 65536, 1 << 20]),
    watchLimits: {
      maxQueueBytes: oneOf(random, [300, 2000, 100_000]),
      maxAllQueuesBytes: 3000,
      maxReducedQueueBytes: 200,
      maxRevisionBytes: 2 ** 30,
      maxWatchersBytes: 1 << 30,
      maxQueueMessages: 10_000,
      maxJoinBytes: oneOf(random, [1, 200, 10_000]),
      maxCatchUpRevisions: oneOf(random, [1, 5, 1000]),
      maxCatchUpBytes: oneOf(random, [500, 1 << 20]),
      maxCatchUpMatches: 20,
    },
    network: {
      delayMinMs: between(random, 0.1, 1),
      delayMaxMs: oneOf(random, [1, 3, 10, 40]),
      lossChance: isRough ? oneOf(random, [0, 0.005, 0.02, 0.08]) : 0,
      duplicateChance: isRough ? oneOf(random, [0, 0.02, 0.2]) : 0,
      lateChance: isRough ? oneOf(random, [0, 0.005, 0.03]) : 0,
      lateMaxMs: oneOf(random, [100, 1000, 4000]),
      isEncoded: random.below(3) === 0,
    },
    disk: { delayMinMs: between(random, 0.05, 1), delayMaxMs: oneOf(random, [0.5, 3, 12]) },
    faultWeights: drawWeights(random, favourite),
    faultIntervalMs: oneOf(random, [400, 900, 1500, 3000]),
    faultPhaseMs: oneOf(random, [12_000, 16_000, 24_000]),
    clients: oneOf(random, [3, 5, 8, 12]),
    thinkMs: oneOf(random, [5, 20, 60, 150]),
    requestsMax: oneOf(random, [600, 1200, 2000]),
    leaseHolders: oneOf(random, [0, 1, 2, 3]),
    watchers: oneOf(random, [1, 2, 4]),
    keyCount: oneOf(random, [2, 5, 10, 24]),
    hasLongKeys: random.below(5) === 0,
    valueBytes: oneOf(random, [0, 0, 60, 400]),
    compactWeight: oneOf(random, [0, 0.3, 1, 3]),
    storeWeight: oneOf(random, [1, 4000, 16_000, 64_000, 64_000]),
    hasAccounts: random.below(3) === 0,
  };
}

/** The scenario destroys disks itself and allows no membership commands. A replacement takes seconds, so it runs longer. */
function forJoinScenario(profile: FaultProfile): FaultProfile {
  const excluded = ["add-learner", "add-voter", "promote", "remove", "damage-log", "lose-disk", "empty-disk"];
  return {
    ...profile,
    faultWeights: { ...profile.faultWeights, ...Object.fromEntries(excluded.map((kind) => [kind, 0])) },
    faultIntervalMs: profile.faultIntervalMs * 3,
    faultPhaseMs: profile.faultPhaseMs * 2.5,
    clients: 3,
    thinkMs: 250,
    watchers: 1,
  };
}

/** For the recipes: three voters, no membership changes and no lost disks, since a client sees only an outage in them. */
export function forRecipes(profile: FaultProfile): FaultProfile {
  return {
    ...forJoinScenario(profile),
    ...{ voters: 3, heartbeatIntervalMs: 300, electionTimeoutMs: 1000, storeWeight: 1 },
    faultIntervalMs: 2000 + profile.faultIntervalMs * 2,
    faultPhaseMs: profile.faultPhaseMs * 0.7,
  };
}

/** Disables random kinds of fault and makes one kind frequent. */
function drawWeights(random: SeededRandom, chosen: FaultKind | undefined): { readonly [K in FaultKind]: number } {
  const drawn = oneOf(random, faultKinds);
  const favourite = chosen ?? drawn;
  const weightOf = (kind: FaultKind): number => {
    const isOut = random.below(5) < 2;
    if (kind === favourite) return usualWeights[kind] * 4 + 2;
    return isOut ? 0 : usualWeights[kind];
  };
  return Object.fromEntries(faultKinds.map((kind) => [kind, weightOf(kind)])) as { [K in FaultKind]: number };
}
