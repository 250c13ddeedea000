// The public interface of a Raft node. Input arrives through its methods, and output is collected with `ready()`.
// Synchronous and deterministic: the same calls and the same random source produce the same output.
import { assertSafeInteger } from "../../../lib/assert.ts";
import { readIndexOf } from "./commit-offers.ts";
import type { ConfChange } from "./conf-change.ts";
import { encodeConfChange } from "./conf-change-codec.ts";
import type { RaftConfig } from "./config.ts";
import { suspectLeader } from "./early-election.ts";
import { Inflights } from "./inflights.ts";
import { applyConfChange } from "./membership.ts";
import type { Message, Proposal, ProposalRejection } from "./message.ts";
import { saved, step, tick, ticksUntilDue } from "./raft.ts";
import { RaftState } from "./raft-state.ts";
import type { Ready, Save } from "./ready.ts";
import {
  hasAppendsDue,
  hasCommittedInTerm,
  heldCommit,
  type Straggler,
  sendAppends,
  startReadRound,
  stragglerOf,
} from "./replication.ts";
import { type Status, statusOf } from "./status.ts";
import { type CampaignRejection, campaign } from "./step-candidate.ts";
import { proposeAsLeader, type TransferRejection, transferLeader } from "./step-leader.ts";
import { pickTransferee } from "./transferee.ts";
import { type ConfState, type Entry, entrySizeBytes, type HardState, type MemberId, type RoleState } from "./types.ts";

export type ProposeOutcome =
  /** Appended to this leader's log. The proposal is committed if the entry applied at `index` has this `term`. */
  | { readonly kind: "accepted"; readonly index: number; readonly term: number }
  /** Will be sent to the leader with the next `Ready`. It may be lost; a rejection refers to it by `sequence`. */
  | { readonly kind: "forwarded"; readonly to: MemberId; readonly sequence: number }
  | { readonly kind: "rejected"; readonly reason: ProposalRejection };

export type ReadRequestOutcome =
  /** A `ReadState` with this ID follows when a quorum confirms the read or the leader changes. */
  | { readonly kind: "accepted"; readonly id: number }
  | { readonly kind: "rejected"; readonly reason: "no-leader" | "too-many-reads" };

export type Outcome<Rejection> =
  { readonly kind: "accepted" } | { readonly kind: "rejected"; readonly reason: Rejection };

const noMessages: readonly Message[] = [];
const acceptedOutcome = { kind: "accepted" } as const;

export class RawNode {
  readonly #raft: RaftState;
  /** Entries that were returned for applying and not yet reported as applied. */
  readonly #applyWindow: Inflights;
  #prevHardState: HardState;
  #prevRoleState: RoleState;
  /** Set when committed entries were unreadable. Cleared on the next tick, so that the application does not spin. */
  #applyBlocked = false;

  /** @throws RangeError if a setting is invalid; InvariantError if the persisted state is inconsistent. */
  constructor(config: RaftConfig) {
    const raft = new RaftState(config);
    this.#raft = raft;
    this.#applyWindow = new Inflights(Number.MAX_SAFE_INTEGER, raft.options.maxApplyingBytes);
    this.#prevHardState = config.hardState;
    this.#prevRoleState = { role: raft.role, term: raft.term, leader: raft.leader };
  }

  // --- Inputs.

  /** Advances the logical clock by one tick. After a process pause, call it once rather than for every missed tick. */
  tick(): void {
    this.#applyBlocked = false;
    tick(this.#raft);
  }

  /**
   * How many ticks from now the next one is that has work to do, from 1 to `heartbeatTicks`. The earlier ones only count
   * time, so they may be delayed until then or until the next input. Any input can lower this number. A leader without a
   * quorum then steps down up to one heartbeat interval later.
   */
  get ticksUntilDue(): number {
    return this.#applyBlocked ? 1 : ticksUntilDue(this.#raft);
  }

  /** Handles a message from another member. Messages may arrive at any time, duplicated or delayed. */
  step(message: Message): void {
    step(this.#raft, message);
  }

  /** Proposes appending `data` to the log. The bytes must not be modified afterwards. */
  propose(data: Uint8Array): ProposeOutcome {
    return this.#propose("normal", data);
  }

  /** Proposes a configuration change. The application must call `applyConfChange` when it applies the entry. */
  proposeConfChange(change: ConfChange): ProposeOutcome {
    return this.#propose("conf-change", encodeConfChange(change));
  }

  /**
   * Applies a committed `conf-change` entry to this node and returns the new configuration. Call it when the entry is
   * applied, before `onApplied`. The application may cancel a change by not calling this, but must then do so on every
   * member.
   */
  applyConfChange(entry: Entry): ConfState {
    return applyConfChange(this.#raft, entry);
  }

  /**
   * Requests a read index for a linearizable read. Requests before the next `Ready` share one round trip to a quorum.
   */
  readIndex(): ReadRequestOutcome {
    const raft = this.#raft;
    if (raft.leader === undefined) return { kind: "rejected", reason: "no-leader" };
    const waiting = raft.leadership !== undefined ? raft.reads.length : raft.localReads.openCount;
    if (waiting >= raft.options.maxReads) return { kind: "rejected", reason: "too-many-reads" };
    const id = raft.localReads.open();
    if (raft.leadership !== undefined)
      raft.reads.add(
        { from: raft.id, session: raft.localReads.session, id },
        readIndexOf(raft),
        hasCommittedInTerm(raft),
      );
    return { kind: "accepted", id };
  }

  /** Campaigns without waiting for the election timeout. A single-member cluster has its leader when this returns. */
  campaign(): Outcome<CampaignRejection> {
    return outcomeOf(campaign(this.#raft, false));
  }

  /**
   * The slowest follower that can still catch up from the log. The entries that it needs should be retained; otherwise
   * it needs a snapshot, as well as the entries appended during the transfer.
   */
  get straggler(): Straggler | undefined {
    return stragglerOf(this.#raft);
  }

  /** Index of the snapshot that the state machine has yet to install. */
  get installing(): number | undefined {
    return this.#raft.log.installing;
  }

  /** The best target for a leadership transfer. Undefined if there is none or this member is not leader. */
  get bestTransferee(): MemberId | undefined {
    return this.#raft.leadership === undefined ? undefined : pickTransferee(this.#raft);
  }

  /** Starts a leadership transfer to another voter. Success shows up in a later `roleState`. */
  transferLeader(target: MemberId): Outcome<TransferRejection> {
    return outcomeOf(transferLeader(this.#raft, target));
  }

  /**
   * With `holdCommits`, the commit index if some followers have not been sent it. The application should pass it to
   * `announceCommit` after a short delay; otherwise it is sent with the next append or heartbeat.
   */
  get heldCommit(): number | undefined {
    return heldCommit(this.#raft);
  }

  /** Sends the commit index, with the next `Ready`, to all followers that have not been sent `commit`. */
  announceCommit(commit: number): void {
    const { leadership } = this.#raft;
    if (leadership === undefined) return;
    leadership.commitToAnnounce = Math.max(leadership.commitToAnnounce, commit);
    this.#raft.appendsDue = true;
  }

  /**
   * Asks the leader not to hold back the commit of the entries that this follower has. Call it after stepping an append.
   * The request travels with the acknowledgement, so it does not wake the leader.
   */
  requestCommit(): void {
    const { id: from, role, leader: to, term, log } = this.#raft;
    if (role === "follower" && to !== undefined && log.lastIndex > log.committed)
      this.#raft.sendAfterAppend({ type: "commit-request", from, to, term, index: log.lastIndex });
  }

  /** Reports that a member is unreachable, so earlier messages to it may have been lost. */
  reportUnreachable(id: MemberId): void {
    const progress = this.#raft.tracker.progress(id);
    if (progress?.state === "replicate") progress.becomeProbe();
    this.#raft.appendsDue = true;
  }

  /**
   * Hints that a member's process has exited. If it is the leader and a majority of the voters gets the hint, they
   * elect another without waiting for the election timeout. The hint may be false, and should be repeated, because any
   * message from the leader cancels it. Returns whether this member has started to suspect its leader.
   */
  reportExited(id: MemberId): boolean {
    return suspectLeader(this.#raft, id);
  }

  /**
   * Reports the result of a snapshot transfer. Must be called once for every `snapshot` message; until then, no appends
   * are sent to that member. `finished` means that the member received the complete snapshot.
   */
  reportSnapshot(id: MemberId, status: "finished" | "failed"): void {
    const progress = this.#raft.tracker.progress(id);
    if (progress?.state !== "snapshot") return;
    if (status === "failed") progress.pendingSnapshot = 0;
    progress.becomeProbe();
    // Pause probing: after a success the acknowledgement is in flight, and after a failure an immediate retry would
    // fail too.
    progress.probeSent = true;
  }

  /** Reports that save `id` and all earlier ones are durable. Idempotent, but `id` must have been issued. */
  onSaved(id: number): void {
    assertSafeInteger(id, "save id");
    saved(this.#raft, id);
  }

  /** Reports that the state machine has applied all entries up to `index`, or installed a snapshot at that index. */
  onApplied(index: number): void {
    assertSafeInteger(index, "applied index");
    this.#raft.log.appliedTo(index);
    this.#applyWindow.freeTo(index);
  }

  // --- Outputs.

  /** Whether `ready()` has any output. */
  hasReady(): boolean {
    const raft = this.#raft;
    return (
      raft.outbox.length > 0 ||
      (raft.messagesAfterAppend.length > 0 && raft.log.savesSettled) ||
      raft.log.hasUnsaved ||
      this.#hasWorkToApply ||
      this.#hardStateChanged ||
      this.#roleStateChanged ||
      raft.localReads.hasStates ||
      raft.forwards.hasRejections ||
      (raft.leadership !== undefined ? this.#hasLeaderWork() : !raft.forwards.isEmpty || raft.localReads.hasUnsent)
    );
  }

  /** Returns the output since the last call. The application must process every part of it; see `Ready`. */
  ready(): Ready {
    const raft = this.#raft;
    this.#flush();
    const roleState = this.#takeRoleState();
    const save = this.#takeSave();
    const committed = this.#takeCommitted();
    const messages = raft.outbox;
    raft.outbox = [];
    return {
      roleState,
      messages,
      save,
      committed,
      commit: raft.log.committed,
      readStates: raft.localReads.takeStates(),
      rejections: raft.forwards.takeRejections(),
    };
  }

  status(): Status {
    return statusOf(this.#raft);
  }

  #propose(kind: Proposal["kind"], data: Uint8Array): ProposeOutcome {
    const raft = this.#raft;
    if (raft.leadership !== undefined) {
      const result = proposeAsLeader(raft, raft.leadership, kind, data);
      if (typeof result === "number") return { kind: "accepted", index: result, term: raft.term };
      return { kind: "rejected", reason: result };
    }
    if (raft.leader === undefined) return { kind: "rejected", reason: "no-leader" };
    const sequence = raft.forwards.add({ kind, data });
    if (sequence === undefined) return { kind: "rejected", reason: "uncommitted-full" };
    return { kind: "forwarded", to: raft.leader, sequence };
  }

  #hasLeaderWork(): boolean {
    const raft = this.#raft;
    if (raft.reads.roundDue || !raft.forwards.isEmpty) return true;
    if (raft.appendsDue && !hasAppendsDue(raft)) raft.appendsDue = false;
    return raft.appendsDue;
  }

  /** Turns pending appends, reads and forwarded proposals into messages. */
  #flush(): void {
    const raft = this.#raft;
    const { id: from, leader, term, forwards, localReads } = raft;
    if (raft.leadership !== undefined) {
      if (raft.appendsDue) sendAppends(raft);
      if (raft.reads.roundDue) startReadRound(raft);
      forwards.rejectAll("not-leader");
      return;
    }
    if (leader === undefined) {
      forwards.rejectAll("no-leader");
      return;
    }
    const id = localReads.takeUnsent();
    if (id !== undefined) raft.send({ type: "read-request", from, to: leader, term, session: localReads.session, id });
    while (!forwards.isEmpty)
      raft.send({ type: "propose", from, to: leader, term, session: forwards.session, ...forwards.take() });
  }

  get #roleStateChanged(): boolean {
    const { role, term, leader } = this.#prevRoleState;
    return role !== this.#raft.role || term !== this.#raft.term || leader !== this.#raft.leader;
  }

  #takeRoleState(): RoleState | undefined {
    if (!this.#roleStateChanged) return undefined;
    const { role, term, leader } = this.#raft;
    this.#prevRoleState = { role, term, leader };
    return this.#prevRoleState;
  }

  // A new commit index alone does not require a save: later saves include it, and it can be learned again from the
  // leader. Configuration changes are the exception, because the members to learn it from may have been removed.
  get #hardStateChanged(): boolean {
    const { term, vote, commit } = this.#prevHardState;
    return term !== this.#raft.term || vote !== this.#raft.vote || this.#raft.log.hasConfChangeCommittedAfter(commit);
  }

  #takeSave(): Save | undefined {
    const raft = this.#raft;
    const { log, messagesAfterAppend } = raft;
    if (!log.hasUnsaved && !this.#hardStateChanged) {
      // The state that these messages depend on is durable or being saved, so they need no save of their own.
      if (messagesAfterAppend.length > 0 && log.savesSettled) {
        for (const message of messagesAfterAppend) raft.send(message);
        raft.messagesAfterAppend = [];
      }
      return undefined;
    }
    const { id, hardState, snapshot, entries } = log.nextSave(raft.term, raft.vote, this.#prevHardState.commit);
    this.#prevHardState = hardState;
    // A snapshot is saved on its own. The messages may refer to entries after it, so they wait for the save of those.
    const complete = !log.hasUnsaved;
    if (complete) raft.messagesAfterAppend = [];
    return { id, hardState, snapshot, entries, messagesAfter: complete ? messagesAfterAppend : noMessages };
  }

  get #hasWorkToApply(): boolean {
    return !this.#applyBlocked && !this.#applyWindow.full && this.#raft.log.hasUnapplied;
  }

  #takeCommitted(): readonly Entry[] {
    if (!this.#hasWorkToApply) return [];
    const raft = this.#raft;
    const committed = raft.log.nextCommittedEntries(raft.options.maxApplyBytes);
    this.#applyBlocked = committed.length === 0;
    const openedAt = raft.leadership?.openedAt ?? Number.POSITIVE_INFINITY;
    let bytes = 0;
    let ownBytes = 0;
    for (const entry of committed) {
      const sizeBytes = entrySizeBytes(entry);
      bytes += sizeBytes;
      if (entry.index >= openedAt) ownBytes += sizeBytes;
    }
    if (committed.length > 0) this.#applyWindow.add((committed.at(-1) as Entry).index, bytes);
    if (raft.leadership !== undefined) raft.leadership.uncommittedBytes -= ownBytes;
    return committed;
  }
}

function outcomeOf<Rejection>(rejection: Rejection | undefined): Outcome<Rejection> {
  return rejection === undefined ? acceptedOutcome : { kind: "rejected", reason: rejection };
}
