// Raft messages as plain values; peers/message-codec.ts serializes them. Messages may be lost, duplicated, delayed or
// reordered.
import type { Entry, EntryId, EntryKind, MemberId, SnapshotMeta } from "./types.ts";

type Envelope = {
  readonly from: MemberId;
  readonly to: MemberId;
  /** The sender's term. In a `pre-vote-request` and a granting response, the term that the candidate would start. */
  readonly term: number;
};

/** Leader to follower: the entries after `previous` (Raft §5.3). Without entries, a probe or a commit index update. */
export type AppendMessage = Envelope & {
  readonly type: "append";
  readonly previous: EntryId;
  readonly entries: readonly Entry[];
  readonly commit: number;
};

/**
 * The sender's log is durable and matches the leader's up to `index`. `commit` is the sender's durable commit index.
 * Must be sent only after the save.
 */
export type AppendAcceptedMessage = Envelope & {
  readonly type: "append-accepted";
  readonly index: number;
  readonly commit: number;
};

/**
 * The sender's log does not contain the append's `previous` entry. `index` echoes `previous.index`, which identifies
 * stale rejections. `hint` is the sender's last entry that may match: its index is at most `index` and its term at most
 * that of `previous`. Finding the match point then takes one round trip per term instead of per entry (Raft §5.3).
 */
export type AppendRejectedMessage = Envelope & {
  readonly type: "append-rejected";
  readonly index: number;
  readonly hint: EntryId;
};

/**
 * Leader to follower, every `heartbeatTicks`. `commit` never exceeds the follower's match index. `round` identifies a
 * ReadIndex round: a response confirms that the sender was still leader when that round started.
 */
export type HeartbeatMessage = Envelope & {
  readonly type: "heartbeat";
  readonly commit: number;
  readonly round: number;
};

/** `commit` is the sender's durable commit index. */
export type HeartbeatResponseMessage = Envelope & {
  readonly type: "heartbeat-response";
  readonly round: number;
  readonly commit: number;
};

/**
 * Leader to follower: the entries that the follower needs were compacted. The application transfers the snapshot data
 * separately, and steps this message on the follower only after the data is complete and verified. It may substitute a
 * newer snapshot, but never an older one, and must report the result to the leader with `reportSnapshot`.
 */
export type SnapshotMessage = Envelope & { readonly type: "snapshot"; readonly snapshot: SnapshotMeta };

/**
 * `last` is the candidate's last entry (Raft §5.4.1). `transfer` makes voters respond even if they have a live leader.
 * Must be sent only after the term, the vote and the log are durable.
 */
export type VoteRequestMessage = Envelope & {
  readonly type: "vote-request";
  readonly last: EntryId;
  readonly transfer: boolean;
};

/**
 * A granted vote must be sent only after the save. `committed` is the last entry that the sender knows to be committed;
 * a candidate that has this entry advances its commit index. This prevents a deadlock between members that must apply a
 * configuration change before they can win, and removed members that know the change is committed.
 */
export type VoteResponseMessage = Envelope & {
  readonly type: "vote-response";
  readonly granted: boolean;
  readonly committed: EntryId;
};

/** Checks whether an election could be won, without changing any member's term (dissertation §9.6). */
export type PreVoteRequestMessage = Envelope & { readonly type: "pre-vote-request"; readonly last: EntryId };

/** `committed` has the same meaning as in `vote-response`. */
export type PreVoteResponseMessage = Envelope & {
  readonly type: "pre-vote-response";
  readonly granted: boolean;
  readonly committed: EntryId;
};

/** Leader to transferee: start an election immediately (dissertation §3.10). */
export type TimeoutNowMessage = Envelope & { readonly type: "timeout-now" };

/** The content of a proposed entry. */
export type Proposal = { readonly kind: Exclude<EntryKind, "no-op">; readonly data: Uint8Array };

/**
 * Follower to leader: forwarded proposals, numbered consecutively from `sequence` within `session`, which changes when
 * the sender restarts. The leader accepts only increasing numbers and only within its term, so a duplicated or delayed
 * message never appends a proposal twice.
 */
export type ProposeMessage = Envelope & {
  readonly type: "propose";
  readonly session: number;
  readonly sequence: number;
  readonly proposals: readonly Proposal[];
};

/** Leader to follower: the `count` forwarded proposals starting at `sequence` will never be appended. */
export type ProposeRejectedMessage = Envelope & {
  readonly type: "propose-rejected";
  readonly session: number;
  readonly sequence: number;
  readonly count: number;
  readonly reason: ProposalRejection;
};

/** Follower to leader: requests a read index for all reads issued so far (dissertation §6.4). */
export type ReadRequestMessage = Envelope & {
  readonly type: "read-request";
  readonly session: number;
  readonly id: number;
};

/** The read index for every read of `session` with an ID up to `id`. */
export type ReadResponseMessage = Envelope & {
  readonly type: "read-response";
  readonly session: number;
  readonly id: number;
  readonly index: number;
};

/** Follower to leader: asks for the commit index as soon as it reaches `index`. It is a hint, which may be dropped. */
export type CommitRequestMessage = Envelope & { readonly type: "commit-request"; readonly index: number };

/**
 * Leader to follower: the leader's log is durable up to `index`, and the two are a quorum for those entries. Must be sent
 * only after the save.
 */
export type CommitOfferMessage = Envelope & { readonly type: "commit-offer"; readonly index: number };

/** Informs a stale leader of the sender's term. Without it, a member with a higher term could never rejoin. */
export type NewerTermMessage = Envelope & { readonly type: "newer-term" };

export type Message =
  | AppendMessage
  | AppendAcceptedMessage
  | AppendRejectedMessage
  | HeartbeatMessage
  | HeartbeatResponseMessage
  | SnapshotMessage
  | VoteRequestMessage
  | VoteResponseMessage
  | PreVoteRequestMessage
  | PreVoteResponseMessage
  | TimeoutNowMessage
  | ProposeMessage
  | ProposeRejectedMessage
  | ReadRequestMessage
  | ReadResponseMessage
  | NewerTermMessage
  | CommitRequestMessage
  | CommitOfferMessage;

export type MessageType = Message["type"];

/**
 * Reason why a proposal was rejected. In every case the proposal is not in any log.
 * - `no-leader`: this member knows no leader, or is a leader that has been removed.
 * - `not-leader`: the recipient of the forwarded proposal is no longer leader.
 * - `leader-transfer`: a leadership transfer is in progress; retry shortly.
 * - `uncommitted-full`: the uncommitted entries have reached `maxUncommittedBytes`.
 * - `conf-change-in-flight`: an earlier configuration change is not applied yet.
 * - `leader-not-ready`: the leader has not yet applied an entry of its own term.
 * - `conf-change-invalid`: the change is invalid for the current configuration.
 */
export type ProposalRejection =
  | "no-leader"
  | "not-leader"
  | "leader-transfer"
  | "uncommitted-full"
  | "conf-change-in-flight"
  | "leader-not-ready"
  | "conf-change-invalid";
