// A fault is injected into a running cluster and then reverted: afterwards all processes run, the network and disks are
// healthy, and the cluster has its original size.
import type { SeededRandom } from "../../../../lib/seeded-random.ts";
import type { Cluster, ClusterMember } from "../cluster/cluster.ts";
import type { Oracle } from "../workload/oracle.ts";
import type { Recorder } from "../workload/recorder.ts";

export interface FaultScene {
  readonly cluster: Cluster;
  readonly random: SeededRandom;
  readonly recorder: Recorder;
  readonly truth: Oracle;
  /** The highest revision that the checker has recorded, and that can therefore be compacted. */
  readonly knownTo: () => number;
}

/**
 * One fault per lane can be active at a time. `members` covers processes, disks and membership. The `liveness` lane runs
 * on its own, after the others.
 */
export type Lane = "members" | "network" | "liveness";

export interface Fault {
  readonly kind: string;
  readonly lane: Lane;
  /** The relative frequency within its lane. Default: 1. */
  readonly weight?: number;
  /** Injects and reverts the fault. Returns a description, or undefined if it is not currently possible. */
  run(scene: FaultScene): Promise<string | undefined>;
}

export const between = (random: SeededRandom, low: number, high: number): number => low + random.below(high - low);

/** Picks a running member. */
export function anyMember({ cluster, random }: FaultScene): ClusterMember | undefined {
  const running = cluster.members.filter(({ process }) => process.state === "running");
  return running[random.below(Math.max(1, running.length))];
}

/** Picks the leader or a follower. */
export async function chooseRole(scene: FaultScene, role: "leader" | "follower"): Promise<ClusterMember | undefined> {
  const leader = await scene.cluster.leader();
  if (role === "leader") return leader;
  const { cluster, random } = scene;
  const followers = cluster.members.filter((member) => member !== leader && member.process.state === "running");
  return followers[random.below(Math.max(1, followers.length))];
}
