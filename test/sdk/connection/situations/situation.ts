// Generates situations in which a client must choose a member: a topology, and the conditions of the members over time.

import { createRandom, type SeededRandom } from "../../../../lib/seeded-random.ts";
import type { LoadBalancingPolicy } from "../../../../sdk/options.ts";

/**
 * - `down` refuses connections and resets the open ones. `draining` does too, after the calls in flight.
 * - `silent` responds to nothing, and `slow` takes 700 ms to accept a connection.
 * - `leaderless` is partitioned from its peers, and `unavailable` fails reads although it has a leader.
 * - `untrusted` fails the TLS handshake, and `rejecting` rejects the user's connections.
 * - `foreign` belongs to another cluster.
 */
export const faults = [
  ...["down", "draining", "silent", "slow", "leaderless", "unavailable"],
  ...["untrusted", "rejecting", "learner", "foreign"],
] as const;
export type Condition = "healthy" | (typeof faults)[number];

/** The configured endpoints: all members, one member, or one TCP proxy in front of all. */
export const topologies = ["list", "single", "proxy"] as const;

export type Change =
  | { readonly member: number; readonly condition: Condition }
  | { readonly proxy: "healthy" | "down" | "silent" }
  /** No member has a leader for this long. */
  | { readonly electionMs: number }
  /** The application calls `setEndpoints` with these members. */
  | { readonly endpoints: readonly number[] };

export interface Situation {
  readonly topology: (typeof topologies)[number];
  readonly policy: LoadBalancingPolicy;
  readonly followMembership: boolean;
  /** What every random draw of the client returns, so that two versions get the same jitter whatever they draw. */
  readonly jitter: number;
  readonly members: readonly { readonly roundTripMs: number; readonly condition: Condition }[];
  /** In order of time. */
  readonly changes: readonly (Change & { readonly atMs: number })[];
}

const pick = <T>(random: SeededRandom, choices: readonly T[]): T => choices[random.below(choices.length)]!;

export function generateSituation(seed: number): Situation {
  const random = createRandom(seed);
  const topology = pick(random, ["list", ...topologies] as const);
  const count = pick(random, [3, 3, 5]);
  const members = Array.from({ length: count }, () => ({
    roundTripMs: pick(random, [1, 1, 2, 20, 80]) * (1 + random.next() / 10),
    condition: random.below(4) === 0 ? pick(random, faults) : ("healthy" as const),
  }));
  const drawChange = (): Change => {
    const kind = random.below(12);
    const member = random.below(count);
    if (kind === 0) return { electionMs: 200 + random.below(4000) };
    if (kind === 1 && topology === "list") return { endpoints: [member, (member + 1) % count] };
    if (kind <= 4 && topology === "proxy") return { proxy: pick(random, ["healthy", "down", "silent"] as const) };
    const condition = random.below(4) === 0 ? "healthy" : pick(random, faults);
    // A single endpoint is member 0.
    return { member: topology === "single" && kind % 2 === 0 ? 0 : member, condition };
  };
  let atMs = 2000;
  const changes = Array.from({ length: 1 + random.below(6) }, () => {
    atMs += random.next() * pick(random, [10, 1000, 8000]);
    return { ...drawChange(), atMs };
  });
  const policy = pick(random, ["sticky", "pickFirst", "roundRobin"] as const);
  return { topology, policy, followMembership: random.below(4) > 0, jitter: random.next(), members, changes };
}
