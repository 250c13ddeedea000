// Scripted faults with a known outcome, run without other faults. A follower with a full or one-way partition must not
// depose the leader (pre-vote). A partitioned leader must step down and be replaced. A leadership transfer to an
// unreachable member must be aborted.
import type { Random } from "../../../server/lib/random.ts";
import type { SimMember } from "./sim-member.ts";
import { leaderOf, pick, type World } from "./world.ts";

const drills = ["follower-cut-off", "follower-deaf", "follower-without-leader", "leader-cut-off", "transfer"] as const;

/** Rejects if the cluster does not behave as expected. */
export async function runScenario(world: World, random: Random): Promise<void> {
  const leader = leaderOf(world);
  const { voters } = leader?.core?.replica.raftStatus().confState ?? { voters: [] };
  if (leader?.core === undefined || voters.length < 3) return;
  const kind = pick(random, drills);
  const follower = pick(
    random,
    voters.filter((id) => id !== leader.id),
  );
  if (kind === "leader-cut-off") await cutLeader(world, leader);
  else if (kind === "transfer") await transferToNobody(world, leader, follower);
  else if (world.profile.preVote) await disturb(world, leader, follower, kind);
}

async function disturb(
  world: World,
  leader: SimMember,
  follower: bigint,
  kind: (typeof drills)[number],
): Promise<void> {
  const { profile, scheduler, network } = world;
  const term = leader.core?.replica.roleState.term;
  for (const { id } of kind === "follower-without-leader" ? [leader] : world.members.values()) {
    if (id === follower) continue;
    network.cut(id, follower);
    if (kind !== "follower-deaf") network.cut(follower, id);
  }
  const check = (when: string): void => {
    const now = leaderOf(world);
    const state = now?.core?.replica.roleState;
    if (now?.id === leader.id && state?.term === term) return;
    throw new Error(
      `${kind}: ${when} member ${follower} was disturbed, leader ${leader.id} of term ${term} was replaced by ` +
        `${now?.id ?? "no leader"} of term ${state?.term ?? "none"}`,
    );
  };
  await scheduler.sleep(profile.electionTimeoutMs * 4);
  check("while");
  network.healAll();
  await scheduler.sleep(profile.electionTimeoutMs * 3);
  check("after");
}

/** Checks that a transfer to an unreachable member is aborted and the leader keeps serving. */
async function transferToNobody(world: World, leader: SimMember, target: bigint): Promise<void> {
  const { profile, scheduler, network, door } = world;
  for (const [from, to] of [
    [leader.id, target],
    [target, leader.id],
  ] as const)
    network.cut(from, to);
  // The transfer is expected to fail.
  leader.core?.replica.leaderTransfer.moveTo(target).catch(() => undefined);
  await scheduler.sleep(profile.electionTimeoutMs * 2.5);
  // Without pre-vote, a partitioned member may disrupt the members that it can still reach.
  const leads = leader.core?.replica.roleState.role === "leader";
  if (leads || profile.preVote) {
    const put = { kind: "put", key: "drill", value: "works", lease: 0n } as const;
    const result = await door.execute("drill", leader, put, 5000);
    if (result?.kind !== "put") throw new Error(`member ${leader.name} takes no writes after a transfer that failed`);
  }
  network.healAll();
  await scheduler.sleep(profile.electionTimeoutMs);
}

async function cutLeader(world: World, leader: SimMember): Promise<void> {
  const { profile, scheduler, network, members } = world;
  for (const { id } of members.values()) {
    if (id === leader.id) continue;
    network.cut(id, leader.id);
    network.cut(leader.id, id);
  }
  await scheduler.sleep(profile.electionTimeoutMs * 2.5);
  if (leader.core?.replica.roleState.role === "leader")
    throw new Error(`partitioned member ${leader.name} did not step down`);
  network.healAll();
  // Split votes may require several elections.
  for (let left = 20; left > 0 && leaderOf(world) === undefined; left--)
    await scheduler.sleep(profile.electionTimeoutMs);
  if (leaderOf(world) === undefined) throw new Error("no leader was elected after the partition");
  await scheduler.sleep(profile.electionTimeoutMs * 2);
}
