// Leader election. The key layout matches `etcdctl elect` and etcd's Go and Java clients, so they can take part.

import { raceAbort } from "../../lib/async/abort.ts";
import { type CallOptions, type Client, compare, op } from "../../sdk/index.ts";
import { checkCallOptions, checkOptions, checkType } from "../../sdk/internal/options.ts";
import { isUnconfirmed, withUnknownOutcome } from "../errors.ts";
import { noteUse } from "../internal/denial-advice.ts";
import { retry, type WaitDeadline, waitForCluster } from "../internal/waiting.ts";
import type { Contender } from "../lock/acquire-within.ts";
import type { RecipeOptions } from "../options.ts";
import { type Acquired, acquire, type Claim, tryAcquire } from "../ownership/acquire.ts";
import { checkedName } from "../ownership/contenders.ts";
import { waiterSpecOf } from "../ownership/lock-kinds.ts";
import { readLockState } from "../ownership/lock-state.ts";
import { Ownership } from "../ownership/ownership.ts";
import { handOver, runOwning } from "../ownership/run-owning.ts";
import { throwIfNoLease } from "../ownership/session-retry.ts";
import { type Sessions, sessionsOf } from "../session/session-source.ts";
import { type Leader, LeaderWatch } from "./leader-watch.ts";

/**
 * A won election, returned by {@link Election.campaign}. Use `commit` for leader-only writes, and pass
 * `signal` to long-running work.
 */
export class Leadership extends Ownership {
  #value: string;
  /** Last known mod revision of the key. Each proclamation compares against it, so a delayed one cannot be applied. */
  #modRevision: bigint;
  #proclaiming: Promise<unknown> = Promise.resolve();

  /** @internal */
  constructor(acquired: Acquired, value: string) {
    super("election", acquired);
    this.#value = value;
    this.#modRevision = this.token;
  }

  /** The most recently proclaimed value. */
  get value(): string {
    return this.#value;
  }

  /**
   * Updates the leader's value without a new election. Proclamations take effect in call order. If a response is lost,
   * the call determines the outcome before it returns.
   *
   * @throws {OwnershipLostError} The leadership is lost or may have been.
   * @throws {TimeoutError} `timeout` (default: `"30s"`) elapsed. `AbortError` if `signal` aborted. `outcome` says
   *   whether the value may have been written.
   */
  proclaim(value: string, options: CallOptions = {}): Promise<void> {
    const previous = this.#proclaiming;
    const proclaiming = waitForCluster(this.client, `a proclamation in ${this.name}`, options, async (deadline) => {
      checkType(value, "string", "value");
      await raceAbort(previous, deadline.signal);
      await this.#proclaim(value, deadline);
    });
    // Also wait for the previous proclamation: if this one times out early, the next must not overtake it.
    this.#proclaiming = Promise.allSettled([previous, proclaiming]).then(() => undefined);
    return proclaiming;
  }

  /** Resigns, so that the next candidate is elected immediately. Otherwise like {@link HeldLock.release}. */
  resign(options: CallOptions = {}): Promise<void> {
    return this.release(options);
  }

  async #proclaim(value: string, deadline: WaitDeadline): Promise<void> {
    const attempt = async (signal: AbortSignal): Promise<void> => {
      for (;;) {
        this.throwIfLost();
        const result = await this.client
          .txn()
          .if(this.ifOwner(), compare(this.key).modRevision("==", this.#modRevision))
          .then(op.put(this.key, value, { leaseId: this.session.id }))
          .else(op.keys(this.key))
          .commit({ signal });
        if (result.succeeded) {
          this.#modRevision = result.revision;
          this.#value = value;
          return;
        }
        const [stored] = result.responses[0];
        if (stored?.createRevision !== this.token) throw this.markLost("deleted");
        // The key was modified by an earlier attempt whose response was lost, or by another client. Overwrite it.
        this.#modRevision = stored.modRevision;
      }
    };
    let isUnanswered = false;
    const onFailure = (error: unknown): void => {
      isUnanswered ||= isUnconfirmed(error);
      throwIfNoLease(this.session, error);
    };
    try {
      await retry(deadline, attempt, { onFailure });
    } catch (error) {
      if (this.lost === undefined) throw error;
      throw isUnanswered ? withUnknownOutcome(this.lost) : this.lost;
    }
  }
}

/**
 * A leader election.
 *
 * A partitioned or paused leader considers itself deposed one session margin before another candidate can be elected,
 * provided that its clock keeps running. Requests it has already sent may still arrive later. Only writes through
 * {@link Leadership.commit} are guaranteed to come from the current leader.
 *
 * Candidates are stored under `<name>/`. Do not store data there: etcdctl and Go clients would wait on it forever.
 *
 * @example
 * import { setTimeout } from "node:timers/promises";
 * const election = new Election(client, "elections/scheduler");
 * await election.lead("node-1", async (leadership) => {
 *   while (!leadership.signal.aborted) {
 *     await leadership.commit(client.txn().then(op.put("scheduler/last-run", new Date().toISOString())));
 *     await setTimeout(1000, undefined, { signal: leadership.signal });
 *   }
 * });
 *
 * @example Observing the leader from any process
 * for await (const { leader } of new Election(client, "elections/scheduler").observe()) {
 *   console.log(leader?.value ?? "no leader");
 * }
 */
export class Election {
  /** The name given at creation, from which the keys in the store are derived. */
  readonly name: string;
  readonly #sessions: Sessions;

  /** Sends no requests. `name` must not be empty. */
  constructor(client: Client, name: string, options: RecipeOptions = {}) {
    checkOptions(options, ["session"], "Election");
    this.name = checkedName(name);
    this.#sessions = sessionsOf(client, options.session);
    noteUse(client, "elections", name);
  }

  /**
   * Campaigns with `value`, which observers can read, and resolves once elected. Sessions are elected in FIFO order.
   * Closing a service resigns the leadership.
   *
   * @throws Like {@link Lockable.acquire}.
   */
  async campaign(value: string, options: CallOptions = {}): Promise<Leadership> {
    const leadership = await this.campaignForRecipe(value, options);
    return handOver([leadership], leadership);
  }

  /** @internal Like {@link campaign}, for a caller that runs a callback under the leadership. */
  async campaignForRecipe(value: string, options: CallOptions): Promise<Leadership> {
    checkType(value, "string", "value");
    checkCallOptions(options, []);
    return new Leadership(await acquire(this.#claimOf(value), options), value);
  }

  /** @internal A candidate with the methods of a lock. */
  contenderOf(value: string): Contender<Leadership> {
    return {
      acquire: (options) => this.campaignForRecipe(value, options),
      tryAcquire: async (options) => {
        const acquired = await tryAcquire(this.#claimOf(value), options);
        return acquired && new Leadership(acquired, value);
      },
    };
  }

  #claimOf(value: string): Claim {
    return {
      kind: "election",
      name: this.name,
      sessions: this.#sessions,
      place: (leaseId) => waiterSpecOf(this.name, leaseId),
      value: () => value,
    };
  }

  /**
   * Campaigns, runs `body` as the leader, resigns, and returns the result of `body`. It does not campaign again.
   *
   * @throws {OwnershipLostError} The leadership was lost while `body` was running. Its `signal` aborts, and the call
   *   rejects after `body` has settled.
   * @throws Otherwise the error of {@link campaign} or of `body`. A failed resignation is only a warning.
   */
  async lead<T>(
    value: string,
    body: (leadership: Leadership) => Promise<T> | T,
    options: CallOptions = {},
  ): Promise<T> {
    checkType(body, "function", "callback");
    const leadership = await this.campaignForRecipe(value, options);
    return runOwning([leadership], () => body(leadership));
  }

  /** Returns the leader and the waiting candidates without campaigning. */
  async inspect(options: CallOptions = {}): Promise<{
    /** The store revision that this reflects. */
    readonly revision: bigint;
    /** The current leader; `undefined` if there is none. */
    readonly leader: Leader | undefined;
    /** The other candidates, in the order in which they would be elected. */
    readonly candidates: readonly Leader[];
  }> {
    const { revision, holders, waiters } = await readLockState(this.#sessions.client, this.name, options);
    // Another kind of lock may hold the name, or wait for it.
    const candidatesOf = (entries: typeof holders): Leader[] =>
      entries.flatMap(({ kind, permits: _, ...candidate }) => (kind === "mutex" ? [candidate] : []));
    return { revision, leader: candidatesOf(holders)[0], candidates: candidatesOf(waiters) };
  }

  /**
   * Yields the current leader and then every change of the leader or its value, in revision order. The watch resumes
   * after connection failures. If the missed revisions were compacted, intermediate leaders are skipped, but the order
   * is preserved.
   */
  observe(options: { readonly signal?: AbortSignal | undefined } = {}): LeaderWatch {
    checkOptions(options, ["signal"], "observe");
    return new LeaderWatch(this.#sessions.client, this.name, options.signal);
  }
}
