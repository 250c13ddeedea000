// The way of a proposal from its client into the log: into this member's own when it leads, else to the leader, and while
// leadership moves into a queue, until it has moved. What is certain not to be in the log, now and for ever, is proposed
// again. What may be in it never is: applying tells what became of it, or nobody does.
import type { Clock, Timer } from "../../lib/clock.ts";
import type { ProposalRefusal, ProposeMessage } from "../../raft/message.ts";
import type { ProposeOutcome, RawNode } from "../../raft/raw-node.ts";
import type { ForwardRefusal } from "../../raft/ready.ts";
import type { Entry, RoleState } from "../../raft/types.ts";
import type { Command } from "../../state/command.ts";
import type { ProposalId } from "../../state/command-codec.ts";
import { ReplicaError, refusalError } from "../errors.ts";
import type { Transport } from "../transport.ts";
import { AcceptedProposals } from "./accepted.ts";
import { ForwardedProposals } from "./forwarded.ts";
import type { OutcomeWaiter, ProposalTable } from "./table.ts";

export interface ProposalRouteOptions {
  readonly node: Pick<RawNode, "propose">;
  readonly transport: Pick<Transport, "send">;
  readonly table: ProposalTable;
  readonly clock: Clock;
  readonly electionTimeoutMs: number;
  /** Nobody else can ever have an entry: there is nothing to keep track of. */
  readonly isLoneVoter: () => boolean;
  /** Whether this member has applied its own removal from the cluster. */
  readonly isRemoved: () => boolean;
  /** Asks for a turn of the ready loop. */
  readonly schedule: () => void;
}

/** A proposal that is in nobody's log and waits for a leader to take it. */
interface Held {
  readonly id: ProposalId;
  readonly data: Uint8Array;
  /** After this it is refused if it still is. */
  readonly untilMs: number;
}

/** How often held proposals are tried although no new leader was heard of: a transfer may have been given up. */
const retryMs = 100;
/** Beyond this much, proposals that cannot be made at once are refused at once. */
const heldBytesMax = 128 * 1024 * 1024;
/**
 * What a follower has on its way to the leader, unless one is larger. The connection drops what it cannot take, and what
 * was dropped is missed only when its client has waited in vain.
 */
const forwardedBytesMax = 56 * 1024 * 1024;
/** A larger one does not overtake those that are held. */
const smallBytes = 64 * 1024;

/** What a leader proposes of its own accord counts under its own term: another leader decides for itself. */
function isOfOffice(command: Command): boolean {
  return command.kind === "lease-checkpoint" || (command.kind === "lease-revoke" && command.expiry !== undefined);
}

export class ProposalRoute {
  readonly #options: ProposalRouteOptions;
  readonly #accepted = new AcceptedProposals();
  readonly #forwarded: ForwardedProposals;
  /** An election timeout, after which raft gives a transfer up, and time to notice that. */
  readonly #holdMs: number;
  /** How long a proposal waits while too much is on its way before it: until soon before its client has waited too long. */
  readonly #fullHoldMs: number;
  /** How the last proposals went to a leader. */
  #way: Omit<ProposeMessage, "sequence" | "proposals"> | undefined;
  #held: Held[] = [];
  #heldBytes = 0;
  #hasLeader = false;
  #isLeader = false;
  /** Something is held for as long as too much is on its way before it. */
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
    this.#forwarded = new ForwardedProposals((id) => options.table.isWaiting(id));
  }

  /**
   * Proposes, and proposes again for as long as that is safe. The waiter hears of a failure when there is no leader and
   * none to be expected, and what {@link ProposalTable.wait} tells.
   */
  propose(id: ProposalId, command: Command, data: Uint8Array, waiter: OutcomeWaiter): void {
    if (isOfOffice(command)) {
      this.wait(id, command, this.#options.node.propose(data), waiter);
      return;
    }
    const outcome = this.#tryToPropose(data);
    const untilMs = outcome.kind === "refused" ? this.#holdUntilMs(outcome.reason, data.length) : undefined;
    if (outcome.kind !== "refused" || untilMs === undefined) {
      this.wait(id, command, outcome, waiter, data);
      return;
    }
    this.#options.table.wait(id, command, waiter, data);
    this.#hold({ id, data, untilMs }, outcome.reason);
  }

  #tryToPropose(data: Uint8Array): ProposeOutcome {
    const onWayBytes = this.#onWayBytes;
    const hasRoom = this.#isLeader || onWayBytes <= 0 || onWayBytes + data.length <= forwardedBytesMax;
    const hasTurn = !this.#isFull || data.length <= smallBytes;
    if (hasRoom && hasTurn) return this.#options.node.propose(data);
    return { kind: "refused", reason: "uncommitted-full" };
  }

  /** Of proposals that were made, and of which nothing is known yet. */
  get #onWayBytes(): number {
    return this.#options.table.bytes - this.#heldBytes;
  }

  /** Waits for what becomes of a proposal that raft was given. Without `data` it is not proposed again. */
  wait(id: ProposalId, command: Command, outcome: ProposeOutcome, waiter: OutcomeWaiter, data?: Uint8Array): void {
    if (outcome.kind === "refused") {
      waiter.onFailure(refusalError(outcome.reason));
      return;
    }
    this.#follow(id, outcome);
    this.#options.table.wait(id, command, waiter, data);
  }

  #follow(id: ProposalId, outcome: Exclude<ProposeOutcome, { kind: "refused" }>): void {
    if (outcome.kind === "forwarded") this.#forwarded.add(outcome.sequence, id);
    else if (!this.#options.isLoneVoter()) {
      // The entry that had this place may be in other members' logs, and come back with the next leader.
      const replaced = this.#accepted.add(outcome.index, id);
      if (replaced !== undefined) this.#lose(replaced, false);
    }
    this.#options.schedule();
  }

  /** Until when something that was refused for this reason may wait; undefined when there is nothing to wait for. */
  #holdUntilMs(reason: ProposalRefusal, sizeBytes: number): number | undefined {
    if (this.#heldBytes > 0 && this.#heldBytes + sizeBytes > heldBytesMax) return undefined;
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

  #hold(held: Held, reason?: ProposalRefusal): void {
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

  /** Tries everything that is held, in the order in which it came. */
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
      const outcome = table.isWaiting(waiting.id) ? this.#tryToPropose(waiting.data) : undefined;
      this.#heldBytes -= waiting.data.length;
      if (outcome === undefined) continue;
      if (outcome.kind !== "refused") this.#follow(waiting.id, outcome);
      else if (waiting.untilMs > nowMs) this.#hold(waiting, outcome.reason);
      else table.reject(waiting.id, refusalError(outcome.reason));
    }
  }

  /** A proposal did not make it, and nobody may take it for one that can still be carried out if `isCertain`. */
  #lose(id: ProposalId, isCertain: boolean): void {
    const { table, clock } = this.#options;
    // It is not lost but carried out, behind entries that tell of those that are: made again, it would be done twice.
    if (table.isUnderWay(id)) return;
    const data = isCertain ? table.dataOf(id) : undefined;
    if (data === undefined || this.#heldBytes + data.length > heldBytesMax) {
      table.reject(id, new ReplicaError("leader-changed"));
      return;
    }
    this.#hold({ id, data, untilMs: clock.nowMs() + this.#holdMs });
    this.#releaseSoon();
  }

  /** Forwarded proposals leave for the leader. */
  onForwarded({ type, from, to, term, session, sequence, proposals }: ProposeMessage): void {
    this.#forwarded.onSent(sequence, proposals.length, term);
    if (this.#way?.to !== to || this.#way.term !== term) this.#way = { type, from, to, term, session };
  }

  /**
   * There is a new connection to a member. Proposals that went to it as the leader may have been lost with the old one; they
   * are sent once more, under their old numbers, by which the leader knows those that it has taken.
   */
  onConnected(id: bigint): void {
    const way = this.#way;
    if (this.#isClosed || way?.to !== id) return;
    const messages: ProposeMessage[] = [];
    for (const [sequence, proposal] of this.#forwarded.sentIn(way.term)) {
      const data = this.#options.table.dataOf(proposal);
      if (data !== undefined) messages.push({ ...way, sequence, proposals: [{ kind: "normal", data }] });
    }
    this.#options.transport.send(messages);
  }

  onRefusals(refusals: readonly ForwardRefusal[]): void {
    const { table } = this.#options;
    for (const { sequence, count, reason } of refusals) {
      for (const id of this.#forwarded.onRefused(sequence, count)) {
        const data = table.dataOf(id);
        const untilMs = data === undefined ? undefined : this.#holdUntilMs(reason, data.length);
        if (data === undefined || untilMs === undefined) table.reject(id, refusalError(reason));
        else this.#hold({ id, data, untilMs }, reason);
      }
    }
  }

  onRoleState({ role, leader }: RoleState): void {
    this.#isLeader = role === "leader";
    if (leader !== undefined) this.#releaseSoon();
    else if (this.#hasLeader) this.#leaderlessMs = this.#options.clock.nowMs();
    this.#hasLeader = leader !== undefined;
  }

  /** An entry was applied, whoever proposed it. */
  onEntry({ index, term }: Entry, id: ProposalId | undefined): void {
    if (this.#heldBytes > 0 && this.#onWayBytes < forwardedBytesMax / 2) this.#releaseSoon();
    if (this.#accepted.size > 0) {
      // Another entry is committed in its place, so it was not, and cannot be any more.
      const lost = this.#accepted.onApplied(index, id);
      if (lost !== undefined) this.#lose(lost, true);
    }
    if (this.#forwarded.size === 0) return;
    for (const lost of this.#forwarded.onApplied(term)) this.#lose(lost, true);
  }

  /** A snapshot took the place of all entries up to this one: what became of the proposals among them is not known. */
  onSnapshot(last: { readonly index: number; readonly term: number }): void {
    this.#accepted.forgetTo(last.index);
    this.#forwarded.forgetTo(last.term);
  }

  /** What is held is left to the table of proposals, which answers everybody who waits. */
  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.#held = [];
    this.#heldBytes = 0;
  }
}
