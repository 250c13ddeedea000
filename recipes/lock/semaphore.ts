// A distributed FIFO semaphore.
//   <name>/holders/<time>-<lease>-<random>   one leased key per holder or waiter, served in create revision order
// The time keeps neighbors in the queue close in key order, so that a waiter watches a narrow range. A wrong clock only
// widens that range. Each key also holds its contender's limit; see permit-limit.ts.

import { inspect } from "node:util";
import { type CallOptions, type Client, InvalidArgumentError, type KeyValue, QuorateError } from "../../sdk/index.ts";
import { checkOptions } from "../../sdk/internal/options.ts";
import { noteUse } from "../internal/denial-advice.ts";
import type { WaitDeadline } from "../internal/waiting.ts";
import type { Claim } from "../ownership/acquire.ts";
import { describeHolder, type LockContender, toLockContender, uniquePart } from "../ownership/contenders.ts";
import { isPermit, otherKindsOf, permitsPrefix } from "../ownership/lock-kinds.ts";
import { readLockState } from "../ownership/lock-state.ts";
import { areCompatible, decodeLimit, type PermitLimit } from "../ownership/permit-limit.ts";
import { readOldest } from "../ownership/queue-entry.ts";
import { retryInSession } from "../ownership/session-retry.ts";
import type { Session } from "../session/session.ts";
import { type Sessions, sessionsOf } from "../session/session-source.ts";
import { acquireFollowing } from "./follow-limit.ts";
import { type HeldLock, Lockable } from "./lockable.ts";
import type { LockOptions } from "./mutex.ts";

/** Options of {@link Semaphore}. */
export interface SemaphoreOptions extends LockOptions {
  /**
   * Maximum number of concurrent holders, from 1 to 2^31 - 1. A number must be the same for all users of the semaphore.
   *
   * Pass a function if the limit changes at run time. A waiter follows a change within a second, for which it gives up its
   * place in the queue. A holder keeps its permit. Users that pass a function may differ, and the largest limit in use then
   * bounds the holders.
   */
  readonly permits: number | (() => number);
  /**
   * The limit of the instances that are being replaced. Set it to change the limit in a rolling deploy: old and new
   * instances then share the semaphore, and each applies its own limit.
   * Default: none; a different limit is rejected with `CONFLICT`.
   */
  readonly previousPermits?: number | undefined;
}

const maxPermits = 2 ** 31 - 1;

/**
 * A distributed semaphore: at most `permits` concurrent holders in the cluster. Use it to limit concurrency, for
 * example of exports or of calls to a partner's API.
 *
 * Like a lock, a permit expires with its session. A paused holder may still be running after its permit has passed to a
 * waiter, so the limit can be exceeded briefly. Use {@link HeldLock.commit} for writes that must not happen then.
 *
 * Acquisition rejects with `CONFLICT` if the current holders or waiters have a different limit, unless both limits are
 * functions. An unused semaphore has no keys.
 *
 * @example
 * const exports = new Semaphore(client, "semaphores/exports", { permits: 3 });
 * await exports.runExclusive(async ({ signal }) => {
 *   await fetch("https://partner.example/export", { signal });
 * }, { timeout: "1m" });
 */
export class Semaphore extends Lockable {
  readonly #permits: SemaphoreOptions["permits"];
  readonly #previousPermits: number | undefined;
  readonly #sessions: Sessions;
  readonly #label: string | undefined;

  /**
   * Sends no requests.
   *
   * @throws {InvalidArgumentError} `permits` is not a positive 32-bit integer. If a function returns such a value, the
   *   acquisition rejects.
   */
  constructor(client: Client, name: string, options: SemaphoreOptions) {
    super(name);
    checkOptions(options, ["permits", "previousPermits", "session", "label"], "Semaphore");
    this.#permits =
      typeof options?.permits === "function" ? options.permits : checkedPermits(options?.permits, "permits");
    if (options.previousPermits !== undefined) checkedPermits(options.previousPermits, "previousPermits");
    this.#previousPermits = options.previousPermits;
    this.#sessions = sessionsOf(client, options.session);
    noteUse(client, "semaphores", name);
    this.#label = options.label;
  }

  /** Maximum number of concurrent holders, for an acquisition that begins now. */
  get permits(): number {
    const permits = this.#permits;
    return typeof permits === "function" ? checkedPermits(permits(), "result of permits") : permits;
  }

  /** Returns the holders and the waiters without joining the queue. */
  async inspect(options: CallOptions = {}): Promise<{
    /** The store revision that this reflects. */
    readonly revision: bigint;
    /** Maximum number of concurrent holders. */
    readonly permits: number;
    /** The current holders, in acquisition order. */
    readonly holders: readonly LockContender[];
    /**
     * The waiters, in acquisition order. One session has at most `permits` entries in `holders` and `waiters` combined;
     * its further acquisitions wait in-process and are not listed.
     */
    readonly waiters: readonly LockContender[];
  }> {
    const { permits } = this;
    const { revision, holders, waiters } = await readLockState(this.#sessions.client, this.name, options, permits);
    return { revision, permits, holders: holders.map(toLockContender), waiters: waiters.map(toLockContender) };
  }

  /** @internal */
  override acquireForRecipe(options: CallOptions): Promise<HeldLock> {
    if (typeof this.#permits !== "function") return super.acquireForRecipe(options);
    return acquireFollowing(
      this.#sessions.client.clock,
      () => this.permits,
      options,
      (call) => super.acquireForRecipe(call),
    );
  }

  /** @internal */
  protected claim(): Claim {
    const { name, permits } = this;
    const { client } = this.#sessions;
    const isVariable = typeof this.#permits === "function" || undefined;
    const limit: PermitLimit = { permits, previousPermits: this.#previousPermits, isVariable };
    return {
      kind: "permit",
      name,
      sessions: this.#sessions,
      place: (leaseId) => ({
        name,
        key: `${permitsPrefix(name)}${sortableTime(client)}-${uniquePart(client, leaseId)}`,
        queue: {
          waiters: { prefix: permitsPrefix(name) },
          isWaiter: (info) => isPermit(name, info),
          capacity: permits,
          checkWaiters: (keys) => this.#checkLimits(limit, keys),
        },
        otherKinds: otherKindsOf(name, "permit"),
      }),
      // A local caller with another limit must reach the server, which shows the conflict.
      localLimit: { name: `${name}/holders/${permits}/`, count: permits },
      value: () => describeHolder(client, this.#label, limit),
      prepare: (session, deadline) => this.#checkBeforeJoining(limit, session, deadline),
    };
  }

  /**
   * Joining checks the limits too, but by then the key of a misconfigured caller exists, and would make correct callers
   * behind it fail.
   */
  async #checkBeforeJoining(limit: PermitLimit, session: Session, deadline: WaitDeadline): Promise<void> {
    const read = this.#sessions.client.txn().then(readOldest({ prefix: permitsPrefix(this.name) }));
    const { responses } = await retryInSession(session, deadline, (signal) => read.commit({ signal }));
    this.#checkLimits(limit, responses[0]!.items);
  }

  /** If contenders disagreed, there could be more holders than some of them allow. */
  #checkLimits(limit: PermitLimit, keys: readonly KeyValue<Uint8Array>[]): void {
    for (const kv of keys) {
      const other = isPermit(this.name, kv) ? decodeLimit(kv.value) : undefined;
      if (other === undefined || areCompatible(limit, other)) continue;
      throw new QuorateError(
        "CONFLICT",
        `semaphore ${this.name} has ${other.permits} permits, not ${limit.permits}: ` +
          `to change the limit while it is in use, pass previousPermits: ${other.permits}, ` +
          "or pass a function as permits in every program that uses it",
      );
    }
  }
}

function checkedPermits(count: number, name: string): number {
  if (Number.isInteger(count) && count >= 1 && count <= maxPermits) return count;
  throw new InvalidArgumentError(`invalid ${name}: expected an integer from 1 to ${maxPermits}, got ${inspect(count)}`);
}

const sortableTime = ({ clock }: Client): string => Math.floor(clock.wallMs()).toString(16).padStart(11, "0");
