// A double barrier: `count` participants enter together and leave together. The layout matches etcd's Go recipes:
//   <name>/waiters/<lease>-<random>   one leased key per participant that has entered and not left
//   <name>/ready                      written when the round is full; only a write newer than a waiter's key admits it

import type { CancelSignal } from "../../lib/async/abort.ts";
import {
  bytesCodec,
  type CallOptions,
  type Client,
  CompactedError,
  compare,
  InvalidArgumentError,
  type KeyInfo,
  op,
  QuorateError,
} from "../../sdk/index.ts";
import { checkOptions } from "../../sdk/internal/options.ts";
import { warn } from "../../sdk/internal/warn.ts";
import { reasonOf } from "../errors.ts";
import { noteUse } from "../internal/denial-advice.ts";
import {
  anySignal,
  awaitWatch,
  cleanupTimeoutMs,
  readTxn,
  retry,
  startTimeout,
  type WaitDeadline,
  waitForOthers,
} from "../internal/waiting.ts";
import type { LockOptions } from "../lock/mutex.ts";
import { type Acquired, acquire, type Claim } from "../ownership/acquire.ts";
import { checkedName, describeHolder, isChildKey, isSessionKey, uniquePart } from "../ownership/contenders.ts";
import { Ownership } from "../ownership/ownership.ts";
import type { QueueEntry } from "../ownership/queue-entry.ts";
import { handOver } from "../ownership/run-owning.ts";
import { retryInSession } from "../ownership/session-retry.ts";
import { waitDelete } from "../ownership/wait-delete.ts";
import { type Sessions, sessionsOf } from "../session/session-source.ts";

/** Options of {@link DoubleBarrier}. */
export interface DoubleBarrierOptions extends LockOptions {
  /** Number of participants per round, from 1 to 100. Must be the same for all users of the barrier. */
  readonly count: number;
}

/** Each participant is one compare in a transaction, and `--max-txn-ops` defaults to 128. */
const maxCount = 100;

const waitersPrefix = (name: string): string => `${name}/waiters/`;
const readyKey = (name: string): string => `${name}/ready`;

/**
 * A distributed double barrier. `enter` waits until `count` participants have entered, and `leave` waits until all of
 * them have left. Use it for computations that run in rounds.
 *
 * A participant that crashes after the round has started counts as having left. One that crashes earlier no longer
 * counts towards `count`, so the others wait for a replacement.
 *
 * @example
 * const round = new DoubleBarrier(client, "barriers/round", { count: 3 });
 * const handle = await round.enter({ timeout: "1m" });
 * await work({ signal: handle.signal });
 * await handle.leave();
 */
export class DoubleBarrier {
  /** The name given at creation, from which the keys in the store are derived. */
  readonly name: string;
  /** Number of participants per round. */
  readonly count: number;
  readonly #client: Client;
  readonly #sessions: Sessions;
  readonly #label: string | undefined;

  /**
   * Sends no requests.
   *
   * @throws {InvalidArgumentError} `count` is not an integer from 1 to 100.
   */
  constructor(client: Client, name: string, options: DoubleBarrierOptions) {
    checkOptions(options, ["count", "session", "label"], "DoubleBarrier");
    this.name = checkedName(name);
    if (!Number.isInteger(options.count) || options.count < 1 || options.count > maxCount) {
      throw new InvalidArgumentError(`invalid count: expected an integer from 1 to ${maxCount}, got ${options.count}`);
    }
    this.count = options.count;
    this.#client = client;
    this.#sessions = sessionsOf(client, options.session);
    noteUse(client, "double-barriers", name);
    this.#label = options.label;
  }

  /**
   * Enters the barrier and waits until `count` participants have entered.
   *
   * @throws {QuorateError} `CONFLICT` if the round is already full, or `FAILED_PRECONDITION` if a compaction prevents
   *   checking that. Otherwise
   *   rejects like {@link Lockable.acquire}.
   */
  async enter(options: CallOptions = {}): Promise<BarrierHandle> {
    const { name } = this;
    const claim: Claim = {
      kind: "barrier",
      name,
      sessions: this.#sessions,
      place: (leaseId) => ({
        name,
        key: waitersPrefix(name) + uniquePart(this.#sessions.client, leaseId),
        // Joining never blocks on earlier keys. The wait for the other participants happens in `complete`.
        queue: { waiters: { prefix: waitersPrefix(name) }, isWaiter: isSessionKey, capacity: Number.POSITIVE_INFINITY },
      }),
      value: () => describeHolder(this.#sessions.client, this.#label),
      complete: (entry, deadline) => this.#untilReady(entry, deadline),
    };
    const handle = new BarrierHandle(await acquire(claim, options));
    return handOver([handle], handle);
  }

  /** Waits until the round is full and returns the revision of the ready key. */
  async #untilReady(entry: QueueEntry, deadline: WaitDeadline): Promise<bigint> {
    await this.#checkCapacity(entry, deadline);
    for (;;) {
      const { revision, own, others, readyRevision } = await this.#readPosition(entry, deadline);
      if (own?.createRevision !== entry.createRevision) {
        throw new QuorateError(
          "REMOVED",
          `failed to enter barrier ${this.name}: key ${entry.key} was deleted while waiting`,
        );
      }
      if (readyRevision > entry.createRevision) return readyRevision;
      // Ignore participants of the previous round that have not left yet.
      const round = others
        .filter(({ createRevision }) => createRevision > readyRevision)
        .sort((a, b) => (a.createRevision < b.createRevision ? -1 : 1))
        .slice(0, this.count);
      if (round.length >= this.count) await this.#open(entry, round, readyRevision, deadline);
      else await this.#untilArrival(this.count - round.length, revision, entry, deadline);
    }
  }

  /** Rejects a participant that joined after `count` others: the round will start without it. */
  async #checkCapacity(entry: QueueEntry, deadline: WaitDeadline): Promise<void> {
    // If the token's revision was compacted, the current state still shows the earlier participants until the round
    // starts.
    const { others, readyRevision } = await this.#readPosition(entry, deadline, { revision: entry.createRevision });
    if (readyRevision > entry.createRevision) {
      throw new QuorateError(
        "FAILED_PRECONDITION",
        `failed to enter barrier ${this.name}: the round has started and its history was compacted, so it may have been full. ` +
          "Enter the next round",
      );
    }
    const round = others.filter(
      ({ createRevision }) => createRevision > readyRevision && createRevision <= entry.createRevision,
    );
    if (round.length <= this.count) return;
    throw new QuorateError(
      "CONFLICT",
      `failed to enter barrier ${this.name}: the round already has ${this.count} participants`,
    );
  }

  /** Reads the barrier at `preferred.revision`, or at the current revision if that is unset or compacted. */
  async #readPosition(entry: QueueEntry, deadline: WaitDeadline, preferred: { readonly revision?: bigint } = {}) {
    const read = (at: typeof preferred, signal: CancelSignal) =>
      this.#client
        .txn()
        .then(
          op.list({ prefix: waitersPrefix(this.name) }, { ...at, codec: bytesCodec }),
          op.keys(readyKey(this.name), at),
        )
        .commit({ signal });
    const { revision, responses } = await retryInSession(entry.session, deadline, (signal) =>
      read(preferred, signal).catch((error) => {
        if (!(error instanceof CompactedError)) throw error;
        return read({}, signal);
      }),
    );
    const waiters = responses[0]!.items;
    return {
      revision,
      own: waiters.find(({ key }) => key === entry.key),
      others: waiters.filter((info) => isSessionKey(info) && isChildKey(waitersPrefix(this.name), info.key)),
      readyRevision: responses[1]?.[0]?.modRevision ?? 0n,
    };
  }

  /**
   * Starts the round by writing the ready key, provided that all its participants are still present. If several
   * participants try concurrently, exactly one write succeeds.
   */
  async #open(
    entry: QueueEntry,
    round: readonly KeyInfo[],
    readyRevision: bigint,
    deadline: WaitDeadline,
  ): Promise<void> {
    const key = readyKey(this.name);
    const opening = this.#client
      .txn()
      .if(
        compare(key).modRevision("==", readyRevision),
        ...round.map((info) => compare(info.keyBytes).createRevision("==", info.createRevision)),
      )
      .then(op.put(key, ""));
    await retryInSession(entry.session, deadline, (signal) => opening.commit({ signal }));
  }

  /** Waits until `missing` more participants have joined or the ready key is written. */
  async #untilArrival(missing: number, revision: bigint, entry: QueueEntry, deadline: WaitDeadline): Promise<void> {
    using scope = anySignal(entry.session.signal, deadline.signal);
    await awaitWatch(this.#arrival(missing, revision, scope.signal), deadline, scope.signal);
  }

  async #arrival(missing: number, revision: bigint, signal: AbortSignal): Promise<void> {
    const following = { startRevision: revision + 1n, only: "put", resync: "error", signal } as const;
    await using watch = this.#client.watch({ prefix: `${this.name}/` }, following);
    let left = missing;
    for await (const { events } of watch) {
      if (events.some(({ key }) => key === readyKey(this.name))) return;
      left -= events.filter((event) => event.type === "put" && event.isCreate).length;
      if (left <= 0) return;
    }
  }
}

/** A participant's membership in a started round, returned by {@link DoubleBarrier.enter}. */
export class BarrierHandle extends Ownership {
  readonly #readyRevision: bigint;

  /** @internal */
  constructor(acquired: Acquired) {
    super("barrier", acquired);
    this.#readyRevision = acquired.revision;
  }

  /**
   * Leaves the barrier and waits until all other participants of the round have left or crashed. To leave without
   * waiting, call {@link release} or dispose of the handle.
   *
   * @throws {TimeoutError} `timeout` elapsed. `AbortError` if `signal` aborted. This participant has left in both
   *   cases.
   */
  async leave(options: CallOptions = {}): Promise<void> {
    const remaining = startTimeout(this.client.clock, options);
    await super.release();
    await waitForOthers(this.client, `all participants to leave barrier ${this.name}`, remaining(), (deadline) =>
      this.#untilAllLeft(deadline),
    );
  }

  /** Leaves the barrier without waiting for the others. Otherwise like {@link HeldLock.release}. */
  override async release(options: CallOptions = {}): Promise<void> {
    const wasHeld = this.lost === undefined;
    const remaining = startTimeout(this.client.clock, options);
    await super.release(options);
    if (!wasHeld || this.state !== "released") return;
    // No other participant may be left to delete the ready key.
    const limits = { signal: options.signal, timeout: remaining().timeout ?? cleanupTimeoutMs };
    await waitForOthers(this.client, `the cleanup of barrier ${this.name}`, limits, async (deadline) => {
      if ((await this.#readParticipants(deadline)).ahead.size === 0) await this.#deleteReadyKey(deadline);
    }).catch((error: unknown) => {
      // The release itself has succeeded, and the key does not affect later rounds.
      warn(this.client, "QuorateLockWarning", `failed to delete ${readyKey(this.name)}: ${reasonOf(error)}`);
    });
  }

  async #untilAllLeft(deadline: WaitDeadline): Promise<void> {
    for (;;) {
      const { revision, range, ahead } = await this.#readParticipants(deadline);
      if (ahead.size === 0) return this.#deleteReadyKey(deadline);
      const others = { range, ahead, count: ahead.size };
      await awaitWatch(waitDelete(this.client, others, revision, { signal: deadline.signal, ref: true }), deadline);
    }
  }

  /** Reads the participants of this round that have not left. */
  async #readParticipants(deadline: WaitDeadline) {
    const range = { prefix: waitersPrefix(this.name) };
    // Keys created after the ready key belong to the next round.
    const { revision, responses } = await readTxn(this.client, deadline, [
      op.keys(range, { createRevision: { max: this.#readyRevision } }),
    ]);
    const inside = responses[0].filter(({ key }) => isChildKey(range.prefix, key));
    return { revision, range, ahead: new Set(inside.map(({ key }) => key)) };
  }

  /** Deletes the ready key, as Go's client does, unless the next round has already rewritten it. */
  async #deleteReadyKey(deadline: WaitDeadline): Promise<void> {
    const ready = readyKey(this.name);
    const cleanup = this.client.txn().if(compare(ready).modRevision("==", this.#readyRevision)).then(op.delete(ready));
    await retry(deadline, (signal) => cleanup.commit({ signal }));
  }
}
