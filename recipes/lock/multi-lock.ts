// Acquires several locks in a global order, which prevents deadlocks between callers.

import { onAbort } from "../../lib/async/abort.ts";
import { createDeadlineSignal } from "../../sdk/for-recipes.ts";
import { type CallOptions, InvalidArgumentError, type Op, type Txn, type TxnResult } from "../../sdk/index.ts";
import { checkCallOptions, checkType } from "../../sdk/internal/options.ts";
import { isUnconfirmed, unconfirmedError } from "../errors.ts";
import { checkClient } from "../internal/check-client.ts";
import { anySignal, defaultTimeoutMs, hasZeroTimeout, WaitDeadline } from "../internal/waiting.ts";
import { commitGuarded } from "../ownership/guarded-commit.ts";
import { handOver, releaseAfter } from "../ownership/run-owning.ts";
import { type LockRunOptions, runWithin, splitRunOptions } from "../ownership/run-timeout.ts";
import type { HeldLock, Lockable } from "./lockable.ts";

/** Each lock is one condition of a guarded transaction, and `--max-txn-ops` defaults to 128. */
const maxLocks = 128;

const namesOf = (locks: readonly { readonly name: string }[]): string => locks.map(({ name }) => name).join(", ");

/** A set of held locks, returned by {@link acquireLocks}. If one is lost, the whole set counts as lost. */
export class HeldLocks implements AsyncDisposable {
  /** The individual locks, in acquisition order. */
  readonly locks: readonly HeldLock[];
  /** Reading the signal of a lock aborts it if its deadline has passed. */
  readonly #deadlineSignal = createDeadlineSignal(() => void this.locks.some(({ signal }) => signal.aborted));

  /** @internal */
  constructor(locks: readonly HeldLock[]) {
    this.locks = locks;
    for (const { signal } of locks) onAbort(signal, () => this.#deadlineSignal.abort(signal.reason));
  }

  /** Aborts with the first signal of a lock that does. Reading `aborted` checks the session deadlines first. */
  get signal(): AbortSignal {
    return this.#deadlineSignal.signal;
  }

  /** `lost` if any lock was lost, and otherwise the state of the first lock that is not `held`. */
  get state(): HeldLock["state"] {
    const states = this.locks.map(({ state }) => state);
    return states.includes("lost") ? "lost" : (states.find((state) => state !== "held") ?? "held");
  }

  /**
   * Commits a transaction only if all locks are still held. See {@link HeldLock.commit}.
   *
   * By default, a server accepts 128 entries in each list of a transaction. Each lock adds one to the conditions and one to the
   * `else` branch. If that branch writes, each lock also counts towards the `then` branch.
   *
   * @throws {OwnershipLostError} One of the locks is no longer held; nothing was written.
   */
  async commit<Then extends readonly Op<unknown>[], Else extends readonly Op<unknown>[]>(
    txn: Txn<Then, Else>,
    options: CallOptions = {},
  ): Promise<TxnResult<Then, Else>> {
    for (const lock of this.locks) lock.throwIfLost();
    return commitGuarded(this.locks[0]!.session.client, this.locks, txn, options);
  }

  /**
   * Releases all locks in reverse order. A failure to release one does not stop the others.
   *
   * @throws The error of the first release that failed; see {@link HeldLock.release}.
   */
  async release(options: CallOptions = {}): Promise<void> {
    const outcomes = await Promise.allSettled([...this.locks].reverse().map((lock) => lock.release(options)));
    const failure = outcomes.find((outcome) => outcome.status === "rejected");
    if (failure !== undefined) throw failure.reason;
  }

  /** Calls `release()` at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.release();
  }
}

/**
 * Acquires all of the locks or none. They are acquired one at a time in name order, which prevents deadlocks between
 * callers. `timeout` applies to the whole wait. If the cluster does not respond, the cleanup takes up to 6 s more.
 * With `timeout: 0`, the locks are acquired only if all of them are free. Closing a plain client releases them at
 * once; {@link runWithLocks} makes it wait for the work.
 *
 * @throws Like {@link Lockable.acquire}, after releasing the locks acquired so far. `INVALID_ARGUMENT` if `locks` is empty,
 *   has more than 128 locks or contains a name twice.
 *
 * @example
 * const [from, to] = [new Mutex(client, "locks/accounts/1"), new Mutex(client, "locks/accounts/2")];
 * await using both = await acquireLocks([from, to], { timeout: "5s" });
 * await both.commit(client.txn().then(op.put("accounts/1", "90"), op.put("accounts/2", "110")));
 */
export async function acquireLocks(locks: readonly Lockable[], options: CallOptions = {}): Promise<HeldLocks> {
  const held = await acquireInOrder(locks, options);
  return handOver(held.locks, held);
}

async function acquireInOrder(locks: readonly Lockable[], options: CallOptions): Promise<HeldLocks> {
  checkCallOptions(options, []);
  if (!Array.isArray(locks) || locks.some((lock) => typeof lock?.acquire !== "function")) {
    throw new InvalidArgumentError(
      "invalid locks: expected an array of mutexes, semaphores, read locks or write locks",
    );
  }
  for (const { client } of locks) checkClient(client);
  const ordered = [...locks].sort((a, b) => (a.name < b.name ? -1 : a.name > b.name ? 1 : 0));
  const twice = ordered.find((lock, index) => lock.name === ordered[index + 1]?.name);
  if (ordered.length === 0) throw new InvalidArgumentError("invalid locks: expected at least one lock");
  if (ordered.length > maxLocks) {
    throw new InvalidArgumentError(
      `invalid locks: expected at most ${maxLocks}, which is the default limit of one transaction (--max-txn-ops), ` +
        `got ${ordered.length}; use fewer locks that each cover more keys`,
    );
  }
  if (twice !== undefined) {
    throw new InvalidArgumentError(`invalid locks: ${twice.name} is listed twice, which would deadlock`);
  }
  const { total, each: timeout } = splitTimeout(options);
  using deadline = new WaitDeadline(ordered[0]!.client, namesOf(ordered), { ...options, timeout: total });
  const held: HeldLock[] = [];
  try {
    for (const lock of ordered) held.push(await acquireNext(lock, held, { signal: deadline.signal, timeout }));
    return new HeldLocks(held);
  } catch (error) {
    const isOver = deadline.signal.aborted;
    const ending = isOver ? deadline.error : error;
    throw await releaseAfter(isUnconfirmed(error) ? unconfirmedError(ending, error.message) : ending, held.reverse());
  }
}

/**
 * Acquires the locks like {@link acquireLocks}, runs `body`, releases them, and returns the result of `body`. Closing the
 * client or a session aborts the set's `signal`, and waits for `body` before it releases any lock.
 *
 * @throws Like {@link acquireLocks} and {@link Lockable.runExclusive}.
 *
 * @example
 * const accounts = [new Mutex(client, "locks/accounts/1"), new Mutex(client, "locks/accounts/2")];
 * await runWithLocks(accounts, (both) => both.commit(client.txn().then(op.put("accounts/1", "90"))), { timeout: "5s" });
 */
export async function runWithLocks<T>(
  locks: readonly Lockable[],
  body: (locks: HeldLocks) => Promise<T> | T,
  options: LockRunOptions = {},
): Promise<T> {
  checkType(body, "function", "callback");
  const [runTimeoutMs, call] = splitRunOptions(options);
  const held = await acquireInOrder(locks, call);
  return runWithin(held.locks, runTimeoutMs, () => body(held));
}

/** Returns the timeout of the whole call, and that of each lock. */
function splitTimeout(options: CallOptions): Record<"total" | "each", CallOptions["timeout"]> {
  if (options.timeout === undefined) return { total: undefined, each: undefined };
  // No lock waits for its holder, but each needs a response from the cluster.
  if (hasZeroTimeout(options)) return { total: defaultTimeoutMs, each: 0 };
  // A lock only needs to know that there is a timeout, or it would warn about a long wait.
  return { total: options.timeout, each: Number.POSITIVE_INFINITY };
}

/** Acquires one more lock. Stops waiting if one of the locks already held is lost. */
async function acquireNext(lock: Lockable, held: readonly HeldLock[], options: CallOptions): Promise<HeldLock> {
  using scope = anySignal(options.signal, ...held.map(({ signal }) => signal));
  try {
    return await lock.acquireForRecipe({ ...options, signal: scope.signal });
  } catch (error) {
    for (const one of held) one.throwIfLost();
    throw error;
  }
}
