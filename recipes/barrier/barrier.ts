// A barrier is a single key that blocks waiters until it is deleted. The layout matches etcd's Go recipes.

import { randomUuid } from "../../lib/random.ts";
import { TimeLimit } from "../../lib/time/time-limit.ts";
import { type CallOptions, type Client, compare, op } from "../../sdk/index.ts";
import { checkOptions } from "../../sdk/internal/options.ts";
import { waitTimeoutError } from "../errors.ts";
import { checkClient } from "../internal/check-client.ts";
import { noteUse } from "../internal/denial-advice.ts";
import { commitSettled } from "../internal/settled-commit.ts";
import {
  awaitWatch,
  cleanupTimeoutMs,
  hasZeroTimeout,
  readTxn,
  retry,
  type WaitDeadline,
  waitForCluster,
  waitForOthers,
} from "../internal/waiting.ts";
import { checkedName, lenientText } from "../ownership/contenders.ts";
import { cleanOrphanKey } from "../ownership/orphan-key-cleaner.ts";
import { throwIfNoLease } from "../ownership/session-retry.ts";
import { waitDelete } from "../ownership/wait-delete.ts";
import { type SessionInit, sessionsOf } from "../session/session-source.ts";

/** How long a request can be delayed. Linux stops retransmitting after about 15 minutes. */
const maxRequestDelayMs = 20 * 60_000;

/**
 * A distributed barrier. While it is held, {@link Barrier.wait} blocks.
 *
 * A barrier is advisory and does not record which waiters have passed. Use it for ordering ("do not start before the
 * import finishes"), not for mutual exclusion. Any client can release it, including `etcdctl del NAME`.
 *
 * @example
 * const barrier = new Barrier(client, "barriers/import");
 * await barrier.hold();
 * await importEverything();
 * await barrier.release();
 *
 * @example In other processes
 * await new Barrier(client, "barriers/import").wait({ timeout: "10m" });
 */
export class Barrier {
  /** The name given at creation, from which the keys in the store are derived. */
  readonly name: string;
  readonly #client: Client;

  /** Sends no requests. `name` is the barrier's key and must not be empty. */
  constructor(client: Client, name: string) {
    checkClient(client);
    this.name = checkedName(name);
    noteUse(client, "barriers", name);
    this.#client = client;
  }

  /**
   * Holds the barrier.
   *
   * @returns `false` if it was already held; the existing key is left unchanged.
   * @throws {SessionLostError} The session was lost.
   * @throws {TimeoutError} `timeout` elapsed. `AbortError` if `signal` aborted. `outcome` says whether the write may have
   *   been applied.
   */
  async hold(
    options: {
      /**
       * Attaches the barrier to a session, so that it is released when the session ends, for example because the holder
       * crashed. Default: none; the barrier stays held until it is released.
       */
      readonly session?: SessionInit;
    } & CallOptions = {},
  ): Promise<boolean> {
    checkOptions(options, ["session", "signal", "timeout"], "hold");
    const { session: choice, ...waitOptions } = options;
    return this.#withDeadline(waitOptions, async (deadline) => {
      const sessions = choice === undefined ? undefined : sessionsOf(this.#client, choice);
      const session = await sessions?.get(deadline.signal, deadline.onError);
      const leaseId = session?.id ?? 0n;
      // A unique value identifies our own key when the request is retried after a lost response.
      const mark = randomUuid(this.#client.random);
      const closing = this.#client
        .txn()
        .if(compare(this.name).missing())
        .then(op.put(this.name, mark, { leaseId }))
        .else(op.get(this.name, { codec: lenientText }));
      let attempts = 0;
      const attempt = (signal: AbortSignal) => {
        attempts += 1;
        return commitSettled(closing, signal);
      };
      // Without its lease, an earlier attempt with an unknown outcome cannot hold the barrier either.
      const onFailure = (error: unknown): void => {
        if (session !== undefined) throwIfNoLease(session, error);
      };
      const result = await retry(deadline, attempt, { onFailure });
      if (attempts > 1) {
        // An earlier attempt may still arrive. After a release it would hold the barrier again, with no one to release it.
        const { signal } = new TimeLimit(this.#client.clock, maxRequestDelayMs);
        cleanOrphanKey(
          this.#client,
          this.name,
          signal,
          (kv) => kv.createRevision > result.revision && kv.value === mark,
        );
      }
      return result.succeeded || result.responses[0]?.value === mark;
    });
  }

  /**
   * Releases the barrier and unblocks all waiters. Does nothing if it is not held.
   *
   * @throws {TimeoutError} `timeout` elapsed. `AbortError` if `signal` aborted. `outcome` says whether the write may have
   *   been applied.
   */
  async release(options: CallOptions = {}): Promise<void> {
    return this.#withDeadline(options, async (deadline) => {
      const held = await this.#readPosition(deadline);
      if (held.createRevision === undefined) return;
      // Delete only the key that was read, so that a retry cannot release a barrier that was held again since.
      const opening = this.#client
        .txn()
        .if(compare(this.name).createRevision("==", held.createRevision))
        .then(op.delete(this.name));
      await retry(deadline, (signal) => opening.commit({ signal }));
    });
  }

  /** Returns whether the barrier is currently held. Linearizable. */
  async isHeld(options: CallOptions = {}): Promise<boolean> {
    return this.#withDeadline(
      options,
      async (deadline) => (await this.#readPosition(deadline)).createRevision !== undefined,
    );
  }

  /**
   * Waits until the barrier is released. Returns immediately if it is not held. Waiters pass on the first release, even
   * if the barrier is held again right afterwards.
   *
   * @throws {TimeoutError} `timeout` elapsed. `AbortError` if `signal` aborted.
   */
  async wait(options: CallOptions = {}): Promise<void> {
    const subject = `barrier ${this.name} to be released`;
    if (hasZeroTimeout(options)) {
      if (await this.isHeld({ ...options, timeout: cleanupTimeoutMs })) throw waitTimeoutError(subject, 0);
      return;
    }
    const untilOpen = async (deadline: WaitDeadline): Promise<void> => {
      const first = await this.#readPosition(deadline);
      for (let now = first; now.createRevision !== undefined; now = await this.#readPosition(deadline)) {
        if (now.createRevision !== first.createRevision) return;
        if (await this.#untilOpened(now.revision, deadline)) return;
      }
    };
    await waitForOthers(this.#client, subject, options, untilOpen);
  }

  /** Returns `false` if the watch was inconclusive and the key must be read again. */
  async #untilOpened(revision: bigint, deadline: WaitDeadline): Promise<boolean> {
    const own = { range: this.name, ahead: new Set([this.name]), count: 1 };
    const opening = waitDelete(this.#client, own, revision, { signal: deadline.signal, ref: true });
    return (await awaitWatch(opening, deadline)) ?? false;
  }

  async #readPosition(deadline: WaitDeadline) {
    const { revision, responses } = await readTxn(this.#client, deadline, [op.keys(this.name)]);
    return { revision, createRevision: responses[0][0]?.createRevision };
  }

  #withDeadline<T>(options: CallOptions, work: (deadline: WaitDeadline) => Promise<T>): Promise<T> {
    return waitForCluster(this.#client, this.name, options, work);
  }
}
