// Scripted faults with a known outcome, run without other faults. A follower with a full or one-way partition must not
// depose the leader (pre-vote). A partitioned leader must step down and be replaced. A leadership transfer to an
// unreachable member must be aborted. Hints must replace a killed leader early, and must not depose a healthy one.
import type { SeededRandom } from "../../../lib/seeded-random.ts";
import { announceExit, refuseRedials, resetConnections } from "./connection-faults.ts";
import type { SimMember } from "./sim-member.ts";
import { leaderOf, pick, running, type World } from "./world.ts";

const drills = [
  "follower-cut-off",
  "follower-deaf",
  "follower-without-leader",
  "follower-rejected",
  "hints-in-turn",
  "leader-cut-off",
  "leader-killed",
  "transfer",
] as const;

/** Rejects if the cluster does not behave as expected. */
export async function runScenario(world: World, random: SeededRandom): Promise<void> {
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
  else if (!world.profile.preVote) return;
  else if (kind === "leader-killed") await killLeader(world, random, leader);
  else if (kind === "hints-in-turn") await hintInTurn(world, random, leader);
  else await disturb(world, random, leader, follower, kind);
}

/** Checks that a killed leader is replaced before any follower's election timeout can have expired. */
async function killLeader(world: World, random: SeededRandom, leader: SimMember): Promise<void> {
  const { profile, scheduler } = world;
  leader.crash("kill");
  // A restart that an earlier fault has scheduled could come before the followers' redials, which then give no hint.
  leader.isHeldDown = true;
  const restart = (): void => {
    leader.isHeldDown = false;
    leader.start();
  };
  announceExit(world, random, leader);
  // Sometimes the process is back during the election, which must continue.
  if (random.below(2) === 0) scheduler.after(profile.heartbeatIntervalMs, restart);
  await scheduler.sleep(profile.electionTimeoutMs * 0.7);
  if (leaderOf(world) === undefined) throw new Error(`killed leader ${leader.name} was not replaced early`);
  restart();
  await scheduler.sleep(profile.electionTimeoutMs * 3);
}

/** Checks that neither resets nor false hints on one follower after another depose the leader. */
async function hintInTurn(world: World, random: SeededRandom, leader: SimMember): Promise<void> {
  const { profile, scheduler } = world;
  const term = leader.core?.replica.roleState.term;
  for (const member of running(world)) {
    member.core?.peerHandler.onRefused(leader.id);
    await scheduler.sleep(profile.heartbeatIntervalMs * 1.5);
    resetConnections(world, random);
  }
  await scheduler.sleep(profile.electionTimeoutMs);
  if (leaderOf(world)?.core?.replica.roleState.term !== term) throw new Error(`false hints deposed ${leader.name}`);
}

async function disturb(
  world: World,
  random: SeededRandom,
  leader: SimMember,
  follower: bigint,
  kind: (typeof drills)[number],
): Promise<void> {
  const { profile, scheduler, network } = world;
  const term = leader.core?.replica.roleState.term;
  const isOneLink = kind === "follower-without-leader" || kind === "follower-rejected";
  for (const { id } of isOneLink ? [leader] : world.members.values()) {
    if (id === follower) continue;
    if (kind !== "follower-rejected") network.cut(id, follower);
    if (kind !== "follower-deaf") network.cut(follower, id);
  }
  if (kind === "follower-rejected" || random.below(2) === 0)
    refuseRedials(world, random, world.members.get(follower) as SimMember, leader.id, () => true);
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
  const { profile, scheduler, network, connection } = world;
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
    const result = await connection.execute("drill", leader, put, 5000);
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
