// A point-in-time view of a node's state, for metrics, status responses, health checks and tests.
import type { ProgressState } from "./progress.ts";
import type { RaftState } from "./raft-state.ts";
import type { ConfState, MemberId, Role } from "./types.ts";

export type ProgressStatus = {
  readonly id: MemberId;
  readonly state: ProgressState;
  readonly match: number;
  readonly next: number;
  readonly pendingSnapshot: number;
  readonly inflightMessages: number;
};

export type Status = {
  readonly id: MemberId;
  readonly role: Role;
  readonly term: number;
  readonly vote: MemberId | undefined;
  readonly leader: MemberId | undefined;
  readonly firstIndex: number;
  readonly lastIndex: number;
  readonly lastTerm: number;
  readonly durable: number;
  readonly commit: number;
  readonly applied: number;
  readonly confState: ConfState;
  /** Index of the snapshot that this member is installing. */
  readonly installing: number | undefined;
  /** The target of the leadership transfer in progress. Set only on the leader. */
  readonly transferee: MemberId | undefined;
  /** Bytes that count against `maxUncommittedBytes`. 0 except on the leader. */
  readonly uncommittedBytes: number;
  readonly ignoredMessages: number;
  /** One element per member, sorted by ID. Empty except on the leader. */
  readonly progress: readonly ProgressStatus[];
};

export function statusOf(raft: RaftState): Status {
  const { log, leadership, tracker } = raft;
  const leads = leadership !== undefined;
  return {
    id: raft.id,
    role: raft.role,
    term: raft.term,
    vote: raft.vote,
    leader: raft.leader,
    firstIndex: log.firstIndex,
    lastIndex: log.lastIndex,
    lastTerm: log.lastTerm,
    durable: log.durable,
    commit: log.committed,
    applied: log.applied,
    confState: tracker.confState,
    installing: log.installing,
    transferee: leadership?.transferee,
    uncommittedBytes: leadership?.uncommittedBytes ?? 0,
    ignoredMessages: raft.ignoredMessages,
    progress: !leads
      ? []
      : tracker.members.map((progress) => ({
          id: progress.id,
          state: progress.state,
          match: progress.match,
          next: progress.next,
          pendingSnapshot: progress.pendingSnapshot,
          inflightMessages: progress.inflights.count,
        })),
  };
}
