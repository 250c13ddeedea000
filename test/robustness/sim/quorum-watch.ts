// Checks that a leader without a quorum steps down. Otherwise its clients would hang, and its reads and lease renewals
// would be unsafe.
import type { SimMember } from "./sim-member.ts";
import type { World } from "./world.ts";

const pollMs = 100;

/** Polls until `isOver`. Rejects if a leader without a quorum does not step down. */
export async function watchQuorums(world: World, isOver: () => boolean): Promise<void> {
  const { scheduler, profile } = world;
  // Allow one election timeout for the followers to stop responding, one for the leader to notice, and time for delayed
  // messages.
  const { lateChance, lateMaxMs } = profile.network;
  const aloneMsMax = profile.electionTimeoutMs * 3 + 500 + (lateChance > 0 ? lateMaxMs : 0);
  /** When each leader lost its quorum, by incarnation. */
  const aloneSince = new Map<string, number>();
  while (!isOver()) {
    await scheduler.sleep(pollMs);
    const seen = new Set<string>();
    for (const member of world.members.values()) {
      if (!leadsAlone(world, member)) continue;
      const name = `${member.name} term ${member.core?.replica.roleState.term}`;
      seen.add(name);
      const since = aloneSince.get(name) ?? scheduler.nowMs;
      aloneSince.set(name, since);
      if (scheduler.nowMs - since > aloneMsMax)
        throw new Error(`member ${name} has led without a quorum for ${Math.round(scheduler.nowMs - since)} ms`);
    }
    for (const name of [...aloneSince.keys()]) if (!seen.has(name)) aloneSince.delete(name);
  }
}

function leadsAlone(world: World, member: SimMember): boolean {
  return isActiveLeader(member) && !reachesQuorum(world, member);
}

/** Whether the member is a running leader with working links to a quorum. An election against it is needless. */
export function isHealthyLeader(world: World, member: SimMember): boolean {
  return isActiveLeader(member) && reachesQuorum(world, member);
}

function isActiveLeader({ core, life }: SimMember): boolean {
  return core?.replica.roleState.role === "leader" && life?.process.isPaused === false && life.isClosing !== true;
}

function reachesQuorum(world: World, member: SimMember): boolean {
  const voters = member.core?.replica.raftStatus().confState.voters ?? [];
  const heard = voters.filter((id) => id === member.id || isHeard(world, member.id, id));
  return heard.length * 2 > voters.length;
}

function isHeard({ network, members }: World, by: bigint, id: bigint): boolean {
  const process = members.get(id)?.life?.process;
  return process !== undefined && !process.isPaused && !network.isCut(id, by) && !network.isCut(by, id);
}
