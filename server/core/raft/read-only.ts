// ReadIndex: linearizable reads without writing to the log (dissertation §6.4). Contains the leader's queue of reads
// that wait for a quorum, and each member's list of its own pending reads.
import type { ReadState } from "./ready.ts";
import type { MemberId } from "./types.ts";

/** A read issued by the leader itself or by a follower. */
export type ReadRequest = { readonly from: MemberId; readonly session: number; readonly id: number };

/** A read, its read index, and the first heartbeat round that can confirm it. */
type QueuedRead = { readonly request: ReadRequest; readonly index: number; readonly round: number };

/**
 * The leader's pending reads. Round numbers are never reused. A read is confirmed when a quorum acknowledges a round
 * that started *after* the read arrived. That proves that no other leader had been elected, so the read index covers
 * every write acknowledged before the read. Responses to earlier rounds never confirm it, however late they arrive.
 */
export class ReadQueue {
  /** The latest round that was started. */
  round = 0;
  /** Reads that arrived before the leader committed an entry in its term, when its commit index may be stale (§6.4). */
  #early: ReadRequest[] = [];
  #queue: QueuedRead[] = [];

  get length(): number {
    return this.#early.length + this.#queue.length;
  }

  /** Whether any read is waiting for a round that has not been started. */
  get roundDue(): boolean {
    return this.#queue.length > 0 && (this.#queue.at(-1) as QueuedRead).round > this.round;
  }

  add(request: ReadRequest, commit: number, termCommitted: boolean): void {
    if (!termCommitted) this.#early.push(request);
    else this.#enqueue(request, commit);
  }

  /** Queues the early reads, now that the leader has committed an entry in its term. */
  termCommitted(commit: number): void {
    for (const request of this.#early) this.#enqueue(request, commit);
    this.#early = [];
  }

  /** Starts a round for all queued reads and returns its number. */
  startRound(): number {
    return ++this.round;
  }

  /** Removes and returns the reads that are confirmed once a quorum has acknowledged `round`. */
  confirmedTo(round: number): readonly { readonly request: ReadRequest; readonly index: number }[] {
    const waiting = this.#queue.findIndex((read) => read.round > round);
    return this.#queue.splice(0, waiting === -1 ? this.#queue.length : waiting);
  }

  /** Drops all reads; each requester's own node reports or retries them. The round counter is kept. */
  clear(): void {
    this.#early = [];
    this.#queue = [];
  }

  #enqueue(request: ReadRequest, index: number): void {
    this.#queue.push({ request, index, round: this.round + 1 });
  }
}

/** This member's own pending reads. IDs increase and are never reused within a session. */
export class LocalReads {
  /** Changes with each restart, so that a response to a read from before the restart confirms nothing. */
  readonly session: number;
  #idLast = 0;
  /** The latest ID sent to a leader. */
  #idSent = 0;
  /** The value of `#idSent` at the previous call of `retryUnanswered`. */
  #idWatched = 0;
  #open: number[] = [];
  #states: ReadState[] = [];

  constructor(session: number) {
    this.session = session;
  }

  get openCount(): number {
    return this.#open.length;
  }

  get hasStates(): boolean {
    return this.#states.length > 0;
  }

  /** Starts a read and returns its ID. */
  open(): number {
    const id = ++this.#idLast;
    this.#open.push(id);
    return id;
  }

  /** Returns the ID of the latest read if it has not been sent. A request for it covers all earlier reads. */
  takeUnsent(): number | undefined {
    const newest = this.#open.at(-1);
    if (newest === undefined || newest <= this.#idSent) return undefined;
    this.#idSent = newest;
    return newest;
  }

  /**
   * Call periodically. If the latest request has been pending since the previous call, it or its response may have been
   * lost, so it is sent again. The reads keep their IDs: every request was sent after they were issued, so a response
   * to any of them is valid.
   */
  retryUnanswered(): void {
    if (this.#open.length > 0 && this.#idSent > 0 && this.#idSent === this.#idWatched) this.#idSent = 0;
    this.#idWatched = this.#idSent;
  }

  /** Whether a pending read has not been sent to the leader. */
  get hasUnsent(): boolean {
    return this.#open.length > 0 && (this.#open.at(-1) as number) > this.#idSent;
  }

  /** Confirms all pending reads up to `id` with the read index `index`, from the leader of `term`. */
  confirmed(session: number, id: number, { index, term }: { readonly index: number; readonly term: number }): void {
    if (session !== this.session) return;
    const rest = this.#open.findIndex((open) => open > id);
    for (const open of this.#open.splice(0, rest === -1 ? this.#open.length : rest))
      this.#states.push({ kind: "confirmed", id: open, index, term });
  }

  /** Drops all pending reads after a change of leader or term. */
  dropAll(): void {
    for (const id of this.#open) this.#states.push({ kind: "dropped", id });
    this.#open = [];
  }

  takeStates(): readonly ReadState[] {
    const states = this.#states;
    if (states.length > 0) this.#states = [];
    return states;
  }
}
