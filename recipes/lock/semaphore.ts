// A distributed FIFO semaphore.
//   <name>/permits                    permit count as a big-endian int32, written by the first user, not leased
//   <name>/holders/<lease>-<random>   one leased key per holder or waiter, served in create revision order

import {
  type CallOptions,
  type Client,
  type Codec,
  compare,
  InvalidArgumentError,
  op,
  QuorateError,
} from "../../sdk/index.ts";
import { checkOptions } from "../../sdk/internal/options.ts";
import type { WaitDeadline } from "../internal/waiting.ts";
import type { Claim } from "../ownership/acquire.ts";
import {
  describeHolder,
  isChildKey,
  isSessionKey,
  type LockContender,
  listKeys,
  uniquePart,
} from "../ownership/contenders.ts";
import { agreedIn, type LocalLock } from "../ownership/local-queue.ts";
import { retryInSession } from "../ownership/session-retry.ts";
import type { KeyWithLease } from "../ownership/waiter-spec.ts";
import type { Session } from "../session/session.ts";
import { type Sessions, sessionsOf } from "../session/session-source.ts";
import { Lockable } from "./lockable.ts";
import type { LockOptions } from "./mutex.ts";

/** Options of {@link Semaphore}. */
export interface SemaphoreOptions extends LockOptions {
  /** Maximum number of concurrent holders, from 1 to 2^31 - 1. Must be the same for all users of the semaphore. */
  readonly permits: number;
  /**
   * The stored permit count, if it differs from `permits`. Set it to change the limit in a rolling deploy: old and new
   * instances then share the semaphore, and the larger of the two limits applies until the old ones have stopped.
   * Default: none; a different stored count is rejected with `CONFLICT`.
   */
  readonly previousPermits?: number | undefined;
}

const maxPermits = 2 ** 31 - 1;

/** The permit count's encoding, shared with other client libraries. */
const int32: Codec<number> = {
  name: "int32",
  encode: (value) => {
    const bytes = new Uint8Array(4);
    new DataView(bytes.buffer).setInt32(0, value);
    return bytes;
  },
  decode: (stored) => {
    if (stored.byteLength !== 4)
      throw new TypeError(`invalid permit count: expected 4 bytes, got ${stored.byteLength}`);
    return new DataView(stored.buffer, stored.byteOffset).getInt32(0);
  },
};

/**
 * A distributed semaphore: at most `permits` concurrent holders in the cluster. Use it to limit concurrency, for
 * example of exports or of calls to a partner's API.
 *
 * Like a lock, a permit expires with its session. A paused holder may still be running after its permit has passed to a
 * waiter, so the limit can be exceeded briefly. Use {@link HeldLock.commit} for writes that must not happen then.
 *
 * Acquisition rejects with `CONFLICT` if the stored permit count differs from `permits`.
 *
 * @example
 * const exports = new Semaphore(client, "semaphores/exports", { permits: 3 });
 * await exports.runExclusive(async ({ signal }) => {
 *   await fetch("https://partner.example/export", { signal });
 * }, { timeout: "1m" });
 */
export class Semaphore extends Lockable {
  /** Maximum number of concurrent holders. */
  readonly permits: number;
  readonly #previousPermits: number | undefined;
  readonly #client: Client;
  readonly #sessions: Sessions;
  readonly #label: string | undefined;

  /**
   * Sends no requests.
   *
   * @throws {InvalidArgumentError} `permits` is not a positive 32-bit integer.
   */
  constructor(client: Client, name: string, options: SemaphoreOptions) {
    super(name);
    checkOptions(options, ["permits", "previousPermits", "session", "label"], "Semaphore");
    const { permits } = options;
    if (!Number.isInteger(permits) || permits < 1 || permits > maxPermits) {
      throw new InvalidArgumentError(`invalid permits: expected an integer from 1 to ${maxPermits}, got ${permits}`);
    }
    this.permits = permits;
    this.#previousPermits = options.previousPermits;
    this.#client = client;
    this.#sessions = sessionsOf(client, options.session);
    this.#label = options.label;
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
    const { revision, keys } = await listKeys(this.#client, holdersPrefix(this.name), options);
    const contenders = keys.filter(({ info }) => this.#isContender(info)).map(({ contender }) => contender);
    const { permits } = this;
    return { revision, permits, holders: contenders.slice(0, permits), waiters: contenders.slice(permits) };
  }

  #isContender(info: KeyWithLease): boolean {
    return isSessionKey(info) && isChildKey(holdersPrefix(this.name), info.key);
  }

  /** @internal */
  protected claim(): Claim {
    const { name, permits } = this;
    return {
      kind: "permit",
      name,
      sessions: this.#sessions,
      place: (leaseId) => ({
        name,
        key: holdersPrefix(name) + uniquePart(this.#sessions.client, leaseId),
        waiters: { prefix: holdersPrefix(name) },
        isWaiter: (info) => this.#isContender(info),
        capacity: permits,
      }),
      localLimit: { name: `${name}/holders`, count: permits },
      value: () => describeHolder(this.#sessions.client, this.#label),
      check: (session) => this.#compare(agreedIn(session, `${name}/holders`)),
      prepare: (session, localLock, deadline) => this.#agree(session, localLock, deadline),
    };
  }

  /** Verifies the stored permit count. If users disagreed, there could be more holders than some of them allow. */
  async #agree(session: Session, localLock: LocalLock, deadline: WaitDeadline): Promise<void> {
    if (localLock.agreed === undefined) localLock.agree(await this.#readPermits(session, deadline));
    this.#compare(localLock.agreed);
  }

  #compare(agreed: number | undefined): void {
    if (agreed === undefined || agreed === this.permits || agreed === this.#previousPermits) return;
    const advice = `to change the limit, pass previousPermits: ${agreed}, or delete the key ${this.name}/permits while the semaphore is unused`;
    throw new QuorateError("CONFLICT", `semaphore ${this.name} has ${agreed} permits, not ${this.permits}: ${advice}`);
  }

  /** Returns the stored permit count, storing ours if there is none. */
  async #readPermits(session: Session, deadline: WaitDeadline): Promise<number> {
    const key = `${this.name}/permits`;
    const agreement = this.#client
      .txn()
      .if(compare(key).missing())
      .then(op.put(key, this.permits, { codec: int32 }))
      .else(op.get(key, { codec: int32 }));
    const result = await retryInSession(session, deadline, (signal) => agreement.commit({ signal }));
    return (result.succeeded ? undefined : result.responses[0]?.value) ?? this.permits;
  }
}

const holdersPrefix = (name: string): string => `${name}/holders/`;
