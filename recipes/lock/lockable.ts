// The methods shared by mutexes, both sides of a read-write lock, and semaphores.

import type { CallOptions, Client } from "../../sdk/index.ts";
import { callOptionNames, checkOptions, checkType } from "../../sdk/internal/options.ts";
import { warn } from "../../sdk/internal/warn.ts";
import { slowRunMs } from "../internal/run-monitor.ts";
import { acquire, type Claim, tryAcquire } from "../ownership/acquire.ts";
import { checkedName } from "../ownership/contenders.ts";
import { Ownership } from "../ownership/ownership.ts";
import { handOver } from "../ownership/run-owning.ts";
import { type LockRunOptions, runWithin, splitRunOptions } from "../ownership/run-timeout.ts";

/**
 * A held lock or semaphore permit. Pass `token` with writes to external resources and `signal` to long-running work.
 */
export class HeldLock extends Ownership {
  /**
   * Releases the lock: aborts `signal`, deletes the key or hands it to a waiting call of the same session, and resolves
   * once the server confirms that the key still existed. If the lock had been lost, `state` is `lost` afterwards.
   * Idempotent.
   *
   * @throws {IndeterminateError} The server did not respond within 3 s. The delete is retried in the background.
   * @throws {TimeoutError} A shorter `timeout` elapsed. `AbortError` if `signal` aborted. The release continues.
   */
  override release(options: CallOptions = {}): Promise<void> {
    return super.release(options);
  }
}

/** Base class of {@link Mutex}, {@link Semaphore} and both sides of a {@link ReadWriteLock}. */
export abstract class Lockable {
  /** The name given at creation, from which the keys in the store are derived. */
  readonly name: string;

  /** @internal */
  constructor(name: string) {
    this.name = checkedName(name);
  }

  /** @internal Describes how to acquire this lock. */
  protected abstract claim(): Claim;

  /** @internal The client through which the lock is acquired. */
  get client(): Client {
    return this.claim().sessions.client;
  }

  /**
   * Acquires the lock in FIFO order among sessions. Not reentrant: a second call is another contender, even in the
   * same process, and emits a warning if it waits for the first for 5 s. Retries while the cluster is unavailable.
   * A call without `timeout` emits a warning after 5 minutes, because a holder that hangs keeps its session. With
   * `timeout: 0`, only a free lock is acquired, and the cluster has 3 s to respond. Closing a service waits until the
   * lock is released, whereas closing a plain client releases it at once.
   *
   * @returns The held lock, with its fencing `token` and a `signal` that aborts if it is lost.
   * @throws {TimeoutError} `timeout` elapsed. `AbortError` if `signal` aborted. The waiter's key is deleted in both
   *   cases. If the server has not confirmed that, `outcome` is `unknown`, and the delete continues in the background.
   * @throws {SessionLostError} The session was lost while waiting.
   * @throws {ClosedError} The client or its service is closing.
   * @throws {QuorateError} `REMOVED` if another client deleted the waiter's key.
   */
  async acquire(options: CallOptions = {}): Promise<HeldLock> {
    const lock = await this.acquireForRecipe(options);
    return handOver([lock], lock);
  }

  /** @internal Like {@link acquire}, but a shutdown waits only once the caller has run a callback or handed the lock over. */
  async acquireForRecipe(options: CallOptions): Promise<HeldLock> {
    checkOptions(options, callOptionNames);
    const claim = this.claim();
    const warning =
      options.timeout === undefined
        ? claim.sessions.client.clock.setTimer(slowRunMs, () => warnWaiting(claim))
        : undefined;
    try {
      return new HeldLock(claim.kind, await acquire(claim, options));
    } finally {
      warning?.cancel();
    }
  }

  /**
   * Acquires the lock if it is free, and returns `undefined` otherwise. Waits only for the cluster's response, for at
   * most `timeout` (default: `"30s"`).
   *
   * @throws Like {@link acquire}.
   */
  async tryAcquire(options: CallOptions = {}): Promise<HeldLock | undefined> {
    const claim = this.claim();
    const acquired = await tryAcquire(claim, options);
    if (acquired === undefined) return undefined;
    const lock = new HeldLock(claim.kind, acquired);
    return handOver([lock], lock);
  }

  /**
   * Acquires the lock, runs `body`, releases the lock, and returns the result of `body`. If the lock is lost meanwhile,
   * its `signal` aborts and the call rejects after `body` has settled, even if `body` succeeded, because it may have
   * overlapped with the next holder. If the release times out or is denied, the call returns the result and emits the
   * warning `QuorateLockWarning`.
   *
   * @throws {OwnershipLostError} The lock was lost before `body` finished. If `body` also threw, its error becomes the
   *   warning `QuorateLockWarning`.
   * @throws {TimeoutError} `body` exceeded `runTimeout`. The outcome is `unknown`.
   * @throws Otherwise the error of {@link acquire} or of `body`.
   */
  async runExclusive<T>(body: (lock: HeldLock) => Promise<T> | T, options: LockRunOptions = {}): Promise<T> {
    checkType(body, "function", "callback");
    const [runTimeoutMs, call] = splitRunOptions(options);
    const lock = await this.acquireForRecipe(call);
    return await runWithin([lock], runTimeoutMs, () => body(lock));
  }
}

function warnWaiting({ kind, name, sessions }: Claim): void {
  const text =
    `still waiting for ${kind} ${name} after ${slowRunMs / 1000} s. Check with quorate explain lock whether a holder ` +
    "hangs. If such a wait is normal, set timeout, which may be Infinity";
  warn(sessions.client, "QuorateWaitingWarning", text);
}
