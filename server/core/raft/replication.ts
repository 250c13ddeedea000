// The leader's sending side: appends, snapshots, heartbeats and advancing the commit index. Appends are not sent while
// a message is being handled but when the next `Ready` is built, which batches many proposals into one append.
import { dueOffer, readIndexOf, sendOffer } from "./commit-offers.ts";
import { membersOf } from "./conf-change.ts";
import type { Progress } from "./progress.ts";
import type { RaftState } from "./raft-state.ts";
import type { ReadRequest } from "./read-only.ts";
import { type Entry, entrySizeBytes, type MemberId } from "./types.ts";

/**
 * A probe omits a larger entry. Every heartbeat response allows another probe, and heartbeats overtake appends, so on a
 * slow link the copies would be queued faster than they are delivered.
 */
const maxProbeBytes = 1024;
/**
 * Entries that were written one at a time take a disk read each, and a returning follower's window is filled at once.
 * With the limit on appends in flight, this bounds how long that blocks the leader.
 */
const maxAppendReads = 8;

/** Queues all appends and commit offers that are due. */
export function sendAppends(raft: RaftState): void {
  raft.appendsDue = false;
  for (const progress of raft.tracker.members) {
    if (progress.id === raft.id) continue;
    sendOffer(raft, progress);
    while (isAppendDue(raft, progress) && sendAppend(raft, progress));
  }
}

/** Whether `sendAppends` would send anything. */
export function hasAppendsDue(raft: RaftState): boolean {
  const isDue = (progress: Progress): boolean => isAppendDue(raft, progress) || dueOffer(raft, progress) !== undefined;
  return raft.tracker.members.some((progress) => progress.id !== raft.id && isDue(progress));
}

function isAppendDue(raft: RaftState, progress: Progress): boolean {
  if (progress.state === "snapshot" || (progress.state === "probe" && progress.probeSent)) return false;
  if (progress.needsAppend) return true;
  if (progress.inflights.full) return false;
  return progress.next <= raft.log.lastIndex || isCommitDue(raft, progress);
}

/** Whether the commit index must be sent to the follower even without new entries. */
function isCommitDue(raft: RaftState, progress: Progress): boolean {
  if (progress.commitSent >= raft.log.announcedCommit) return false;
  if (!raft.options.holdCommits) return true;
  return progress.commitSent < Math.max(progress.commitAwaited, raft.leadership?.commitToAnnounce ?? 0);
}

/** Returns the commit index if it is being held back from a follower until there is another message to send. */
export function heldCommit(raft: RaftState): number | undefined {
  const commit = raft.log.announcedCommit;
  if (!raft.options.holdCommits || raft.leadership === undefined || raft.leadership.commitToAnnounce >= commit)
    return undefined;
  const isHeld = ({ id, state, commitSent }: Progress): boolean =>
    id !== raft.id && state === "replicate" && commitSent < commit;
  return raft.tracker.members.some(isHeld) ? commit : undefined;
}

/** Records that a follower is waiting for the commit index to reach `index`. */
export function awaitCommit(raft: RaftState, progress: Progress, index: number): void {
  progress.commitAwaited = Math.max(progress.commitAwaited, index);
  raft.appendsDue = true;
}

/** The slowest follower that can still catch up from the log, and the index after which it needs entries. */
export type Straggler = { readonly id: MemberId; readonly after: number };

/**
 * Returns undefined if there is no such follower. Inactive followers are ignored, so that a dead one does not retain
 * the log forever. The exception is a follower that is recovering from a snapshot: the transfer may saturate its link
 * for longer than an election timeout, and without the log it would need another snapshot.
 */
export function stragglerOf(raft: RaftState): Straggler | undefined {
  if (raft.leadership === undefined) return undefined;
  let straggler: Straggler | undefined;
  for (const { id, neededAfter: after, isRecovering, contactTicks } of raft.tracker.members) {
    const isSilent = raft.nowTicks - contactTicks >= raft.options.electionTicks;
    if (id === raft.id || (isSilent && !isRecovering)) continue;
    // Skip followers whose entries are already compacted; retaining the log does not help them.
    if (after < raft.log.firstIndex - 1 || after >= (straggler?.after ?? Number.POSITIVE_INFINITY)) continue;
    straggler = { id, after };
  }
  return straggler;
}

/** Queues one append, or a snapshot if the entries were compacted. Returns false if nothing can be sent now. */
function sendAppend(raft: RaftState, progress: Progress): boolean {
  const { log, options } = raft;
  const previousIndex = progress.next - 1;
  const previousTerm = log.term(previousIndex);
  let entries: readonly Entry[] = [];
  let gap = typeof previousTerm === "string" ? previousTerm : undefined;
  // An empty append is sent even if the window is full, because only its response reveals that appends were lost.
  if (gap === undefined && progress.next <= log.lastIndex && !progress.inflights.full) {
    // Probes are usually rejected, so they carry only one entry.
    const found = log.entries(
      progress.next,
      log.lastIndex + 1,
      progress.state === "probe" ? 1 : options.maxAppendBytes,
      maxAppendReads,
    );
    if (typeof found === "string") gap = found;
    else if (progress.state !== "probe" || found.every(({ data }) => data.length <= maxProbeBytes)) entries = found;
  }
  if (gap === "compacted") return sendSnapshot(raft, progress);
  if (gap === "unavailable") {
    wait(progress);
    return false;
  }
  const commit = log.announcedCommit;
  raft.send({
    type: "append",
    from: raft.id,
    to: progress.id,
    term: raft.term,
    previous: { index: previousIndex, term: typeof previousTerm === "number" ? previousTerm : 0 },
    entries,
    commit,
  });
  let sizeBytes = 0;
  for (const entry of entries) sizeBytes += entrySizeBytes(entry);
  progress.appendSent(previousIndex + entries.length, sizeBytes, commit);
  return true;
}

function sendSnapshot(raft: RaftState, progress: Progress): boolean {
  // Do not start a transfer to an inactive follower. Heartbeats detect when it is back.
  const silent = raft.nowTicks - progress.contactTicks >= raft.options.electionTicks;
  const snapshot = silent ? undefined : raft.log.snapshotToSend;
  // The follower would ignore a snapshot whose configuration does not include it. Wait for a newer one.
  if (snapshot === undefined || !membersOf(snapshot.confState).includes(progress.id)) {
    wait(progress);
    return false;
  }
  progress.becomeSnapshot(snapshot.index);
  raft.send({ type: "snapshot", from: raft.id, to: progress.id, term: raft.term, snapshot });
  return true;
}

/** Pauses appends to the follower until its next heartbeat response. */
function wait(progress: Progress): void {
  if (progress.state === "replicate") progress.becomeProbe();
  progress.probeSent = true;
}

/** Queues a heartbeat to every member, including learners, which also need the commit index and liveness tracking. */
export function sendHeartbeats(raft: RaftState): void {
  for (const progress of raft.tracker.members) if (progress.id !== raft.id) sendHeartbeat(raft, progress);
}

/** Starts a heartbeat round for the pending reads. With a single voter, they are confirmed immediately. */
export function startReadRound(raft: RaftState): void {
  raft.reads.startRound();
  for (const progress of raft.tracker.members)
    if (progress.id !== raft.id && raft.tracker.isVoter(progress.id)) sendHeartbeat(raft, progress);
  confirmReads(raft);
}

function sendHeartbeat(raft: RaftState, progress: Progress): void {
  // The follower adopts this commit index without checking its log, so it must not exceed the match index.
  const commit = Math.min(progress.match, raft.log.announcedCommit);
  progress.commitSent = Math.max(progress.commitSent, commit);
  raft.send({
    type: "heartbeat",
    from: raft.id,
    to: progress.id,
    term: raft.term,
    commit,
    round: raft.reads.round,
  });
}

/** Responds to the reads that a quorum has confirmed. */
export function confirmReads(raft: RaftState): void {
  if (raft.reads.length === 0) return;
  const round = raft.tracker.reachedByQuorum((progress) =>
    progress.id === raft.id ? raft.reads.round : progress.roundAcked,
  );
  for (const { request, index } of raft.reads.confirmedTo(round)) respondToRead(raft, request, index);
}

export function respondToRead(raft: RaftState, { from, session, id }: ReadRequest, index: number): void {
  if (from === raft.id) {
    raft.localReads.confirmed(session, id, { index, term: raft.term });
    return;
  }
  raft.send({ type: "read-response", from: raft.id, to: from, term: raft.term, session, id, index });
  const reader = raft.tracker.progress(from);
  if (reader !== undefined) awaitCommit(raft, reader, index);
}

/** Whether the leader has committed an entry in its own term. Until then, its commit index may be stale. */
export function hasCommittedInTerm(raft: RaftState): boolean {
  return raft.leadership !== undefined && raft.log.committed >= raft.leadership.openedAt;
}

/**
 * Advances the commit index to the highest index that is durable on a quorum. Only entries of the current term are
 * committed by counting replicas; earlier ones are committed with them (Raft §5.4.2, figure 8). Returns whether the
 * index advanced.
 */
export function advanceCommit(raft: RaftState): boolean {
  const index = raft.tracker.reachedByQuorum((progress) => progress.match);
  if (index <= raft.log.committed) return false;
  if (raft.log.term(index) !== raft.term) return false;
  raft.log.commitTo(index);
  raft.appendsDue = true;
  raft.reads.termCommitted(readIndexOf(raft));
  return true;
}
