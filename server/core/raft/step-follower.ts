// Message handling on a follower: appends, heartbeats, snapshots and `timeout-now`.

import { takeOffer } from "./commit-offers.ts";
import { membersOf } from "./conf-change.ts";
import { countEarlyPreVote } from "./early-election.ts";
import type { AppendMessage, HeartbeatMessage, Message, SnapshotMessage } from "./message.ts";
import type { RaftState } from "./raft-state.ts";
import { campaign } from "./step-candidate.ts";

/** Handles current-term messages other than those that `stepFromLeader` handles. */
export function stepFollower(raft: RaftState, message: Message): void {
  switch (message.type) {
    case "commit-offer":
      raft.offeredCommit = Math.max(raft.offeredCommit, message.index);
      takeOffer(raft);
      return;
    case "timeout-now":
      if (message.from === raft.leader) campaign(raft, true);
      return;
    case "pre-vote-response":
      countEarlyPreVote(raft, message);
      return;
    case "propose-rejected":
      raft.forwards.rejected(message);
      return;
    case "read-response":
      raft.localReads.confirmed(message.session, message.id, message);
      return;
    default:
      return;
  }
}

/** Handles an append, heartbeat or snapshot from the leader of the current term. */
export function stepFromLeader(raft: RaftState, message: AppendMessage | HeartbeatMessage | SnapshotMessage): void {
  raft.followLeader(message.from);
  switch (message.type) {
    case "append":
      handleAppend(raft, message);
      return;
    case "heartbeat":
      raft.log.commitTo(message.commit);
      raft.send({
        type: "heartbeat-response",
        from: raft.id,
        to: message.from,
        term: raft.term,
        round: message.round,
        commit: raft.log.durableCommit,
      });
      return;
    case "snapshot":
      handleSnapshot(raft, message);
      return;
    default:
      message satisfies never;
  }
}

function handleAppend(raft: RaftState, { from, previous, entries, commit }: AppendMessage): void {
  const { log } = raft;
  // Committed entries are identical in every leader's log, so acknowledge up to the commit index.
  if (previous.index < log.committed) {
    accept(raft, log.committed);
    return;
  }
  const matched = log.tryAppend(previous, entries);
  if (matched === undefined) {
    const hint = log.lastWithTermAtMost(Math.min(previous.index, log.lastIndex), previous.term);
    raft.send({ type: "append-rejected", from: raft.id, to: from, term: raft.term, index: previous.index, hint });
    return;
  }
  // Entries after `matched` may be from a former leader, so the commit index does not apply to them (Raft figure 2).
  log.commitTo(Math.min(commit, matched));
  accept(raft, matched);
}

function accept(raft: RaftState, index: number): void {
  const { id: from, leader: to, term, log } = raft;
  if (to !== undefined)
    raft.sendAfterAppend({ type: "append-accepted", from, to, term, index, commit: log.durableCommit });
}

function handleSnapshot(raft: RaftState, { snapshot }: SnapshotMessage): void {
  const { log } = raft;
  if (snapshot.index <= log.committed) {
    accept(raft, log.committed);
    return;
  }
  // Install one snapshot at a time. The leader probes again afterwards.
  if (log.installing !== undefined) return;
  // Ignore a snapshot from before this member was added: its configuration does not include this member.
  if (!membersOf(snapshot.confState).includes(raft.id)) {
    raft.ignoredMessages++;
    return;
  }
  // The log contains the snapshot's last entry and therefore all earlier ones, so there is nothing to install.
  if (log.matches(snapshot)) {
    log.commitTo(snapshot.index);
    accept(raft, log.committed);
    return;
  }
  log.restore(snapshot);
  accept(raft, snapshot.index);
}
