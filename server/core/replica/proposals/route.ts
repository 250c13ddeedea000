// Routes proposals: into the local log on the leader, to the leader on a follower, and into a queue during a leader
// change. A proposal is retried only if it is certain never to be committed. Otherwise its outcome is reported when it
// is applied, or the request times out.
import type { Clock, Timer } from "../../../../lib/time/clock.ts";
import type { ProposalRejection, ProposeMessage } from "../../raft/message.ts";
import type { ProposeOutcome, RawNode } from "../../raft/raw-node.ts";
import type { ForwardRejection } from "../../raft/ready.ts";
import type { Entry, RoleState } from "../../raft/types.ts";
import type { Command } from "../../state/command.ts";
import type { ProposalId } from "../../state/command-codec.ts";
import { ReplicaError, rejectionError } from "../errors.ts";
import type { Transport } from "../transport.ts";
import { AcceptedProposals } from "./accepted.ts";
import { BulkWindow } from "./bulk-window.ts";
import { ForwardedProposals } from "./forwarded.ts";
import type { OutcomeWaiter, ProposalTable } from "./table.ts";

export interface ProposalRouteOptions {
  readonly node: Pick<RawNode, "propose">;
  readonly transport: Pick<Transport, "send">;
  readonly table: ProposalTable;
  readonly clock: Clock;
  readonly electionTimeoutMs: number;
  /** Whether this member is the only voter. Its entries then cannot be overwritten and need no tracking. */
  readonly isSoleVoter: () => boolean;
  /** Whether this member has applied its own removal from the cluster. */
  readonly isRemoved: () => boolean;
  /** Schedules an iteration of the ready loop. */
  readonly schedule: () => void;
}

/** A proposal that is not in any log and is queued until a leader accepts it. */
interface Held {
  readonly id: ProposalId;
  readonly data: Uint8Array;
  /** After this time, the next rejection is returned to the client. */
  readonly untilMs: number;
}

/** Interval for retrying held proposals without a leader change, since a transfer may have been aborted. */
const retryMs = 100;
/** Maximum size of the held proposals. Beyond it, rejections are returned immediately. */
const maxHeldBytes = 128 * 1024 * 1024;
/**
 * Maximum size of a follower's in-flight proposals; a single larger one is allowed. This stays below the peer
 * connection's send buffer, because a dropped proposal is noticed only when its request times out.
 */
const maxForwardedBytes = 56 * 1024 * 1024;
/** Only proposals up to this size are exempt from the bulk window, and may overtake those held by backpressure. */
const smallBytes = 64 * 1024;

/** Whether the command is the lessor's own decision. It is valid only in this term, so it is never held or retried. */
function isLessorCommand(command: Command): boolean {
  return command.kind === "lease-checkpoint" || (command.kind === "lease-revoke" && command.expiry !== undefined);
}

export class ProposalRoute {
  readonly #options: ProposalRouteOptions;
  readonly #accepted = new AcceptedProposals();
  readonly #forwarded: ForwardedProposals;
  readonly #bulkWindow: BulkWindow;
  /**
   * How long proposals are held during a leader change: the election timeout that aborts a transfer, plus two retries.
   */
  readonly #holdMs: number;
  /** How long proposals are held by backpressure: slightly less than the request timeout. */
  readonly #fullHoldMs: number;
  /** The message header of the most recently forwarded proposals. */
  #lastForwardHeader: Omit<ProposeMessage, "sequence" | "proposals"> | undefined;
  #held: Held[] = [];
  #heldBytes = 0;
  #hasLeader = false;
  #isLeader = false;
  /** Whether a proposal is held by backpressure. */
  #isFull = false;
  /** When this member last lost its leader. */
  #leaderlessMs = Number.NEGATIVE_INFINITY;
  #timer: Timer | undefined;
  #isReleasing = false;
  #isClosed = false;

  constructor(options: ProposalRouteOptions) {
    this.#options = options;
    this.#holdMs = options.electionTimeoutMs + 2 * retryMs;
    this.#fullHoldMs = 5000 + options.electionTimeoutMs;
    this.#bulkWindow = new BulkWindow(options.clock, 500 + options.electionTimeoutMs);
    this.#forwarded = new ForwardedProposals((id) => options.table.isWaiting(id));
  }

  /**
   * Proposes a command, and retries for as long as that is safe. The waiter receives an error if no leader is expected
   * soon, and otherwise the result described in {@link ProposalTable.wait}.
   */
  propose(id: ProposalId, command: Command, data: Uint8Array, waiter: OutcomeWaiter): void {
    if (isLessorCommand(command)) {
      this.wait(id, command, this.#options.node.propose(data), waiter);
      return;
    }
    const outcome = this.#tryToPropose(id, data);
    const untilMs = outcome.kind === "rejected" ? this.#holdUntilMs(outcome.reason, data.length) : undefined;
    if (outcome.kind !== "rejected" || untilMs === undefined) {
      this.wait(id, command, outcome, waiter, data);
      return;
    }
    this.#options.table.wait(id, command, waiter, data);
    this.#hold({ id, data, untilMs }, outcome.reason);
  }

  /** Like {@link ProposalRoute.propose}, but only once `ready` has settled. The request's timeout starts now. */
  proposeAfter(ready: Promise<void>, id: ProposalId, command: Command, data: Uint8Array, waiter: OutcomeWaiter): void {
    this.#options.table.wait(id, command, waiter, data);
    // It is in no log, like a proposal that was lost.
    const retry = (): void => this.#lose(id, true);
    ready.then(retry, retry);
  }

  #tryToPropose(id: ProposalId, data: Uint8Array): ProposeOutcome {
    const inFlightBytes = this.#inFlightBytes;
    const hasCapacity = this.#isLeader || inFlightBytes <= 0 || inFlightBytes + data.length <= maxForwardedBytes;
    const isSmall = data.length <= smallBytes;
    // A lone voter commits without waiting for any link.
    const hasTurn = isSmall || (!this.#isFull && (this.#options.isSoleVoter() || this.#bulkWindow.isOpen));
    if (!hasCapacity || !hasTurn) return { kind: "rejected", reason: "uncommitted-full" };
    const outcome = this.#options.node.propose(data);
    if (!isSmall && outcome.kind !== "rejected") this.#bulkWindow.onSent(id.sequence, data.length);
    return outcome;
  }

  /** Size of the proposals that were accepted or forwarded and have no outcome yet. */
  get #inFlightBytes(): number {
    return this.#options.table.bytes - this.#heldBytes;
  }

  /** Waits for the outcome of a proposal that was passed to Raft. Without `data`, it is never retried. */
  wait(id: ProposalId, command: Command, outcome: ProposeOutcome, waiter: OutcomeWaiter, data?: Uint8Array): void {
    if (outcome.kind === "rejected") {
      this.#options.table.countFailure(command);
      waiter.onFailure(rejectionError(outcome.reason));
      return;
    }
    this.#track(id, outcome);
    this.#options.table.wait(id, command, waiter, data);
  }

  #track(id: ProposalId, outcome: Exclude<ProposeOutcome, { kind: "rejected" }>): void {
    if (outcome.kind === "forwarded") this.#forwarded.add(outcome.sequence, id);
    else if (!this.#options.isSoleVoter()) {
      // The replaced entry may be in other members' logs and be committed by the next leader, so its outcome is
      // unknown.
      const replaced = this.#accepted.add(outcome.index, id);
      if (replaced !== undefined) this.#lose(replaced, false);
    }
    this.#options.schedule();
  }

  /** Returns how long a proposal rejected for this reason may be held, or undefined if it should fail now. */
  #holdUntilMs(reason: ProposalRejection, sizeBytes: number): number | undefined {
    if (this.#heldBytes > 0 && this.#heldBytes + sizeBytes > maxHeldBytes) return undefined;
    const nowMs = this.#options.clock.nowMs();
    switch (reason) {
      case "leader-transfer":
      case "not-leader":
        return nowMs + this.#holdMs;
      case "no-leader": {
        // No leader will contact a removed member; a definite error lets the client retry on another one.
        if (this.#options.isRemoved()) return undefined;
        // The rejection can precede the role change: a removed leader rejects forwarded proposals before it steps down,
        // and Raft reports a lost leader only with the next Ready.
        const untilMs = (this.#hasLeader ? nowMs : this.#leaderlessMs) + this.#holdMs;
        return untilMs > nowMs ? untilMs : undefined;
      }
      case "uncommitted-full":
        return nowMs + this.#fullHoldMs;
      default:
        return undefined;
    }
  }

  #hold(held: Held, reason?: ProposalRejection): void {
    this.#isFull ||= reason === "uncommitted-full";
    this.#held.push(held);
    this.#heldBytes += held.data.length;
    this.#timer ??= this.#options.clock.setTimer(retryMs, () => this.#release());
  }

  #releaseSoon(): void {
    if (this.#isReleasing || this.#held.length === 0) return;
    this.#isReleasing = true;
    this.#options.clock.nextTurn(() => this.#release());
  }

  /** Retries all held proposals in arrival order. */
  #release(): void {
    const { table, clock } = this.#options;
    this.#isReleasing = false;
    this.#timer?.cancel();
    this.#timer = undefined;
    if (this.#isClosed) return;
    const held = this.#held;
    const nowMs = clock.nowMs();
    this.#held = [];
    this.#isFull = false;
    for (const waiting of held) {
      const outcome = table.isWaiting(waiting.id) ? this.#tryToPropose(waiting.id, waiting.data) : undefined;
      this.#heldBytes -= waiting.data.length;
      if (outcome === undefined) continue;
      if (outcome.kind !== "rejected") this.#track(waiting.id, outcome);
      else if (waiting.untilMs > nowMs) this.#hold(waiting, outcome.reason);
      else table.reject(waiting.id, rejectionError(outcome.reason));
    }
  }

  /** Handles a lost proposal. It is retried if `isCertainlyLost`, and otherwise fails with an unknown outcome. */
  #lose(id: ProposalId, isCertainlyLost: boolean): void {
    const { table, clock } = this.#options;
    // The proposal is not lost: it is still being applied while later entries finish. A retry would apply it twice.
    if (table.isApplying(id)) return;
    const data = isCertainlyLost ? table.dataOf(id) : undefined;
    if (data === undefined || this.#heldBytes + data.length > maxHeldBytes) {
      table.reject(id, new ReplicaError("leader-changed"));
      return;
    }
    this.#hold({ id, data, untilMs: clock.nowMs() + this.#holdMs });
    this.#releaseSoon();
  }

  /** Call when forwarded proposals are sent to the leader. */
  onForwarded({ type, from, to, term, session, sequence, proposals }: ProposeMessage): void {
    this.#forwarded.onSent(sequence, proposals.length, term);
    if (this.#lastForwardHeader?.to !== to || this.#lastForwardHeader.term !== term)
      this.#lastForwardHeader = { type, from, to, term, session };
  }

  /**
   * Call when a peer connection is established. Proposals forwarded over the previous connection may have been lost, so
   * they are resent with their original sequence numbers, which the leader deduplicates.
   */
  onConnected(id: bigint): void {
    const lastForwardHeader = this.#lastForwardHeader;
    if (this.#isClosed || lastForwardHeader?.to !== id) return;
    this.#bulkWindow.forgetAll();
    const messages: ProposeMessage[] = [];
    for (const [sequence, proposal] of this.#forwarded.sentIn(lastForwardHeader.term)) {
      const data = this.#options.table.dataOf(proposal);
      if (data !== undefined) messages.push({ ...lastForwardHeader, sequence, proposals: [{ kind: "normal", data }] });
    }
    this.#options.transport.send(messages);
  }

  onRejections(rejections: readonly ForwardRejection[]): void {
    const { table } = this.#options;
    for (const { sequence, count, reason } of rejections) {
      for (const id of this.#forwarded.onRefused(sequence, count)) {
        this.#bulkWindow.forget(id.sequence);
        const data = table.dataOf(id);
        const untilMs = data === undefined ? undefined : this.#holdUntilMs(reason, data.length);
        if (data === undefined || untilMs === undefined) table.reject(id, rejectionError(reason));
        else this.#hold({ id, data, untilMs }, reason);
      }
    }
  }

  onRoleState({ role, leader }: RoleState): void {
    this.#isLeader = role === "leader";
    this.#bulkWindow.forgetAll();
    if (leader !== undefined) this.#releaseSoon();
    else if (this.#hasLeader) this.#leaderlessMs = this.#options.clock.nowMs();
    this.#hasLeader = leader !== undefined;
  }

  /** Call for every applied entry, whichever member proposed it. */
  onEntry({ index, term, data }: Entry, id: ProposalId | undefined): void {
    if (data.length > smallBytes && id !== undefined && this.#options.table.isOwn(id))
      this.#bulkWindow.onApplied(id.sequence);
    if (this.#heldBytes > 0 && this.#inFlightBytes < maxForwardedBytes / 2 && this.#bulkWindow.isOpen)
      this.#releaseSoon();
    if (this.#accepted.size > 0) {
      // A different entry was committed at the proposal's index, so the proposal can never be committed.
      const lost = this.#accepted.onApplied(index, id);
      if (lost !== undefined) this.#lose(lost, true);
    }
    if (this.#forwarded.size === 0) return;
    for (const lost of this.#forwarded.onApplied(term)) this.#lose(lost, true);
  }

  /** Call when a snapshot has replaced all entries up to `last`. The outcome of the proposals among them is unknown. */
  onSnapshot(last: { readonly index: number; readonly term: number }): void {
    this.#bulkWindow.forgetAll();
    this.#accepted.forgetTo(last.index);
    this.#forwarded.forgetTo(last.term);
  }

  /** Drops the held proposals. Closing the proposal table fails their waiters. */
  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.#held = [];
    this.#heldBytes = 0;
  }
}
