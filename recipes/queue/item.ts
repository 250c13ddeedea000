// A claimed queue item. It belongs to the consumer until it is settled or the consumer's session ends.

import { Canceler, onAbort } from "../../lib/async/abort.ts";
import { createDeadlineSignal, type DeadlineSignal, formatLeaseId, toMs } from "../../sdk/for-recipes.ts";
import {
  type CallOptions,
  type Compare,
  compare,
  type Duration,
  IndeterminateError,
  InvalidArgumentError,
  type Op,
  op,
  QuorateError,
  type Txn,
} from "../../sdk/index.ts";
import { checkCallOptions } from "../../sdk/internal/options.ts";
import { OwnershipLostError, reasonOf } from "../errors.ts";
import { keepTrying } from "../internal/background.ts";
import { describeFailure } from "../internal/describe-failure.ts";
import { anySignal, isRetryable, retryWithLimit, type WaitDeadline, waitForCluster } from "../internal/waiting.ts";
import { lenientText } from "../ownership/contenders.ts";
import { rejectElseWrites } from "../ownership/guarded-commit.ts";
import type { Session } from "../session/session.ts";
import type { QueueContext } from "./context.ts";
import { dueImmediately, type ItemRecord, type QueueLayout, recordText } from "./layout.ts";

export interface Claim {
  readonly record: ItemRecord;
  readonly value: Uint8Array;
  readonly layout: QueueLayout;
  readonly session: Session;
  /** Create revision of the claim. */
  readonly revision: bigint;
  readonly token: bigint;
  /** Reports that the item is no longer held. Idempotent. */
  readonly end: () => void;
}

/** A claim of the next item that is sent within an acknowledgement, so that the two take one write. */
export interface Successor {
  /** Sends `txn` once, together with the claim. Returns whether it was applied. */
  commitWith(txn: Txn<readonly Op<unknown>[], readonly Op<unknown>[]>): Promise<boolean>;
  /**
   * Passes the next item to a pending take, or releases it if there is none. Call it once, when the acknowledgement has
   * ended in any way. Later items wait for this one.
   */
  deliver(): void;
}

/** Starts a claim under `session`, if the next item is known. */
export type SuccessorSource = (session: Session) => Successor | undefined;

type Settlement = "done" | "fail" | "deadLetter" | "release";

/** Maximum stored length of a failure reason, in characters. */
const maxReason = 1000;
/** Ten years. */
const maxDelayMs = 315_360_000_000;

/** Converts and validates the option `delay`. A negative number, as from `dueMs - Date.now()`, means now. */
export function toDelayMs(delay: Duration): number {
  const ms = toMs(typeof delay === "number" ? Math.max(delay, 0) : delay, "delay");
  if (ms > maxDelayMs) throw new InvalidArgumentError(`invalid delay: expected at most ${maxDelayMs} ms, got ${ms}`);
  return ms;
}

/** For settling in the background: an item whose settlement timed out would stay claimed as long as the session lives. */
export const whileSessionLives = { timeout: Number.POSITIVE_INFINITY } as const;

/**
 * An item taken from a queue. Settle it with {@link done}, {@link fail}, {@link deadLetter} or {@link release}. Settling
 * is rejected after the session has ended, because the item may have been redelivered.
 *
 * All of them retry while the cluster is unavailable. If `timeout` elapses or `signal` aborts, they reject with
 * `TimeoutError` or `AbortError`, whose `outcome` is `unknown` if the request was sent. The call can then be repeated.
 */
export class QueueItem<T = string> implements AsyncDisposable {
  /** The ID that the producer gave or received, stable across deliveries. Use it as an idempotency key. */
  readonly id: string;
  /** The decoded value. */
  readonly value: T;
  /** The item's priority; lower values are delivered first. */
  readonly priority: number;
  /** Delivery number, starting at 1. Deliveries that ended with {@link release} are not counted. */
  readonly attempt: number;
  /**
   * Fencing token for writes to external resources. Each delivery of the queue has its own, which is higher than those of
   * the items that were claimed before. It is not a revision, so do not compare it with the token of a lock.
   */
  readonly token: bigint;
  readonly #context: QueueContext;
  readonly #claim: Claim;
  #signal: DeadlineSignal | undefined;
  readonly #interruption = new Canceler();
  #isSettled = false;
  /** Set once the consumer's `runTimeout` has elapsed. */
  #timeoutError: Error | undefined;
  /** The settlement in flight. Never rejects, but resolves with the error if it fails. */
  #settling: Promise<{ readonly error: unknown } | undefined> | undefined;
  /** The settlements that were sent without a response. */
  readonly #unconfirmed = new Set<Settlement>();
  #endHold: (() => void) | undefined;
  /** Set from {@link acknowledge} until its first request. */
  #successorSource: SuccessorSource | undefined;

  /** @internal */
  constructor(context: QueueContext, claim: Claim, value: T) {
    this.#context = context;
    this.#claim = claim;
    this.id = claim.record.id;
    this.value = value;
    this.priority = claim.record.priority;
    this.attempt = claim.record.failures + 1;
    this.token = claim.token;
  }

  /**
   * Aborts when the item will be redelivered: the session has ended, the consumer's `runTimeout` has elapsed, or the
   * consumer or the service was closed and its grace period has elapsed. Reading `aborted` checks the session deadline first.
   */
  get signal(): AbortSignal {
    return this.#deadlineSignal.signal;
  }

  /** True once `done`, `fail`, `deadLetter` or `release` has been called, unless that call failed and can be repeated. */
  get isSettled(): boolean {
    return this.#isSettled;
  }

  /**
   * Acknowledges the item and removes it from the queue. While the store is out of space, this still succeeds, but
   * `idRetention` does not apply to the item and a warning is emitted.
   *
   * @throws {OwnershipLostError} The claim was lost; nothing was written.
   * @throws {QuorateError} `FAILED_PRECONDITION` if the item is already settled.
   */
  done(options?: CallOptions): Promise<void>;
  /**
   * Acknowledges the item atomically with `txn`, so work whose effects are all in `txn` takes effect exactly once.
   * With the default `--max-txn-ops`, `txn` can have 124 operations, because the queue adds up to four.
   *
   * @throws {InvalidArgumentError} `txn` writes in its `else` branch.
   * @throws {OwnershipLostError} The claim was lost; nothing was written.
   * @throws {QuorateError} `CONFLICT` if a condition of `txn` failed (nothing was written and the item is still
   *   claimed), or `FAILED_PRECONDITION` if the item is already settled.
   */
  done(txn: Txn<readonly Op<unknown>[], readonly Op<unknown>[]>, options?: CallOptions): Promise<void>;
  async done(
    first?: Txn<readonly Op<unknown>[], readonly Op<unknown>[]> | CallOptions,
    second: CallOptions = {},
  ): Promise<void> {
    const { client, idLeases } = this.#context;
    const [txn, options] = first !== undefined && "commit" in first ? [first, second] : [client.txn(), first ?? second];
    rejectElseWrites(txn);
    const { layout, record } = this.#claim;
    await this.#settle("done", options, async (deadline) => {
      const forgetting = txn.then(...layout.forget(record));
      if (idLeases === undefined || !record.hasCustomId) return this.#commit("done", forgetting, deadline);
      try {
        await this.#commitAndRetainId(txn, idLeases, deadline);
      } catch (error) {
        if (!(error instanceof QuorateError) || error.code !== "NO_SPACE") throw error;
        // A full store rejects the put that retains the ID, but accepts deletes, which free space.
        await this.#commit("done", forgetting, deadline);
        const text = `failed to retain the ID of ${this.#subject}: ${error.message}; the item is done, but its ID can be added again`;
        this.#context.warn(text, error);
      }
    });
  }

  async #commitAndRetainId(
    txn: Txn<readonly Op<unknown>[], readonly Op<unknown>[]>,
    idLeases: NonNullable<QueueContext["idLeases"]>,
    deadline: WaitDeadline,
  ) {
    const { layout, record } = this.#claim;
    // The lease may have been revoked. If a new one does not help, the error is about a lease in `txn`.
    for (let attempt = 1; ; attempt++) {
      const leaseId = await idLeases.current(deadline);
      const retain = [op.delete(layout.reasonKey(record)), op.put(layout.idKey(record.id), "", { leaseId })];
      try {
        return await this.#commit("done", txn.then(...retain), deadline);
      } catch (error) {
        if (attempt > 1 || !(await idLeases.isCauseOf(error, leaseId, layout.idKey(record.id), deadline))) throw error;
        idLeases.forget(leaseId);
      }
    }
  }

  /**
   * Reports a failed attempt. The item is redelivered with exponential backoff, or dead-lettered after `retry.maxAttempts`.
   *
   * @param reason Stored with the item, truncated to 1000 characters. Of the causes of an error, only the names and codes are stored.
   * @throws {OwnershipLostError} The claim was lost.
   */
  async fail(
    reason: unknown,
    options: {
      /** Delay before the redelivery, at most ten years. Default: the queue's backoff. */
      readonly delay?: Duration | undefined;
    } & CallOptions = {},
  ): Promise<void> {
    const waitOptions = checkCallOptions(options, ["delay"]);
    const { maxAttempts, retryMs } = this.#context;
    const dueMs = this.#dueAfter(options.delay ?? retryMs(this.attempt));
    await this.#fail("fail", reason, this.attempt >= maxAttempts ? undefined : dueMs, waitOptions);
  }

  /**
   * Fails the item permanently: it becomes a dead letter without further attempts. Use it for a failure that a redelivery
   * cannot fix, such as an invalid address. A consumer's handler may call this and then return.
   *
   * @param reason Stored as by {@link fail}.
   * @throws {OwnershipLostError} The claim was lost.
   */
  async deadLetter(reason: unknown, options: CallOptions = {}): Promise<void> {
    await this.#fail("deadLetter", reason, undefined, options);
  }

  /**
   * Postpones the item without counting an attempt, for example after an HTTP 429 response. It is redelivered after
   * `delay`, behind the items of its priority that are ready now. A consumer's handler may call this and then return.
   * After the consumer's `runTimeout`, it counts an attempt, so that an item that always hangs becomes a dead letter.
   *
   * @throws {OwnershipLostError} The claim was lost.
   */
  async release(
    options: {
      /** Delay before the redelivery, at most ten years. Default: the queue's `retry.backoff`. */
      readonly delay?: Duration | undefined;
    } & CallOptions = {},
  ): Promise<void> {
    if (this.#timeoutError !== undefined) return this.fail(this.#timeoutError, options);
    const waitOptions = checkCallOptions(options, ["delay"]);
    const dueMs = this.#dueAfter(options.delay ?? this.#context.retryMs(1));
    await this.#release({ ...this.#claim.record, undecodableSinceMs: undefined }, dueMs, waitOptions);
  }

  /** Releases the item unless it is settled. */
  async [Symbol.asyncDispose](): Promise<void> {
    if (!this.#isSettled) await this.release();
  }

  /**
   * @internal Makes closing the service wait until the item is settled. It is for an item without a consumer.
   * @throws {ClosedError} The service no longer waits for new items.
   */
  hold(): void {
    const { session } = this.#claim;
    const interrupt = (reason: Error): void => this.abort(reason);
    const end = session.client.work.hold({ label: this.#subject, leaseId: session.id, isNewWork: true, interrupt });
    const stopListening = onAbort(session.ended, end);
    this.#endHold = () => {
      stopListening();
      end();
    };
  }

  /** @internal Like {@link done} without a time limit. The first request also carries the claim of a successor. */
  async acknowledge(successorSource: SuccessorSource): Promise<void> {
    this.#successorSource = successorSource;
    try {
      await this.done(whileSessionLives);
    } finally {
      this.#successorSource = undefined;
    }
  }

  /** @internal Returns a transaction condition that holds only while this delivery's claim exists. */
  ifOwner(): Compare {
    return compare(this.#claimKey).createRevision("==", this.#claim.revision);
  }

  /** @internal Postpones an item that has been undecodable since `sinceMs`, without counting an attempt. */
  async postponeUndecodable(sinceMs: number, delayMs: number): Promise<void> {
    const record = { ...this.#claim.record, undecodableSinceMs: sinceMs };
    await this.#release(record, this.#dueAfter(delayMs), whileSessionLives);
  }

  /**
   * @internal Returns the item to the head of the queue, unless a settlement in flight succeeds. Failures become
   * warnings.
   */
  async abandon(): Promise<void> {
    if (this.#settling !== undefined) await this.#settling;
    if (this.#isSettled) return;
    await this.#release(this.#claim.record, dueImmediately, whileSessionLives).catch((error) => {
      const text = `failed to release ${this.#subject}: ${reasonOf(error)}; it is redelivered when the session ends`;
      this.#context.warn(text, error);
    });
  }

  /** @internal Waits for a settlement that a handler has not awaited. Rejects if it fails and leaves the item claimed. */
  async awaitSettlement(): Promise<void> {
    const failure = await this.#settling;
    if (failure !== undefined && !this.#isSettled) throw failure.error;
  }

  /**
   * @internal Repeats `settle` until the item is settled or `signal` aborts. Even permanent errors, such as a full store,
   * are retried, because the item would otherwise stay claimed as long as the session lives.
   */
  async requeue(settle: () => Promise<void>, signal?: AbortSignal): Promise<void> {
    // The item counts as settled while a settlement is in flight, but that one may still fail.
    if (this.#settling !== undefined) await this.#settling;
    const { client, warn } = this.#context;
    const action = `requeue ${this.#subject}`;
    const shouldRetry = (): boolean => !this.#isSettled;
    try {
      await keepTrying(client, async () => this.#isSettled || settle(), {
        action,
        warn,
        signal,
        shouldRetry,
        ref: true,
      });
    } catch (error) {
      // If it counts as settled, its claim is gone, so it is redelivered at once.
      if (!this.#isSettled)
        warn(`failed to ${action}: ${reasonOf(error)}; it is redelivered when the session ends`, error);
    }
  }

  /** @internal Aborts {@link signal} because the consumer's `runTimeout` has elapsed. */
  timeOut(error: Error): void {
    this.#timeoutError = error;
    this.abort(error);
  }

  /** @internal Aborts {@link signal}. */
  abort(reason: Error): void {
    this.#interruption.abort(reason);
    this.#signal?.abort(reason);
  }

  /**
   * @internal Calls `callback` when {@link signal} aborts or would, without creating it. Returns a function that removes it.
   */
  onAbort(callback: () => void): () => void {
    const aborted = anySignal(this.#interruption, this.#claim.session.ended);
    onAbort(aborted, callback);
    return aborted.stop;
  }

  /** Created on first use, because most handlers do not need it. */
  get #deadlineSignal(): DeadlineSignal {
    if (this.#signal !== undefined) return this.#signal;
    const { signal } = this.#claim.session;
    this.#signal = createDeadlineSignal(this.#checkSession);
    if (this.#interruption.aborted) this.#signal.abort(this.#interruption.reason as Error);
    if (!this.#isSettled || this.#settling !== undefined) signal.addEventListener("abort", this.#checkSession);
    return this.#signal;
  }

  readonly #checkSession = (): void => {
    const { signal } = this.#claim.session;
    if (signal.aborted) this.#signal?.abort(signal.reason);
  };

  get #claimKey(): string {
    return this.#claim.layout.claims + recordText(this.#claim.record);
  }

  get #subject(): string {
    return `item ${this.id} of queue ${this.#context.name}`;
  }

  #dueAfter(delay: Duration): number {
    return Math.floor(this.#context.client.clock.wallMs() + toDelayMs(delay));
  }

  async #release(record: ItemRecord, dueMs: number, options: CallOptions): Promise<void> {
    const { layout, value } = this.#claim;
    const txn = this.#context.client.txn().then(...layout.store(layout.delayedKey(dueMs, record), record, value));
    await this.#settle("release", options, (deadline) => this.#commit("release", txn, deadline));
  }

  /** Requeues the item for `dueMs`, or dead-letters it if `dueMs` is `undefined`. */
  async #fail(kind: Settlement, reason: unknown, dueMs: number | undefined, options: CallOptions): Promise<void> {
    const { layout, value } = this.#claim;
    // The handler failed without crashing the process, so the item is no longer suspected of causing crashes.
    const record = { ...this.#claim.record, failures: this.attempt, isSuspect: false, undecodableSinceMs: undefined };
    const key = dueMs === undefined ? layout.deadLetterKey(record) : layout.delayedKey(dueMs, record);
    // The default codec rejects lone surrogates, which a truncated text may contain.
    const putReason = op.put(layout.reasonKey(record), describeFailure(reason, maxReason), { codec: lenientText });
    const txn = this.#context.client.txn().then(...layout.store(key, record, value), putReason);
    await this.#settle(kind, options, (deadline) => this.#commit(kind, txn, deadline));
  }

  async #settle(kind: Settlement, options: CallOptions, work: (deadline: WaitDeadline) => Promise<void>) {
    if (this.#isSettled) throw new QuorateError("FAILED_PRECONDITION", `${this.#subject} is already settled`);
    this.#isSettled = true;
    const { session, end } = this.#claim;
    const subject = `${kind}() of ${this.#subject}`;
    const settling = waitForCluster(this.#context.client, subject, options, work);
    const onEnd = (isSettled: boolean): void => {
      this.#settling = undefined;
      this.#isSettled = isSettled;
      if (!isSettled) return;
      if (this.#signal !== undefined) session.signal.removeEventListener("abort", this.#checkSession);
      end();
      this.#endHold?.();
    };
    this.#settling = settling.then(
      () => {
        onEnd(true);
        return undefined;
      },
      (error) => {
        // Unless the claim was lost, the item is still ours and can be settled again.
        onEnd(error instanceof OwnershipLostError || session.lost !== undefined);
        return { error };
      },
    );
    await settling;
  }

  async #commit(
    kind: Settlement,
    txn: Txn<readonly Op<unknown>[], readonly Op<unknown>[]>,
    deadline: WaitDeadline,
  ): Promise<void> {
    const { session, record, layout } = this.#claim;
    const claimed = layout.claimed + recordText(record);
    const settling = txn.if(this.ifOwner()).then(op.delete(this.#claimKey), op.delete(claimed));
    using limit = anySignal(session.ended, deadline.over);
    const attempt = async (): Promise<"settled" | "held" | "gone"> => {
      session.throwIfLost();
      const successor = this.#successorSource?.(session);
      this.#successorSource = undefined;
      if (successor !== undefined && (await successor.commitWith(settling).catch(onJointFailure))) return "settled";
      if ((await settling.commit({ signal: limit })).succeeded) return "settled";
      const [claim] = await this.#context.client.kv.keys(this.#claimKey, { signal: limit.signal });
      if (claim?.createRevision === this.#claim.revision) return "held";
      // The claim also disappears with its lease, which the session may not have noticed yet.
      if (
        this.#unconfirmed.size > 0 &&
        (await this.#context.client.lease.timeToLive(session.id, { signal: limit.signal })) === undefined
      ) {
        session.markNotFound(`lease ${formatLeaseId(session.id)} not found`, undefined);
        session.throwIfLost();
      }
      return "gone";
    };
    const onFailure = (error: unknown): void => {
      if (error instanceof QuorateError && error.outcome === "unknown") this.#unconfirmed.add(kind);
      if (session.lost === undefined) return;
      if (this.#unconfirmed.size === 0) throw this.#lostError(session.lost);
      const text = `failed to confirm ${kind}() of ${this.#subject}: ${session.lost.message}; the item is redelivered unless the write was applied`;
      throw new IndeterminateError(text, { cause: session.lost });
    };
    // The claim may be at fault, as in a full store. Each half is sent again alone, and then reports its own error.
    const onJointFailure = (error: unknown): false => {
      if (isRetryable(error)) throw error;
      onFailure(error);
      return false;
    };
    const outcome = await retryWithLimit(deadline, limit, attempt, onFailure);
    if (outcome === "held") {
      throw new QuorateError("CONFLICT", `failed to acknowledge ${this.#subject}: a transaction condition failed`);
    }
    // Only this process deletes the claim while the session lives, so an unconfirmed attempt has succeeded.
    const wasApplied = this.#unconfirmed.has(kind) && this.#unconfirmed.size === 1;
    if (outcome === "gone" && !wasApplied) throw this.#lostError(undefined);
  }

  #lostError(cause: unknown): OwnershipLostError {
    const reason = cause === undefined ? "deleted" : "session";
    return new OwnershipLostError("queue item", `${this.#context.name} ${this.id}`, this.token, reason, { cause });
  }
}
