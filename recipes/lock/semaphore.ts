// A semaphore: so many holders at a time, the others in the order in which they came.
//   <name>/permits                    how many, as 4 bytes, written by the first user, without a lease
//   <name>/holders/<lease>-<random>   one for each who holds or waits, leased, first created is first served
import { type Client, type Codec, compare, op } from "../../sdk/index.ts";
import { RecipeError } from "../errors.ts";
import type { Claim } from "../internal/ownership/acquire.ts";
import {
  describeHolder,
  isSessionKey,
  type LockContender,
  listKeys,
  uniquePart,
} from "../internal/ownership/contenders.ts";
import { agreedIn, type Turn } from "../internal/ownership/local-queue.ts";
import { persist } from "../internal/ownership/session-retry.ts";
import type { Patience } from "../internal/waiting.ts";
import type { Session } from "../session/session.ts";
import { type Sessions, sessionsOf } from "../session/session-source.ts";
import { Lockable } from "./lockable.ts";
import type { MutexOptions } from "./mutex.ts";

export interface SemaphoreOptions extends MutexOptions {
  /** How many may hold it at a time. All who use the name have to say the same. */
  readonly permits: number;
}

export interface SemaphoreInspection {
  readonly revision: bigint;
  readonly permits: number;
  readonly holders: readonly LockContender[];
  /**
   * Those who wait, in the order in which they will get one. Of one session there are never more in both lists together than
   * there are permits; those who are too many stand in line in their process.
   */
  readonly waiters: readonly LockContender[];
}

const permitsMax = 2 ** 31 - 1;

/** A number as other languages' clients store it here. */
const int32: Codec<number> = {
  name: "int32",
  encode: (value) => {
    const bytes = new Uint8Array(4);
    new DataView(bytes.buffer).setInt32(0, value);
    return bytes;
  },
  decode: (stored) => {
    if (stored.byteLength !== 4) throw new TypeError(`expected a number of 4 bytes, found ${stored.byteLength}`);
    return new DataView(stored.buffer, stored.byteOffset).getInt32(0);
  },
};

/**
 * A semaphore by name: at most `permits` holders at a time in the whole cluster, for what stands a few at once, such as an
 * export or a partner's API.
 *
 * A permit ends with its session, as a lock does: a holder that was paused may still be at work when another has got its
 * permit, so for a moment there may be one more at work than permits. What must not happen then goes through
 * {@link HeldLock.commit}.
 *
 * @example
 * const exports = new Semaphore(client, "semaphores/exports", { permits: 3 });
 * await exports.runExclusive(async ({ signal }) => {
 *   await fetch("https://partner.example/export", { signal });
 * }, { timeout: "1m" });
 */
export class Semaphore extends Lockable {
  readonly permits: number;
  readonly #client: Client;
  readonly #sessions: Sessions;
  readonly #label: string | undefined;

  /** Nothing is sent before the first call. */
  constructor(client: Client, name: string, options: SemaphoreOptions) {
    super(name);
    const { permits } = options;
    if (!Number.isInteger(permits) || permits < 1 || permits > permitsMax) {
      throw new RangeError(`permits: expected a whole number from 1 to ${permitsMax}, found ${permits}`);
    }
    this.permits = permits;
    this.#client = client;
    this.#sessions = sessionsOf(client, options.session);
    this.#label = options.label;
  }

  /** Who holds a permit and who waits for one, without taking part. */
  async inspect(options: { readonly signal?: AbortSignal } = {}): Promise<SemaphoreInspection> {
    const { revision, keys } = await listKeys(this.#client, holdersPrefix(this.name), options);
    const contenders = keys.filter(({ info }) => isSessionKey(info)).map(({ contender }) => contender);
    const { permits } = this;
    return { revision, permits, holders: contenders.slice(0, permits), waiters: contenders.slice(permits) };
  }

  protected claim(): Claim {
    const { name, permits } = this;
    return {
      kind: "permit",
      name,
      sessions: this.#sessions,
      place: (leaseId) => ({
        name,
        key: holdersPrefix(name) + uniquePart(leaseId),
        rivals: { prefix: holdersPrefix(name) },
        isRival: isSessionKey,
        capacity: permits,
      }),
      seats: { name: `${name}/holders`, count: permits },
      value: () => describeHolder(this.#label),
      check: (session) => this.#compare(agreedIn(session, `${name}/holders`)),
      prepare: (session, turn, patience) => this.#agree(session, turn, patience),
    };
  }

  /** All who use the name must count the same, or more would be in than some of them believe. */
  async #agree(session: Session, turn: Turn, patience: Patience): Promise<void> {
    if (turn.agreed === undefined) turn.agree(await this.#readPermits(session, patience));
    this.#compare(turn.agreed);
  }

  #compare(agreed: number | undefined): void {
    if (agreed === undefined || agreed === this.permits) return;
    const advice = `say the same everywhere, or delete the key ${this.name}/permits while nobody uses it`;
    throw new RecipeError("CONFLICT", `${this.name} has ${agreed} permits, not ${this.permits}: ${advice}`);
  }

  /** What the first user has said, who may be us. */
  async #readPermits(session: Session, patience: Patience): Promise<number> {
    const key = `${this.name}/permits`;
    const agreement = this.#client
      .txn()
      .if(compare(key).missing())
      .then(op.put(key, this.permits, { codec: int32 }))
      .else(op.get(key, { codec: int32 }));
    const result = await persist(session, patience, (signal) => agreement.commit({ signal }));
    return (result.succeeded ? undefined : result.responses[0]?.value) ?? this.permits;
  }
}

const holdersPrefix = (name: string): string => `${name}/holders/`;
