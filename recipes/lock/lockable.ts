// The calls that everything has which can be locked: locks, both sides of a read-write lock, semaphores.

import { acquire, type Claim, tryAcquire } from "../internal/ownership/acquire.ts";
import { checkedName } from "../internal/ownership/contenders.ts";
import { Ownership } from "../internal/ownership/ownership.ts";
import { runOwning } from "../internal/ownership/run-owning.ts";
import type { WaitOptions } from "../internal/waiting.ts";

/**
 * A lock that is held, or a permit of a semaphore. Hand `token` to whatever is written and `signal` to whatever takes time.
 */
export class HeldLock extends Ownership {}

/** See {@link Mutex}, {@link ReadWriteLock} and {@link Semaphore}. */
export abstract class Lockable {
  readonly name: string;

  /** @internal */
  constructor(name: string) {
    this.name = checkedName(name);
  }

  /** How it is contended for. */
  protected abstract claim(): Claim;

  /**
   * Waits until it is free and everybody who asked before and is in the way has had it. Not re-entrant: a second call waits
   * for the first holder's release, in this process as anywhere else. While the cluster does not answer it waits too, and
   * asks again.
   *
   * @throws {WaitTimeoutError} after `timeout`; `AbortError` after `signal`. The place in the queue is gone by then.
   * @throws {UnconfirmedError} as those two, but the server could not be asked whether the place is gone.
   * @throws {SessionLostError} The session ended while waiting.
   */
  async acquire(options: WaitOptions = {}): Promise<HeldLock> {
    const claim = this.claim();
    const { entry, revision } = await acquire(claim, options);
    return new HeldLock(claim.kind, entry, revision);
  }

  /**
   * Takes it if it is free; `undefined` if somebody is in the way. Waits for nobody but the cluster's answer, at most as long
   * as `timeout` says.
   */
  async tryAcquire(options: WaitOptions = {}): Promise<HeldLock | undefined> {
    const claim = this.claim();
    const acquired = await tryAcquire(claim, options);
    return acquired === undefined ? undefined : new HeldLock(claim.kind, acquired.entry, acquired.revision);
  }

  /**
   * Runs `body` while holding it and returns what `body` returns. When it is lost meanwhile, the signal that `body` was given
   * aborts, `body` is waited for, and the call rejects, whatever `body` made of it: what it did may have overlapped with
   * the next holder.
   *
   * @throws {LockLostError} It was lost before `body` ended.
   * @throws {AggregateError} `body` failed, and so did the release, or the lock was lost for another reason.
   */
  async runExclusive<T>(body: (lock: HeldLock) => Promise<T> | T, options: WaitOptions = {}): Promise<T> {
    return runOwning(await this.acquire(options), body);
  }
}
