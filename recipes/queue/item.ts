// An item that somebody has taken from a queue and works at. It is theirs until they say how it went, or their session ends.
import { bytes, type Client, type Compare, compare, type Op, op, type Txn } from "../../sdk/index.ts";
import { LockLostError, RecipeError, reasonOf } from "../errors.ts";
import { mayPass, pauseMs, sleep } from "../internal/waiting.ts";
import type { Session } from "../session/session.ts";
import { dueAtOnce, type ItemRecord, type QueueLayout, recordText } from "./layout.ts";

/** What an item needs to know of the queue it came from. */
export interface ItemHome {
  readonly name: string;
  readonly client: Client;
  readonly layout: QueueLayout;
  /** Deliveries after which an item counts as poison. */
  readonly maxAttempts: number;
  /** Milliseconds until the next delivery after so many failures. */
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

/** Longest text that is kept of a failure. */
const reasonMax = 1000;
/** Longest delay: ten years. */
const delayMaxMs = 315_360_000_000;

/**
 * An item that was taken from a queue. Say how it went with `done` or `fail`; what is said after the session has ended is
 * refused, since somebody else may have the item by then.
 */
export class QueueItem<T = string> implements AsyncDisposable {
  readonly id: string;
  readonly value: T;
  readonly priority: number;
  /** 1 for the first delivery. */
  readonly attempt: number;
  /** Grows with every delivery of the item: a fencing token for what is written elsewhere. */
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

  /** Aborts when the session ends: somebody else will get the item. Reading `aborted` looks at the clock first. */
  get signal(): AbortSignal {
    return this.#claimed.session.signal;
  }

  /** True once `done`, `fail` or `release` has been called. */
  get isSettled(): boolean {
    return this.#isSettled;
  }

  /**
   * The item is done and goes. What is written with `txn` is written together with that, or not at all: so work that is all in
   * this store is done exactly once, whatever dies.
   *
   * @throws {LockLostError} It is not ours any more; nothing was written.
   * @throws {RecipeError} `CONFLICT`: a condition of `txn` does not hold; nothing was written, and the item is still ours.
   */
  async done(txn: AnyTxn = this.#home.client.txn()): Promise<void> {
    await this.#settle(txn, [op.delete(this.#home.layout.reasonKey(this.id))]);
  }

  /**
   * The item could not be done. It is delivered again after a while, longer each time, or put aside as poison when that has
   * happened too often. `reason` is kept with it.
   *
   * @throws {LockLostError} It is not ours any more.
   */
  async fail(reason: unknown, options: { readonly delayMs?: number } = {}): Promise<void> {
    const { maxAttempts, retryMs } = this.#home;
    const delayMs = options.delayMs ?? retryMs(this.attempt);
    if (!(delayMs >= 0 && delayMs <= delayMaxMs)) {
      throw new RangeError(`delayMs: expected a number from 0 to ${delayMaxMs}, found ${delayMs}`);
    }
    await this.#putBack(reason, this.attempt >= maxAttempts ? undefined : Math.round(Date.now() + delayMs));
  }

  /** @internal Puts the item aside as poison at once: another delivery would not make it any better. */
  async setAside(reason: unknown): Promise<void> {
    await this.#putBack(reason, undefined);
  }

  /** `dueMs: undefined`: among the poison. */
  async #putBack(reason: unknown, dueMs: number | undefined): Promise<void> {
    const { client, layout } = this.#home;
    const record = { ...this.#claimed.record, failures: this.attempt };
    const key = dueMs === undefined ? layout.poison + recordText(record) : layout.delayedKey(dueMs, record);
    const text = reason instanceof Error ? `${reason.name}: ${reason.message}` : reasonOf(reason);
    await this.#settle(client.txn(), [
      op.put(key, this.#claimed.value, { codec: bytes }),
      op.put(layout.reasonKey(this.id), text.slice(0, reasonMax)),
    ]);
  }

  /** Gives the item back as if it had never been taken. Somebody else gets it at once. */
  async release(): Promise<void> {
    const { layout } = this.#home;
    const key = layout.delayedKey(dueAtOnce, this.#claimed.record);
    await this.#settle(this.#home.client.txn(), [op.put(key, this.#claimed.value, { codec: bytes })]);
  }

  /** Gives the item back if nothing was said of it. */
  async [Symbol.asyncDispose](): Promise<void> {
    if (!this.#isSettled) await this.release();
  }

  /** The condition that the item is still ours, for transactions of one's own. */
  ifOwner(): Compare {
    return compare(this.#claimKey).createRevision("==", this.token);
  }

  get #claimKey(): string {
    return this.#home.layout.claims + recordText(this.#claimed.record);
  }

  async #settle(txn: AnyTxn, ops: readonly Op<unknown>[]): Promise<void> {
    if (this.#isSettled) throw new RecipeError("CONFLICT", `${this.#home.name}: item ${this.id} is settled already`);
    this.#isSettled = true;
    try {
      await this.#commit(txn, ops);
    } catch (error) {
      // Whatever was refused, the item is still ours, and something else can be said of it.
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
        // Nobody but us takes the claim away while the session lives: an earlier try of ours did.
        if (!isOurs && isUnanswered) return;
        if (!isOurs) throw this.#lost(undefined);
        throw new RecipeError("CONFLICT", `${this.#home.name}: a condition does not hold; item ${this.id} is not done`);
      } catch (error) {
        if (error instanceof RecipeError && error.code !== "SESSION_LOST") throw error;
        if (session.lost !== undefined) throw this.#lost(session.lost);
        if (!mayPass(error)) throw error;
        isUnanswered ||= error.outcome === "unknown";
        await sleep(pauseMs(attempt), session.signal);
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
