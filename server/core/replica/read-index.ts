// Implements linearizable reads: waits until this member has applied every write that was acknowledged before the read
// started (Raft dissertation §6.4). Reads in the same event loop turn share one round trip to a quorum.

import type { Counter, Metrics } from "../../../lib/metrics.ts";
import type { Clock, Timer } from "../../../lib/time/clock.ts";
import type { RawNode } from "../raft/raw-node.ts";
import type { ReadState } from "../raft/ready.ts";
import type { EntryId } from "../raft/types.ts";
import { ReplicaError } from "./errors.ts";

export interface ReadIndexOptions {
  readonly node: Pick<RawNode, "readIndex">;
  readonly clock: Clock;
  readonly metrics: Metrics;
  readonly timeoutMs: number;
  /** The last applied entry. */
  readonly applied: () => EntryId;
  /**
   * Whether this member is the leader and only member, and has applied an entry of its term. Every acknowledged write
   * has then been applied here, so reads need no round trip.
   */
  readonly isSingleMemberLeader: () => boolean;
  /** Schedules an iteration of the ready loop, which calls {@link ReadIndex.request}. */
  readonly schedule: () => void;
}

/** Reads that share one ReadIndex request. */
interface Batch {
  readonly deferred: PromiseWithResolvers<void>;
  readonly deadlineMs: number;
  /** Whether the batch has been counted as slow. */
  isSlow: boolean;
}

/** Once an entry of a later term is applied, so is everything that was ever committed in the read's term. */
const isCovered = (read: EntryId, applied: EntryId): boolean => read.index <= applied.index || read.term < applied.term;

/** Interval for checking deadlines. A batch that has no response after this long is counted as slow, as in etcd. */
const checkMs = 500;

export class ReadIndex {
  readonly #options: ReadIndexOptions;
  readonly #slow: Counter;
  readonly #failed: Counter;
  /** Reads for which no request has been sent yet. */
  #unrequested: Batch | undefined;
  /**
   * Reads that wait for a response, keyed by the ID of their request. A request stays valid however long its response
   * takes, which on a slow link is longer than any retry interval. Raft repeats it under the same ID in case it was lost.
   */
  readonly #requested = new Map<number, Batch>();
  /** Confirmed reads that wait for their index to be applied. */
  #confirmed: { readonly read: EntryId; readonly batch: Batch }[] = [];
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(options: ReadIndexOptions) {
    this.#options = options;
    this.#slow = options.metrics.counter("etcd_server_slow_read_indexes_total");
    this.#failed = options.metrics.counter("etcd_server_read_indexes_failed_total");
  }

  /**
   * Resolves once a local read is linearizable. Returns undefined if it already is, which avoids an await.
   *
   * @throws ReplicaError `timed-out`, `stopped`
   */
  barrier(): Promise<void> | undefined {
    if (this.#options.isSingleMemberLeader()) return undefined;
    if (this.#isClosed) return Promise.reject(new ReplicaError("stopped"));
    if (this.#unrequested === undefined) {
      const deadlineMs = this.#options.clock.nowMs() + this.#options.timeoutMs;
      this.#unrequested = { deferred: Promise.withResolvers<void>(), deadlineMs, isSlow: false };
      this.#options.schedule();
      this.#timer ??= this.#options.clock.setTimer(checkMs, () => this.#onTimer());
    }
    return this.#unrequested.deferred.promise;
  }

  /** Sends one request for all reads that arrived since the last one. Called by the ready loop. */
  request(): void {
    const batch = this.#unrequested;
    if (batch === undefined) return;
    const outcome = this.#options.node.readIndex();
    // Without a leader, the reads keep waiting and the timer retries.
    if (outcome.kind === "rejected") return;
    this.#unrequested = undefined;
    this.#requested.set(outcome.id, batch);
  }

  onReadStates(states: readonly ReadState[]): void {
    for (const state of states) {
      const batch = this.#requested.get(state.id);
      if (batch === undefined) continue;
      this.#requested.delete(state.id);
      if (state.kind === "dropped") this.#requestAgain(batch);
      else if (isCovered(state, this.#options.applied())) batch.deferred.resolve();
      else this.#confirmed.push({ read: state, batch });
    }
  }

  onApplied(): void {
    if (this.#confirmed.length === 0) return;
    const applied = this.#options.applied();
    const ready = this.#confirmed.filter(({ read }) => isCovered(read, applied));
    this.#confirmed = this.#confirmed.filter(({ read }) => !isCovered(read, applied));
    for (const { batch } of ready) batch.deferred.resolve();
  }

  /** Retries a batch whose request Raft has dropped because the leader changed. */
  #requestAgain(batch: Batch): void {
    const joined = this.#unrequested;
    if (joined === undefined) this.#unrequested = batch;
    else joined.deferred.promise.then(batch.deferred.resolve, batch.deferred.reject);
    this.#options.schedule();
  }

  #onTimer(): void {
    this.#timer = undefined;
    const nowMs = this.#options.clock.nowMs();
    for (const [id, batch] of this.#requested) {
      this.#countIfSlow(batch, nowMs);
      if (batch.deadlineMs > nowMs) continue;
      this.#requested.delete(id);
      this.#fail(batch, "timed-out");
    }
    const waiting = this.#unrequested;
    if (waiting !== undefined) this.#countIfSlow(waiting, nowMs);
    if (waiting !== undefined && waiting.deadlineMs <= nowMs) {
      this.#unrequested = undefined;
      this.#fail(waiting, "timed-out");
    } else if (waiting !== undefined) this.#options.schedule();
    const late = this.#confirmed.filter(({ batch }) => batch.deadlineMs <= nowMs);
    this.#confirmed = this.#confirmed.filter(({ batch }) => batch.deadlineMs > nowMs);
    for (const { batch } of late) this.#fail(batch, "timed-out");
    if (this.#unrequested !== undefined || this.#requested.size > 0 || this.#confirmed.length > 0) {
      this.#timer = this.#options.clock.setTimer(checkMs, () => this.#onTimer());
    }
  }

  #countIfSlow(batch: Batch, nowMs: number): void {
    if (batch.isSlow || nowMs < batch.deadlineMs - this.#options.timeoutMs + checkMs) return;
    batch.isSlow = true;
    this.#slow.add(1);
  }

  #fail(batch: Batch, code: "timed-out" | "stopped"): void {
    this.#failed.add(1);
    batch.deferred.reject(new ReplicaError(code));
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    const batches = [this.#unrequested, ...this.#requested.values(), ...this.#confirmed.map(({ batch }) => batch)];
    this.#unrequested = undefined;
    this.#requested.clear();
    this.#confirmed = [];
    for (const batch of batches) if (batch !== undefined) this.#fail(batch, "stopped");
  }
}
