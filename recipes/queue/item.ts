// A claimed queue item. It belongs to the consumer until it is settled or the consumer's session ends.

import { bytes, type Client, type Compare, compare, type Op, op, type Txn } from "../../sdk/index.ts";
import { sleep } from "../../sdk/internal/sleep.ts";
import { LockLostError, RecipeError, reasonOf } from "../errors.ts";
import { isRetryable, retryDelayMs } from "../internal/waiting.ts";
import type { Session } from "../session/session.ts";
import { dueAtOnce, type ItemRecord, type QueueLayout, recordText } from "./layout.ts";

/** The queue settings that an item needs. */
export interface ItemHome {
  readonly name: string;
  readonly client: Client;
  readonly layout: QueueLayout;
  /** Number of deliveries after which an item is dead-lettered. */
  readonly maxAttempts: number;
  /** Returns the redelivery delay in milliseconds after `failures` failures. */
  readonly retryMs: (failures: number) => number;
}

export interface Claimed {
  readonly record: ItemRecord;
  readonly value: Uint8Array;
  readonly session: Session;
  /** Create revision of the claim. */
  readonly token: bigint;
}

type AnyTxn = Txn<readonly Op<unknown>[], readonly Op<unknown>[]>;

/** Maximum stored length of a failure reason, in characters. */
const maxReason = 1000;
/** Ten years. */
const maxDelayMs = 315_360_000_000;

/**
 * An item taken from a queue. Settle it with {@link done}, {@link fail} or {@link release}. Settling is rejected after
 * the session has ended, because the item may have been redelivered.
 */
export class QueueItem<T = string> implements AsyncDisposable {
  /** The item ID, stable across deliveries. Use it as an idempotency key. */
  readonly id: string;
  /** The decoded value. */
  readonly value: T;
  /** The item's priority; lower values are delivered first. */
  readonly priority: number;
  /** Delivery number, starting at 1. */
  readonly attempt: number;
  /** Fencing token for writes to external resources. Increases with every delivery of the item. */
  readonly token: bigint;
  readonly #home: ItemHome;
  readonly #claimed: Claimed;
  #isSettled = false;

  /** @internal */
  constructor(home: ItemHome, claimed: Claimed, value: T) {
    this.#home = home;
    this.#claimed = claimed;
    this.id = claimed.record.id;
    this.value = value;
    this.priority = claimed.record.priority;
    this.attempt = claimed.record.failures + 1;
    this.token = claimed.token;
  }

  /**
   * Aborts when the session ends and the item will be redelivered. Reading `aborted` checks the session deadline first.
   */
  get signal(): AbortSignal {
    return this.#claimed.session.signal;
  }

  /** True once `done`, `fail` or `release` has been called. */
  get isSettled(): boolean {
    return this.#isSettled;
  }

  /**
   * Acknowledges the item and removes it from the queue. `txn` is committed atomically with the acknowledgment, so work
   * whose effects are all in `txn` takes effect exactly once.
   *
   * @throws {LockLostError} The claim was lost; nothing was written.
   * @throws {RecipeError} `CONFLICT` if a condition of `txn` failed (nothing was written and the item is still
   *   claimed), or if the item is already settled.
   */
  async done(txn: AnyTxn = this.#home.client.txn()): Promise<void> {
    await this.#settle(txn, [op.delete(this.#home.layout.reasonKey(this.id))]);
  }

  /**
   * Reports a failed attempt. The item is redelivered with exponential backoff, or dead-lettered after `maxAttempts`.
   *
   * @param reason Stored with the item, truncated to 1000 characters.
   * @param options `delayMs` overrides the redelivery delay, from 0 to ten years.
   * @throws {LockLostError} The claim was lost.
   */
  async fail(reason: unknown, options: { readonly delayMs?: number } = {}): Promise<void> {
    const { maxAttempts, retryMs } = this.#home;
    const delayMs = options.delayMs ?? retryMs(this.attempt);
    if (!(delayMs >= 0 && delayMs <= maxDelayMs)) {
      throw new RangeError(`invalid delayMs: expected a number from 0 to ${maxDelayMs}, got ${delayMs}`);
    }
    await this.#putBack(reason, this.attempt >= maxAttempts ? undefined : Math.round(Date.now() + delayMs));
  }

  /** @internal Dead-letters the item immediately, for failures that a redelivery cannot fix. */
  async deadLetter(reason: unknown): Promise<void> {
    await this.#putBack(reason, undefined);
  }

  /** Requeues the item for `dueMs`, or dead-letters it if `dueMs` is `undefined`. */
  async #putBack(reason: unknown, dueMs: number | undefined): Promise<void> {
    const { client, layout } = this.#home;
    const record = { ...this.#claimed.record, failures: this.attempt };
    const key = dueMs === undefined ? layout.poison + recordText(record) : layout.delayedKey(dueMs, record);
    const text = reason instanceof Error ? `${reason.name}: ${reason.message}` : reasonOf(reason);
    await this.#settle(client.txn(), [
      op.put(key, this.#claimed.value, { codec: bytes }),
      op.put(layout.reasonKey(this.id), text.slice(0, maxReason)),
    ]);
  }

  /**
   * Returns the item to the queue for immediate redelivery, without counting a failure.
   *
   * @throws {LockLostError} The claim was lost.
   */
  async release(): Promise<void> {
    const { layout } = this.#home;
    const key = layout.delayedKey(dueAtOnce, this.#claimed.record);
    await this.#settle(this.#home.client.txn(), [op.put(key, this.#claimed.value, { codec: bytes })]);
  }

  /** Releases the item unless it is settled. */
  async [Symbol.asyncDispose](): Promise<void> {
    if (!this.#isSettled) await this.release();
  }

  /** Returns a transaction condition that holds only while this delivery's claim exists. */
  ifOwner(): Compare {
    return compare(this.#claimKey).createRevision("==", this.token);
  }

  get #claimKey(): string {
    return this.#home.layout.claims + recordText(this.#claimed.record);
  }

  async #settle(txn: AnyTxn, ops: readonly Op<unknown>[]): Promise<void> {
    if (this.#isSettled)
      throw new RecipeError("CONFLICT", `item ${this.id} of queue ${this.#home.name} is already settled`);
    this.#isSettled = true;
    try {
      await this.#commit(txn, ops);
    } catch (error) {
      // Unless the claim was lost, the item is still ours and can be settled again.
      this.#isSettled = error instanceof LockLostError;
      throw error;
    }
  }

  async #commit(txn: AnyTxn, ops: readonly Op<unknown>[]): Promise<void> {
    const { session, record } = this.#claimed;
    const claimed = this.#home.layout.claimed + recordText(record);
    const settling = txn.if(this.ifOwner()).then(op.delete(this.#claimKey), op.delete(claimed), ...ops);
    let isUnanswered = false;
    for (let attempt = 1; ; attempt++) {
      try {
        session.throwIfLost();
        const { succeeded } = await settling.commit({ signal: session.signal });
        if (succeeded) return;
        const isOurs = await this.#isOurs(session);
        // Only we delete the claim while the session lives, so an earlier attempt succeeded.
        if (!isOurs && isUnanswered) return;
        if (!isOurs) throw this.#lost(undefined);
        throw new RecipeError(
          "CONFLICT",
          `failed to acknowledge item ${this.id} of queue ${this.#home.name}: a transaction condition failed`,
        );
      } catch (error) {
        if (error instanceof RecipeError && error.code !== "SESSION_LOST") throw error;
        if (session.lost !== undefined) throw this.#lost(session.lost);
        if (!isRetryable(error)) throw error;
        isUnanswered ||= error.outcome === "unknown";
        await sleep(retryDelayMs(attempt), session.signal);
      }
    }
  }

  async #isOurs(session: Session): Promise<boolean> {
    const [claim] = await this.#home.client.kv.keys(this.#claimKey, { signal: session.signal });
    return claim?.createRevision === this.token;
  }

  #lost(cause: unknown): LockLostError {
    const reason = cause === undefined ? "deleted" : "session";
    return new LockLostError("queue item", `${this.#home.name} ${this.id}`, this.token, reason, { cause });
  }
}
