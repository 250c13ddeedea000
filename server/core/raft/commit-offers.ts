// Commit offers: where the leader and one follower are a quorum, the leader tells that follower what is durable on its own
// disk. The follower then commits what both have, a round trip before the leader could tell it. See DESIGN.md.
import type { Progress } from "./progress.ts";
import type { Leadership, RaftState } from "./raft-state.ts";
import type { MemberId } from "./types.ts";

/** Reads wait for the offered entries, so they must not be offered behind a bulk transfer. */
const maxUnacknowledgedBytes = 64 * 1024;

/** Whether this leader and member `id` are a quorum. */
export function isQuorumWith(raft: RaftState, id: MemberId): boolean {
  return raft.tracker.reachedByQuorum((progress) => Number(progress.id === raft.id || progress.id === id)) === 1;
}

/** The highest index that any member may have committed in this leader's term. A read must cover it. */
export function readIndexOf(raft: RaftState): number {
  return Math.max(raft.log.committed, raft.leadership?.offered ?? 0);
}

/** Returns the index to offer to a follower now, if any. */
export function dueOffer(raft: RaftState, progress: Progress): number | undefined {
  // The quorum is that of the applied configuration, so an offer ends before the next change.
  const index = Math.min(raft.log.durable, progress.next - 1, raft.log.lastBeforeConfChange);
  if (index <= progress.commitSent || !wantsOffer(raft, progress)) return undefined;
  // A follower commits only an entry of this term. An offer of less would merely keep the commit index from it.
  if (index < (raft.leadership as Leadership).openedAt || !canReadsWait(raft)) return undefined;
  const { id } = progress;
  return raft.tracker.isVoter(id) && isQuorumWith(raft, id) ? index : undefined;
}

/**
 * Every member's reads wait for the offered entries, so all must know of offers. And each follower must be able to
 * commit those entries soon with the leader, so that the failure of the other stops no read.
 */
function canReadsWait(raft: RaftState): boolean {
  return raft.tracker.members.every((progress) => {
    const { id } = progress;
    if (id === raft.id) return true;
    return (!raft.tracker.isVoter(id) || acknowledgesSoon(raft, progress)) && raft.options.acceptsOffers(id);
  });
}

/**
 * An offer wakes the follower, which slows a writer on the leader. A follower whose watchers have had an event in this term
 * may get another at any time, so it gets at least one offer per tick. That covers every write of a quiet cluster.
 */
function wantsOffer({ nowTicks, options }: RaftState, progress: Progress): boolean {
  if (progress.commitAwaited > progress.commitSent) return true;
  if (progress.commitRequestTicks === Number.NEGATIVE_INFINITY) return false;
  return progress.offerTicks < nowTicks || nowTicks - progress.commitRequestTicks <= options.heartbeatTicks;
}

function acknowledgesSoon({ nowTicks, options }: RaftState, progress: Progress): boolean {
  if (progress.state !== "replicate" || progress.inflights.bytes > maxUnacknowledgedBytes) return false;
  return nowTicks - progress.lagTicks >= options.electionTicks;
}

/** Queues the offer that is due to a follower. It takes the place of the commit index, and has no response. */
export function sendOffer(raft: RaftState, progress: Progress): void {
  const index = dueOffer(raft, progress);
  if (index === undefined) return;
  const leadership = raft.leadership as Leadership;
  leadership.offered = Math.max(leadership.offered, index);
  progress.commitSent = index;
  progress.offerTicks = raft.nowTicks;
  raft.send({ type: "commit-offer", from: raft.id, to: progress.id, term: raft.term, index });
}

/** Call once per heartbeat interval. Records which followers have not acknowledged what they were sent before the last call. */
export function recordLag(raft: RaftState): void {
  for (const progress of raft.tracker.members) {
    if (progress.match < progress.sentAtHeartbeat) progress.lagTicks = raft.nowTicks;
    progress.sentAtHeartbeat = progress.next - 1;
  }
}

/** On a follower, commits the offered entries that are durable here. */
export function takeOffer({ log, offeredCommit, term }: RaftState): void {
  const index = Math.min(offeredCommit, log.durable);
  // Only an entry of this term is known to be the leader's, and may be committed by counting replicas (Raft §5.4.2).
  if (index > log.committed && log.term(index) === term) log.commitTo(index);
}
