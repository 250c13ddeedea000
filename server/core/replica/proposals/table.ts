// This member's pending proposals and the clients that wait for them.

import type { Counter, Gauge, Metrics } from "../../../../lib/metrics.ts";
import type { Clock, Timer } from "../../../../lib/time/clock.ts";
import type { Command } from "../../state/command.ts";
import {
  type CommandEnvelope,
  decodeEnvelope,
  type ProposalId,
  principalOf,
  proposalIdOf,
  stampOf,
} from "../../state/command-codec.ts";
import type { ApplyOutcome } from "../../state/outcome.ts";
import { CommandDurations } from "../command-durations.ts";
import { ReplicaError } from "../errors.ts";

/** Receives the outcome of a proposal. Exactly one method is called, once, and it must not throw. */
export interface OutcomeWaiter {
  /** Called from the apply loop when the command has been applied. Must return quickly. */
  onOutcome(outcome: ApplyOutcome): void;
  onFailure(error: ReplicaError): void;
}

interface Waiting {
  readonly sequence: number;
  readonly command: Command;
  /** The encoded entry; undefined if the proposal must not be retried. */
  readonly data: Uint8Array | undefined;
  readonly waiter: OutcomeWaiter;
  readonly deadlineMs: number;
  /** Whether the entry is committed and is being applied incrementally. */
  isApplying: boolean;
}

/** Adapts an `OutcomeWaiter` callback to a promise. */
export function outcomeOf(start: (waiter: OutcomeWaiter) => void): Promise<ApplyOutcome> {
  return new Promise((resolve, reject) => start({ onOutcome: resolve, onFailure: reject }));
}

/** Interval for checking deadlines. There is no timer per request, so a timeout may be this late. */
const sweepMs = 250;
const minSlots = 256;

export class ProposalTable {
  readonly #proposer: number;
  readonly #clock: Clock;
  readonly #timeoutMs: number;
  readonly #pendingGauge: Gauge;
  readonly #failed: Counter;
  readonly #durations: CommandDurations;
  /**
   * Indexed by the low bits of the sequence number, which rarely collide because pending numbers are close together.
   */
  #slots: (Waiting | undefined)[] = Array.from({ length: minSlots }, () => undefined);
  #size = 0;
  #bytes = 0;
  #sequence = 0;
  /** A lower bound for the sequence numbers of pending proposals. */
  #oldest = 1;
  #timer: Timer | undefined;

  constructor(options: { proposer: number; clock: Clock; timeoutMs: number; metrics: Metrics }) {
    this.#proposer = options.proposer >>> 0;
    this.#clock = options.clock;
    this.#timeoutMs = options.timeoutMs;
    this.#pendingGauge = options.metrics.gauge("etcd_server_proposals_pending");
    this.#failed = options.metrics.counter("etcd_server_proposals_failed_total");
    this.#durations = new CommandDurations(options.metrics, "etcd_server_request_duration_seconds", (type) => ({
      type,
    }));
  }

  get size(): number {
    return this.#size;
  }

  /** Total size of the pending proposals that may be retried. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Whether this process made the proposal. */
  isOwn(id: ProposalId): boolean {
    return id.proposer === this.#proposer;
  }

  isWaiting(id: ProposalId): boolean {
    return id.proposer === this.#proposer && this.#get(id.sequence) !== undefined;
  }

  /** Returns the entry to retry, or undefined if the proposal is not pending or must not be retried. */
  dataOf(id: ProposalId): Uint8Array | undefined {
    return id.proposer === this.#proposer ? this.#get(id.sequence)?.data : undefined;
  }

  nextId(): ProposalId {
    this.#sequence = (this.#sequence + 1) >>> 0;
    return { proposer: this.#proposer, sequence: this.#sequence };
  }

  /**
   * Registers `waiter` for the command that was just proposed as `id`. It receives the outcome, or an error if the
   * outcome is unknown: `timed-out`, `stopped-waiting`, `leader-changed`.
   */
  wait(id: ProposalId, command: Command, waiter: OutcomeWaiter, data?: Uint8Array): void {
    this.#timer ??= this.#clock.setTimer(sweepMs, () => this.#sweep());
    const { sequence } = id;
    while (this.#slots[this.#slotOf(sequence)] !== undefined) this.#grow();
    const deadlineMs = this.#clock.nowMs() + this.#timeoutMs;
    this.#slots[this.#slotOf(sequence)] = { sequence, command, data, waiter, deadlineMs, isApplying: false };
    // A proposal can be registered long after its ID was assigned, so it may be older than all pending ones.
    if (((sequence - this.#oldest) | 0) < 0) this.#oldest = sequence;
    this.#size++;
    this.#bytes += data?.length ?? 0;
    this.#pendingGauge.set(this.#size);
  }

  #slotOf(sequence: number): number {
    return sequence & (this.#slots.length - 1);
  }

  #get(sequence: number): Waiting | undefined {
    const waiting = this.#slots[this.#slotOf(sequence)];
    return waiting?.sequence === sequence ? waiting : undefined;
  }

  #take(sequence: number): Waiting | undefined {
    const waiting = this.#get(sequence);
    if (waiting === undefined) return undefined;
    this.#slots[this.#slotOf(sequence)] = undefined;
    this.#size--;
    this.#bytes -= waiting.data?.length ?? 0;
    this.#pendingGauge.set(this.#size);
    return waiting;
  }

  #grow(): void {
    const slots = this.#slots;
    this.#slots = Array.from({ length: slots.length * 2 }, () => undefined);
    for (const waiting of slots) if (waiting !== undefined) this.#slots[this.#slotOf(waiting.sequence)] = waiting;
  }

  /** Returns the oldest pending proposal. */
  #first(): Waiting | undefined {
    if (this.#size === 0) {
      this.#oldest = (this.#sequence + 1) >>> 0;
      return undefined;
    }
    for (;;) {
      const waiting = this.#get(this.#oldest);
      if (waiting !== undefined) return waiting;
      this.#oldest = (this.#oldest + 1) >>> 0;
    }
  }

  /** Returns the command of a committed entry. For a pending local proposal, reuses the decoded command. */
  envelopeOf(data: Uint8Array): CommandEnvelope {
    const id = proposalIdOf(data);
    const waiting = id.proposer === this.#proposer ? this.#get(id.sequence) : undefined;
    return waiting === undefined
      ? decodeEnvelope(data)
      : { id, principal: principalOf(data), stamp: stampOf(data), command: waiting.command };
  }

  /** Marks a committed proposal as being applied incrementally. It no longer times out. */
  begin(id: ProposalId): void {
    const waiting = id.proposer === this.#proposer ? this.#get(id.sequence) : undefined;
    if (waiting !== undefined) waiting.isApplying = true;
  }

  isApplying(id: ProposalId): boolean {
    return id.proposer === this.#proposer && this.#get(id.sequence)?.isApplying === true;
  }

  /**
   * Delivers the outcome to the proposal's waiter, if there is one.
   *
   * @param nowMs The current time, if the caller has just read it.
   */
  resolve(id: ProposalId, outcome: ApplyOutcome, nowMs = this.#clock.nowMs()): void {
    const waiting = id.proposer === this.#proposer ? this.#take(id.sequence) : undefined;
    if (waiting === undefined) return;
    // As in etcd, a request succeeded if Raft processed it, even if the state machine rejected it.
    this.#durations.observe(waiting.command.kind, true, this.#ageMs(waiting, nowMs));
    waiting.waiter.onOutcome(outcome);
  }

  /** Fails the proposal's waiter, if there is one. */
  reject(id: ProposalId, error: ReplicaError): void {
    const waiting = this.#take(id.sequence);
    if (waiting === undefined) return;
    this.countFailure(waiting.command, this.#ageMs(waiting, this.#clock.nowMs()));
    waiting.waiter.onFailure(error);
  }

  /** Records a failed proposal in the metrics. Call it for a proposal that fails before it is registered here. */
  countFailure(command: Command, durationMs = 0): void {
    this.#failed.add(1);
    this.#durations.observe(command.kind, false, durationMs);
  }

  #ageMs({ deadlineMs }: Waiting, nowMs: number): number {
    return nowMs - (deadlineMs - this.#timeoutMs);
  }

  #sweep(): void {
    const nowMs = this.#clock.nowMs();
    const end = (this.#sequence + 1) >>> 0;
    for (let sequence = this.#first()?.sequence ?? end; sequence !== end; sequence = (sequence + 1) >>> 0) {
      const waiting = this.#get(sequence);
      // A command that is being applied will have an outcome. Timing it out would only make the client retry and add
      // load.
      if (waiting === undefined || waiting.isApplying) continue;
      if (waiting.deadlineMs > nowMs) break;
      this.reject({ proposer: this.#proposer, sequence }, new ReplicaError("timed-out"));
    }
    this.#timer = this.#size === 0 ? undefined : this.#clock.setTimer(sweepMs, () => this.#sweep());
  }

  /** Fails all waiters with `stopped-waiting`. Their proposals may still be applied. */
  close(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    const stopped = new ReplicaError("stopped-waiting");
    for (let waiting = this.#first(); waiting !== undefined; waiting = this.#first()) {
      this.reject({ proposer: this.#proposer, sequence: waiting.sequence }, stopped);
    }
  }
}
