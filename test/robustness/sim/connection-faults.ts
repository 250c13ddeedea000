// Connection-level events: resets, and the refused redials that hint at a member's exit. A hint is true after a process
// has exited, and false if a firewall rejects connections to a live one.
import type { SeededRandom } from "../../../lib/seeded-random.ts";
import type { SimMember } from "./sim-member.ts";
import { leaderOf, pick, running, type World } from "./world.ts";

/** Times of the redials after a lost connection, as in PeerLink. */
const redialsMs = [0, 30, 90, 210, 450, 900];

/** Reports refused redials of `target` to `member`, for as long as `isRefused` holds. */
export function refuseRedials(
  { network }: World,
  random: SeededRandom,
  member: SimMember,
  target: bigint,
  isRefused: () => boolean,
): void {
  const { life } = member;
  const noticedMs = network.delayMs() * 2 + random.next() ** 4 * 50;
  for (const delayMs of redialsMs)
    life?.process.input(noticedMs + delayMs, () => {
      if (isRefused()) life.core?.peerHandler.onRefused(target);
    });
}

/** Gives true hints to the members that can reach the machine of a process that has exited. */
export function announceExit(world: World, random: SeededRandom, exited: SimMember): void {
  const { network } = world;
  for (const member of running(world)) {
    const isReached = (): boolean => !network.isCut(member.id, exited.id) && !network.isCut(exited.id, member.id);
    refuseRedials(world, random, member, exited.id, () => exited.core === undefined && isReached());
  }
}

/** Resets the connection from one member to another: messages in flight are lost, and the redial succeeds. */
export function resetConnection({ network }: World, from: SimMember, to: bigint): void {
  network.reset(from.id, to);
  const { life } = from;
  life?.process.input(0, () => life.core?.peerHandler.onUnreachable(to));
  life?.process.input(network.delayMs() * 2, () => life.core?.peerHandler.onConnected(to));
}

/** Resets all connections, or a random half of them. */
export function resetConnections(world: World, random: SeededRandom): boolean {
  const members = running(world);
  const isTotal = random.below(2) === 0;
  for (const from of members)
    for (const { id } of members)
      if (id !== from.id && (isTotal || random.below(2) === 0)) resetConnection(world, from, id);
  return members.length > 1;
}

/**
 * Makes a firewall reject the connections of one follower, or of all, to the live leader. The leader's own connections
 * may keep working. If they do not, it keeps serving clients while it is replaced, without a timeout in between.
 */
export function rejectConnections(world: World, random: SeededRandom): boolean {
  const { network } = world;
  const leader = leaderOf(world);
  const followers = running(world).filter((member) => member !== leader);
  if (leader === undefined || followers.length === 0) return false;
  const isOneWay = random.below(3) === 0;
  for (const member of random.below(3) === 0 ? [pick(random, followers)] : followers) {
    network.cut(member.id, leader.id);
    if (!isOneWay) network.cut(leader.id, member.id);
    refuseRedials(world, random, member, leader.id, () => network.isCut(member.id, leader.id));
  }
  return true;
}

/** Gives one member false hints about any other, while all connections work. */
export function giveFalseHints(world: World, random: SeededRandom): boolean {
  const members = running(world);
  if (members.length < 2) return false;
  const member = pick(random, members);
  for (const { id } of members) if (id !== member.id) refuseRedials(world, random, member, id, () => true);
  return true;
}
