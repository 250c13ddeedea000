// A double barrier: so many begin together, and nobody is done before all are. The layout is that of etcd's Go recipes:
//   <name>/waiters/<lease>-<random>   one for each who has come and not left, leased
//   <name>/ready                      put when the last one has come; what counts is a put newer than one's own key
import { bytes, type Client, CompactedError, compare, type KeyInfo, op } from "../../sdk/index.ts";
import { RecipeError } from "../errors.ts";
import { type Acquired, acquire, type Claim } from "../internal/ownership/acquire.ts";
import { checkedName, describeHolder, isSessionKey, uniquePart } from "../internal/ownership/contenders.ts";
import { Ownership } from "../internal/ownership/ownership.ts";
import type { QueueEntry } from "../internal/ownership/queue-entry.ts";
import { persist } from "../internal/ownership/session-retry.ts";
import { untilDeparted } from "../internal/ownership/wait-delete.ts";
import {
  disconnection,
  followSignals,
  type Patience,
  untilAnswered,
  untilRead,
  untilTold,
  type WaitOptions,
  waitForCluster,
} from "../internal/waiting.ts";
import type { MutexOptions } from "../lock/mutex.ts";
import { type Sessions, sessionsOf } from "../session/session-source.ts";

export interface DoubleBarrierOptions extends MutexOptions {
  /** How many have to come before all may begin, 100 at most. All who use the name have to say the same. */
  readonly count: number;
}

/** All of them are conditions of one transaction, and servers take 128 of these unless they are told otherwise. */
const countMax = 100;

const waitersPrefix = (name: string): string => `${name}/waiters/`;
const readyKey = (name: string): string => `${name}/ready`;

/**
 * A double barrier by name: `enter` waits until `count` have entered, `leave` until all of them have left. For work in
 * rounds, where nobody may begin the next before the last one is through with this.
 *
 * Whoever dies inside counts as having left. Whoever dies before all have come is missed: the others wait for another.
 *
 * @example
 * const round = new DoubleBarrier(client, "barriers/round", { count: 3 });
 * const place = await round.enter({ timeout: "1m" });
 * await work({ signal: place.signal });
 * await place.leave();
 */
export class DoubleBarrier {
  readonly name: string;
  readonly count: number;
  readonly #client: Client;
  readonly #sessions: Sessions;
  readonly #label: string | undefined;

  /** Nothing is sent before the first call. */
  constructor(client: Client, name: string, options: DoubleBarrierOptions) {
    this.name = checkedName(name);
    if (!Number.isInteger(options.count) || options.count < 1 || options.count > countMax) {
      throw new RangeError(`count: expected a whole number from 1 to ${countMax}, found ${options.count}`);
    }
    this.count = options.count;
    this.#client = client;
    this.#sessions = sessionsOf(client, options.session);
    this.#label = options.label;
  }

  /**
   * Waits until so many have come. Rejects as {@link Lockable.acquire} does, and with code `CONFLICT` when this round is
   * complete without us, or a compaction prevents checking that.
   */
  async enter(options: WaitOptions = {}): Promise<BarrierHandle> {
    const { name } = this;
    const claim: Claim = {
      kind: "barrier",
      name,
      sessions: this.#sessions,
      place: (leaseId) => ({
        name,
        key: waitersPrefix(name) + uniquePart(leaseId),
        rivals: { prefix: waitersPrefix(name) },
        isRival: isSessionKey,
        // Nobody waits for others to go: the place is taken at once, and then all wait for one another.
        capacity: Number.POSITIVE_INFINITY,
      }),
      value: () => describeHolder(this.#label),
      complete: (entry, patience) => this.#untilReady(entry, patience),
    };
    return new BarrierHandle(await acquire(claim, options));
  }

  /** Tells the revision at which all had come. */
  async #untilReady(entry: QueueEntry, patience: Patience): Promise<bigint> {
    await this.#checkRoom(entry, patience);
    for (;;) {
      const { revision, own, others, readyRevision } = await this.#look(entry, patience);
      if (own?.createRevision !== entry.token) {
        throw new RecipeError(
          "REMOVED",
          `${entry.key}: the place in the barrier was removed while waiting for the others`,
        );
      }
      if (readyRevision > entry.token) return readyRevision;
      // Those of the round before may still be leaving.
      const round = others
        .filter(({ createRevision }) => createRevision > readyRevision)
        .sort((a, b) => (a.createRevision < b.createRevision ? -1 : 1))
        .slice(0, this.count);
      if (round.length >= this.count) await this.#open(entry, round, readyRevision, patience);
      else await this.#untilArrival(this.count - round.length, revision, entry, patience);
    }
  }

  /** Refuses whoever comes when as many as are expected are there: the round is about to begin without it. */
  async #checkRoom(entry: QueueEntry, patience: Patience): Promise<void> {
    // Until the round opens, the current state also shows the earlier arrivals.
    const { others, readyRevision } = await this.#look(entry, patience, { revision: entry.token });
    if (readyRevision > entry.token) {
      throw new RecipeError(
        "CONFLICT",
        `failed to enter ${this.name}: the round has opened and its history was compacted, so it may have been full. ` +
          "Enter the next round",
      );
    }
    const round = others.filter(
      ({ createRevision }) => createRevision > readyRevision && createRevision <= entry.token,
    );
    if (round.length <= this.count) return;
    throw new RecipeError("CONFLICT", `${this.name}: ${this.count} were expected, and as many have come already`);
  }

  /** Reads the barrier at a revision; by default, or if that was compacted, at the current one. */
  async #look(entry: QueueEntry, patience: Patience, preferred: { readonly revision?: bigint } = {}) {
    const read = (at: typeof preferred, signal: AbortSignal) =>
      this.#client
        .txn()
        .then(op.list({ prefix: waitersPrefix(this.name) }, { ...at, codec: bytes }), op.keys(readyKey(this.name), at))
        .commit({ signal });
    const { revision, responses } = await persist(entry.session, patience, (signal) =>
      read(preferred, signal).catch((error) => {
        if (!(error instanceof CompactedError)) throw error;
        return read({}, signal);
      }),
    );
    const waiters = responses[0]!.items;
    return {
      revision,
      own: waiters.find(({ key }) => key === entry.key),
      others: waiters.filter(isSessionKey),
      readyRevision: responses[1]?.[0]?.modRevision ?? 0n,
    };
  }

  /**
   * Tells all that the round is complete, provided that nobody of it has gone meanwhile. Of those who see it at the same time, one
   * does.
   */
  async #open(entry: QueueEntry, round: readonly KeyInfo[], readyRevision: bigint, patience: Patience): Promise<void> {
    const key = readyKey(this.name);
    const opening = this.#client
      .txn()
      .if(
        compare(key).modRevision("==", readyRevision),
        ...round.map((info) => compare(info.keyBytes).createRevision("==", info.createRevision)),
      )
      .then(op.put(key, ""));
    await persist(entry.session, patience, (signal) => opening.commit({ signal }));
  }

  /** Waits until as many have come as are missing, or somebody says that the round is complete. */
  async #untilArrival(missing: number, revision: bigint, entry: QueueEntry, patience: Patience): Promise<void> {
    const scope = followSignals(entry.session.signal, patience.signal);
    try {
      await untilTold(this.#arrival(missing, revision, scope.signal), patience, scope.signal);
    } finally {
      scope.stop();
    }
  }

  async #arrival(missing: number, revision: bigint, signal: AbortSignal): Promise<void> {
    const following = { startRevision: revision + 1n, only: "put", resync: "error", signal } as const;
    const watch = this.#client.watch({ prefix: `${this.name}/` }, following);
    let left = missing;
    try {
      for await (const { events } of watch) {
        if (events.some(({ key }) => key === readyKey(this.name))) return;
        left -= events.filter((event) => event.type === "put" && event.isCreate).length;
        if (left <= 0) return;
      }
    } finally {
      await watch.close();
    }
  }
}

/** A place in a barrier that all have entered, from {@link DoubleBarrier.enter}. */
export class BarrierHandle extends Ownership {
  readonly #readyRevision: bigint;

  /** @internal */
  constructor({ entry, revision }: Acquired) {
    super("barrier", entry, revision);
    this.#readyRevision = revision;
  }

  /**
   * Leaves, and waits until all who entered together have left or died. To leave without waiting for them is
   * {@link release}, which is also what disposing of it does.
   *
   * @throws {WaitTimeoutError} after `timeout`; `AbortError` after `signal`. We have left by then, the others have not.
   */
  async leave(options: WaitOptions = {}): Promise<void> {
    await this.release();
    await waitForCluster(
      `the end of ${this.name}`,
      options,
      () => disconnection(this.client),
      (patience) => this.#untilAllLeft(patience),
      "did not come",
    );
  }

  async #untilAllLeft(patience: Patience): Promise<void> {
    const { client } = this;
    const ready = readyKey(this.name);
    const range = { prefix: waitersPrefix(this.name) };
    // Whoever came after the round was complete waits for the next one.
    const look = client.txn().then(op.keys(range, { createRevision: { max: this.#readyRevision } }));
    for (;;) {
      const { revision, responses } = await untilRead(patience, (signal) => look.commit({ signal }));
      const inside: readonly KeyInfo[] = responses[0] ?? [];
      if (inside.length === 0) break;
      const ahead = new Set(inside.map(({ key }) => key));
      const others = { range, ahead, departures: ahead.size };
      await untilTold(untilDeparted(client, others, revision, { signal: patience.signal, ref: true }), patience);
    }
    // Go's clients take it away too; the next round may have begun meanwhile, and then it is not this one any more.
    const tidying = client.txn().if(compare(ready).modRevision("==", this.#readyRevision)).then(op.delete(ready));
    await untilAnswered(patience, (signal) => tidying.commit({ signal }));
  }
}
