// The state of one Raft node and its role transitions. The fields are shared by raft.ts and the step files, which
// handle messages, and are private to this directory.
import { assert } from "../../../lib/assert.ts";
import type { SeededRandom } from "../../../lib/seeded-random.ts";
import { type RaftConfig, type RaftOptions, resolveOptions } from "./config.ts";
import { ForwardDeduplicator, ForwardQueue } from "./forwarding.ts";
import type { Message } from "./message.ts";
import { queueAfterAppend } from "./messages-after-append.ts";
import { RaftLog } from "./raft-log.ts";
import { LocalReads, ReadQueue } from "./read-only.ts";
import { Tracker } from "./tracker.ts";
import { type EntryKind, entrySizeBytes, type MemberId, noBytes, type Role } from "./types.ts";

/** Leader-only state, recreated for each term. */
export type Leadership = {
  /** Index of the no-op entry that started the term. */
  readonly openedAt: number;
  /** Index of the last configuration change, or of the term's no-op. No change may be proposed until it is applied. */
  confChangeIndex: number;
  /** Total size of this term's entries that have not been returned for applying. */
  uncommittedBytes: number;
  /** The target of the leadership transfer in progress. */
  transferee: MemberId | undefined;
  transferTicks: number;
  heartbeatElapsed: number;
  /** The commit index that the application has asked to be sent to all followers. */
  commitToAnnounce: number;
  /** The highest index of a `commit-offer`. A follower may have committed it without this leader's knowledge. */
  offered: number;
  /**
   * Index of the change that removed this leader from the voters. It stays leader until the others no longer need it.
   */
  removedAt: number | undefined;
};

/** A follower's state while it suspects that its leader has exited. See early-election.ts. */
export type Suspicion = {
  /** The tick from which this member requests pre-votes. */
  readonly preVoteAtTicks: number;
  /** Whether it has requested them. The tracker then holds the granted ones. */
  hasRequestedPreVotes: boolean;
};

export class RaftState {
  readonly id: MemberId;
  readonly options: RaftOptions;
  readonly log: RaftLog;
  readonly tracker: Tracker;
  readonly #random: SeededRandom;

  term: number;
  vote: MemberId | undefined;
  role: Role = "follower";
  leader: MemberId | undefined;
  leadership: Leadership | undefined;
  suspicion: Suspicion | undefined;
  /** The highest index that the leader of this term has offered to this follower. */
  offeredCommit = 0;

  /** Messages to send with the next `Ready`. */
  outbox: Message[] = [];
  /** Messages to send once the save of the next `Ready` is durable. */
  messagesAfterAppend: Message[] = [];
  /** Set when appends may need to be sent. Checked when the next `Ready` is built. */
  appendsDue = false;

  nowTicks = 0;
  electionElapsed = 0;
  /** Randomized on every reset, so that members rarely campaign at the same time (Raft §5.2). */
  electionTimeoutTicks = 0;

  readonly reads = new ReadQueue();
  readonly localReads: LocalReads;
  readonly forwards: ForwardQueue;
  readonly forwardDeduplicator = new ForwardDeduplicator();
  /** Permanently removed members. Their requests are ignored (dissertation §4.2.3). */
  readonly removed: Set<MemberId>;
  /** Number of messages dropped as misaddressed, from an unknown sender, or malformed. */
  ignoredMessages = 0;

  constructor(config: RaftConfig) {
    this.id = config.id;
    this.options = resolveOptions(config);
    this.#random = config.random;
    const { term, vote, commit } = config.hardState;
    this.term = term;
    this.vote = vote;
    this.log = new RaftLog(config.log, commit, config.appliedIndex);
    assert(
      this.log.lastTerm <= term,
      () => `last log term ${this.log.lastTerm} exceeds the saved term ${term}: a hard state was lost`,
    );
    this.tracker = new Tracker(this.options);
    this.tracker.reconfigure(config.confState, this.log.lastIndex + 1, 0);
    this.removed = new Set(config.removed ?? []);
    const session = config.random.below(0x1_0000_0000);
    this.localReads = new LocalReads(session);
    this.forwards = new ForwardQueue(session, this.options.maxUncommittedBytes, this.options.maxAppendBytes);
    this.restartElectionTimer();
  }

  /** Whether this member may campaign: it is a voter and is not installing a snapshot. */
  get promotable(): boolean {
    return this.tracker.isVoter(this.id) && this.log.installing === undefined;
  }

  /** Whether this is the only member, with no learners either. */
  get alone(): boolean {
    return this.tracker.members.length === 1 && this.tracker.isVoter(this.id);
  }

  /**
   * Whether this member is leader, or has heard from one within the election timeout and does not suspect it
   * (dissertation §6.2, §4.2.3).
   */
  get leaderIsAlive(): boolean {
    if (this.role === "leader") return true;
    if (this.suspicion !== undefined) return false;
    return this.leader !== undefined && this.electionElapsed < this.options.electionTicks;
  }

  /** Queues a message that may be sent immediately. */
  send(message: Message): void {
    this.outbox.push(message);
  }

  /** Queues a message that may be sent only after the current state is durable. */
  sendAfterAppend(message: Message): void {
    queueAfterAppend(this.messagesAfterAppend, message);
  }

  /**
   * Becomes a follower, with or without a known leader. A higher term alone does not reset the election timer:
   * otherwise a candidate with an outdated log could, by campaigning repeatedly, keep an eligible member from ever
   * campaigning (Raft §5.2).
   */
  becomeFollower(term: number, leader: MemberId | undefined): void {
    const wasLeader = this.role === "leader";
    this.#changeRole("follower", term, leader);
    if (wasLeader || leader !== undefined) this.restartElectionTimer();
  }

  /**
   * Starts a pre-vote. The term and the vote stay unchanged, so other members are not disrupted (dissertation §9.6).
   */
  becomePreCandidate(): void {
    assert(
      this.role !== "leader",
      () => `invalid transition from leader to pre-candidate (member ${this.id}, term ${this.term})`,
    );
    this.#changeRole("pre-candidate", this.term, undefined);
    this.restartElectionTimer();
    this.tracker.clearVotes();
  }

  becomeCandidate(): void {
    assert(
      this.role !== "leader",
      () => `invalid transition from leader to candidate (member ${this.id}, term ${this.term})`,
    );
    this.#changeRole("candidate", this.term + 1, undefined);
    this.restartElectionTimer();
    this.vote = this.id;
    this.tracker.clearVotes();
  }

  /**
   * Becomes leader and appends a no-op entry. Entries of earlier terms are committed together with the first entry of
   * this term (Raft §5.4.2, §8).
   */
  becomeLeader(): void {
    assert(
      this.role === "candidate",
      () => `invalid transition from ${this.role} to leader (member ${this.id}, term ${this.term})`,
    );
    this.#changeRole("leader", this.term, this.id);
    const openedAt = this.log.lastIndex + 1;
    this.leadership = {
      openedAt,
      confChangeIndex: openedAt,
      uncommittedBytes: 0,
      transferee: undefined,
      transferTicks: 0,
      heartbeatElapsed: 0,
      commitToAnnounce: 0,
      offered: 0,
      removedAt: undefined,
    };
    this.forwardDeduplicator.open(this.term);
    this.tracker.reset(openedAt, this.nowTicks);
    const own = this.tracker.progress(this.id);
    assert(own !== undefined, () => `leader ${this.id} is not in the configuration`);
    own.becomeReplicate();
    own.accepted(this.log.durable);
    this.appendEntry(this.leadership, "no-op", noBytes);
  }

  /** Appends an entry in the current term and returns its index. */
  appendEntry(leadership: Leadership, kind: EntryKind, data: Uint8Array): number {
    const index = this.log.lastIndex + 1;
    const entry = { term: this.term, index, kind, data };
    this.log.append(entry);
    leadership.uncommittedBytes += entrySizeBytes(entry);
    this.appendsDue = true;
    return index;
  }

  #changeRole(role: Role, term: number, leader: MemberId | undefined): void {
    assert(term >= this.term, () => `term must not decrease from ${this.term} to ${term}`);
    if (term !== this.term || leader !== this.leader) this.localReads.dropAll();
    if (term !== this.term) this.vote = undefined;
    this.reads.clear();
    this.term = term;
    this.role = role;
    this.leader = leader;
    this.leadership = undefined;
    this.offeredCommit = 0;
    this.suspicion = undefined;
  }

  /** Records a message from the leader of the current term. */
  followLeader(leader: MemberId): void {
    if (this.role !== "follower") this.becomeFollower(this.term, leader);
    assert(
      this.leader === undefined || this.leader === leader,
      () => `term ${this.term} has two leaders, ${this.leader} and ${leader}`,
    );
    this.leader = leader;
    this.electionElapsed = 0;
    this.suspicion = undefined;
  }

  /**
   * Resets and randomizes the election timeout. A follower waits more than `electionTicks`, so that the other members'
   * leader leases have expired when it campaigns. A candidate has no leader to protect and retries sooner, which
   * shortens the recovery from a split vote.
   */
  restartElectionTimer(): void {
    const { electionTicks } = this.options;
    const hasRequestedPreVotes = this.role === "candidate" || this.role === "pre-candidate";
    const minTicks = hasRequestedPreVotes ? Math.ceil(electionTicks / 2) : electionTicks;
    this.electionElapsed = 0;
    this.electionTimeoutTicks = minTicks + 1 + this.#random.below(electionTicks);
  }
}
