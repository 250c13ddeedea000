// A place in the queue for a name: how it is taken, how one waits in it, how one leaves it. Whatever is owned is made of
// it; who has to be waited for is the business of its `Place`. The rules:
// - the key is made only if it is absent, under the session's lease; its create revision is the place in the queue;
// - one owns the name when a single linearizable read shows the own key at its own create revision and nobody before it who
//   is in the way.
//   To find the own key is not enough: it may have been deleted and made anew, behind others.
// - whoever stops waiting takes the key away again and says so only when it is gone, or that it could not find out.
import { compare, type KeyValue, op } from "../../../sdk/index.ts";
import { RecipeError, UnconfirmedError } from "../../errors.ts";
import type { Session } from "../../session/session.ts";
import { followSignals, mayPass, type Patience, pauseMs, sleep, untilAborted, untilTold } from "../waiting.ts";
import type { Turn } from "./local-queue.ts";
import { persist } from "./session-retry.ts";
import { untilDeparted } from "./wait-delete.ts";
import { type KeyWithLease, lookBack, type Obstacle, obstacleAmong, type Place } from "./waiter-spec.ts";

interface Position {
  /** Revision at which the queue was seen like this. */
  readonly revision: bigint;
  /** `undefined`: nobody is in the way, the name is owned. */
  readonly obstacle: Obstacle | undefined;
}

/** How a key went: we deleted it, it was not ours any more, or it dies with its session. */
export type Departure = "deleted" | "absent" | "session";

export class QueueEntry {
  readonly session: Session;
  readonly #place: Place;
  readonly #value: string;
  readonly #turn: Turn;
  #token = 0n;
  #leaving: Promise<Departure> | undefined;

  constructor(session: Session, turn: Turn, place: Place, value: string) {
    this.session = session;
    this.#place = place;
    this.#value = value;
    this.#turn = turn;
  }

  get name(): string {
    return this.#place.name;
  }

  get key(): string {
    return this.#place.key;
  }

  /** Create revision of the key: the place in the queue, later the fencing token. */
  get token(): bigint {
    return this.#token;
  }

  /** The condition that the key is still the one that was made here. */
  isOwn() {
    return compare(this.key).createRevision("==", this.#token);
  }

  /**
   * Joins the queue and waits for its head. Resolves with the revision at which the name was seen to be owned. When it
   * rejects, the place in the queue is gone again, or the error is an {@link UnconfirmedError}.
   */
  async waitForTurn(patience: Patience): Promise<bigint> {
    try {
      let position = await this.#join(patience);
      while (position.obstacle !== undefined) {
        await this.#untilAway(position.obstacle, position.revision, patience);
        position = await this.#look(patience);
      }
      this.session.throwIfLost();
      // Whoever gave up must not be handed something to hold; time that ran out at the last moment does no harm.
      if (patience.isGivenUp) throw patience.error;
      return position.revision;
    } catch (error) {
      throw await this.abandon(error, patience);
    }
  }

  /**
   * Joins the queue only if nobody there is in the way, and tells the revision at which the name was seen to be owned;
   * `undefined` when somebody is.
   */
  async takeIfFree(patience: Patience): Promise<bigint | undefined> {
    try {
      const position = await this.#join(patience, true);
      if (position !== undefined && position.obstacle === undefined) {
        this.session.throwIfLost();
        return position.revision;
      }
    } catch (error) {
      throw await this.abandon(error, patience);
    }
    if (this.#token !== 0n) await this.leave(patience.settled);
    else this.#turn.leave();
    return undefined;
  }

  /**
   * Takes the key away, and resolves when it is gone: deleted, or left to die with a session that is lost. `patience`
   * bounds the waiting only; the work goes on in the background. Calling it twice is fine.
   *
   * @throws {UnconfirmedError} `patience` ended first.
   */
  async leave(patience: AbortSignal | undefined): Promise<Departure> {
    this.#leaving ??= this.#leave();
    if (patience === undefined) return this.#leaving;
    try {
      return await untilAborted(this.#leaving, patience);
    } catch (cause) {
      if (!patience.aborted) throw cause;
      throw new UnconfirmedError(`${this.key}: could not make sure that it is gone; still trying`, { cause });
    }
  }

  // --- joining ---

  async #join(patience: Patience): Promise<Position>;
  async #join(patience: Patience, isOnlyIfFree: true): Promise<Position | undefined>;
  async #join(patience: Patience, isOnlyIfFree = false): Promise<Position | undefined> {
    const { client, id: leaseId } = this.session;
    const { rivals, capacity } = this.#place;
    if (isOnlyIfFree && capacity > 1 && (await this.#isFull(patience))) return undefined;
    const nearest = this.#readRivals(lookBack(this.#place));
    // Where several may be in, the server cannot be given the condition: one joins, looks, and leaves again.
    const condition = isOnlyIfFree && capacity === 1 ? rivals : this.key;
    const attempt = client
      .txn()
      .if(compare(condition).missing())
      .then(op.put(this.key, this.#value, { leaseId }), nearest)
      .else(op.get(this.key, { codec: anyValue }), nearest);
    // Not under the caller's signal: a request that was sent is waited for, so that its key is known and can be deleted.
    const result = await persist(
      this.session,
      patience,
      (signal) => attempt.commit({ signal }),
      () => this.#turn.taint(),
    );
    if (result.succeeded) {
      const [, { items: keys }] = result.responses;
      this.#token = result.revision;
      this.#checkOwnKey(keys);
      return { revision: result.revision, obstacle: await this.#obstacleAmong(keys, patience) };
    }
    const [own, { items: keys }] = result.responses;
    if (own !== undefined) {
      this.#adopt(own.createRevision, own.leaseId);
      return this.#look(patience);
    }
    // Only with isOnlyIfFree. Keys that are no rivals do not count.
    return keys.some((info) => this.#place.isRival(info)) ? undefined : this.#join(patience);
  }

  /** Where several may be in, a look spares those who ask in vain a key of their own. */
  async #isFull(patience: Patience): Promise<boolean> {
    const { client } = this.session;
    const look = client.txn().then(this.#readRivals(0));
    const { responses, revision } = await persist(this.session, patience, (signal) => look.commit({ signal }));
    return obstacleAmong(this.#place, responses[0]!.items, revision + 1n) !== undefined;
  }

  /**
   * The key was there already. It is ours if a request of ours got no answer: then that one made it. Otherwise somebody
   * else works under the same lease, and taking the key for ours would be sharing a lock without knowing.
   */
  #adopt(createRevision: bigint, leaseId: bigint): void {
    if (!this.#turn.isTainted || leaseId !== this.session.id) {
      throw new RecipeError("CONFLICT", `${this.key} exists already: another program uses the same lease for it`);
    }
    this.#token = createRevision;
  }

  // --- waiting ---

  /** Reads, in one linearizable step, whether the own key is as it was made and who is in the way. */
  async #look(patience: Patience): Promise<Position> {
    const { client } = this.session;
    const before = this.#readRivals(lookBack(this.#place), this.#token - 1n);
    const { responses, revision } = await persist(this.session, patience, (signal) =>
      client
        .txn()
        .then(op.get(this.key, { codec: anyValue }), before)
        .commit({ signal }),
    );
    const [own, ahead] = responses;
    if (own?.createRevision !== this.#token) {
      throw new RecipeError("REMOVED", `${this.key}: the place in the queue was removed while waiting for its turn`);
    }
    return { revision, obstacle: await this.#obstacleAmong(ahead!.items, patience) };
  }

  /** Reads up to `limit` keys (0: all), newest first. Only a full read returns the leases that identify rivals. */
  #readRivals(limit: number, maxCreateRevision?: bigint) {
    const filter = maxCreateRevision === undefined ? {} : { createRevision: { max: maxCreateRevision } };
    return op.list(this.#place.rivals, { codec: anyValue, sort: newestFirst, limit, ...filter });
  }

  /** A response in which our own key looks like plain data would hide every rival too. */
  #checkOwnKey(keys: readonly KeyWithLease[]): void {
    if (!keys.some((info) => info.key === this.key && !this.#place.isRival(info))) return;
    throw new RecipeError(
      "CONFLICT",
      `failed to acquire ${this.name}: the server returned ${this.key} without its lease. ` +
        "Use a server or proxy that returns lease IDs in range responses",
    );
  }

  /** Who is in the way. Looks further back as long as there are only keys that are no rivals. */
  async #obstacleAmong(keys: readonly KeyValue<Uint8Array>[], patience: Patience): Promise<Obstacle | undefined> {
    let pageSize = lookBack(this.#place);
    for (let page = keys; ; ) {
      warnOfData(this.#place, page);
      const found = obstacleAmong(this.#place, page, this.#token);
      const last = page.at(-1);
      const isAll = pageSize === 0 || page.length < pageSize || last === undefined || last.createRevision <= 1n;
      if (found !== undefined || isAll) return found;
      // Keys created by one transaction share a revision and can span pages, so the next page repeats that revision.
      // Small pages grow too, because the server sorts the whole range for each one.
      const pageBytes = page.reduce((sum, { keyBytes, value }) => sum + keyBytes.length + value.length, 0);
      if (page[0]?.createRevision === last.createRevision || pageBytes < smallPageBytes) pageSize *= 2;
      // Read as it is by now: what is older than a key that was seen may go, but no such key can come.
      const further = this.session.client.txn().then(this.#readRivals(pageSize, last.createRevision));
      const { responses } = await persist(this.session, patience, (signal) => further.commit({ signal }));
      page = responses[0]!.items;
    }
  }

  /** Waits until enough of those before have gone, or until only looking can tell. */
  async #untilAway(obstacle: Obstacle, revision: bigint, patience: Patience): Promise<void> {
    const { client, signal } = this.session;
    const scope = followSignals(signal, patience.signal);
    try {
      const departure = untilDeparted(client, obstacle, revision, { signal: scope.signal, ref: true });
      await untilTold(departure, patience, scope.signal);
    } finally {
      scope.stop();
    }
  }

  // --- leaving ---

  /** Takes the place in the queue away and returns what the caller of the acquisition is told. */
  async abandon(error: unknown, patience: Patience): Promise<unknown> {
    const isOver = patience.signal.aborted;
    patience.end();
    try {
      await this.leave(patience.settled);
    } catch (unconfirmed) {
      // The more telling of the two is that something may be left behind; why it was given up is its cause.
      return unconfirmed instanceof UnconfirmedError
        ? new UnconfirmedError(unconfirmed.message, { cause: isOver ? patience.error : error })
        : unconfirmed;
    }
    return this.session.lost ?? (isOver ? patience.error : error);
  }

  async #leave(): Promise<Departure> {
    try {
      return await this.#delete();
    } finally {
      this.#turn.leave();
    }
  }

  /** Deletes the key unless it is not ours. Deleting by create revision or lease is safe to repeat. */
  async #delete(): Promise<Departure> {
    if (this.#token === 0n && !this.#turn.isTainted) return "absent"; // Nothing was ever made.
    const { client, id, signal } = this.session;
    const isOurs = this.#token === 0n ? compare(this.key).leaseId("==", id) : this.isOwn();
    const removal = client.txn().if(isOurs).then(op.delete(this.key));
    let isUnanswered = false;
    for (let attempt = 1; this.session.lost === undefined; attempt++) {
      try {
        const { succeeded } = await removal.commit({ signal });
        // Where an earlier try got no answer, that one may have done it.
        return succeeded || isUnanswered ? "deleted" : "absent";
      } catch (error) {
        if (this.session.lost !== undefined) break;
        if (!mayPass(error)) throw error;
        isUnanswered ||= error.outcome === "unknown";
        await sleep(pauseMs(attempt), signal, false);
      }
    }
    return "session";
  }
}

const smallPageBytes = 64 * 1024;
const newestFirst = { by: "createRevision", order: "descending" } as const;

const warned = new Set<string>();
const warnedMax = 100;

/** Data below a lock's name does no harm here, but other languages' clients wait behind it, and nothing would tell why. */
function warnOfData({ name, key, isRival }: Place, keys: readonly KeyWithLease[]): void {
  const data = keys.find(({ leaseId }) => leaseId === 0n);
  if (data === undefined || warned.has(name) || warned.size >= warnedMax) return;
  warned.add(name);
  if (isRival(data)) {
    const cause = `${data.key} is named like a contender for ${name} but has no lease, so it never expires`;
    process.emitWarning(`${cause}. Delete the key if its holder is no longer running.`, "QuorateLockWarning");
    return;
  }
  const text = `${data.key} lies where the queue for ${name} is (${key}). etcdctl and clients in Go wait behind it for ever: `;
  process.emitWarning(`${text}keep data and the names of locks and elections apart.`, "QuorateLockWarning");
}

/** The value is of no interest and may be anything. */
const anyValue = {
  name: "any",
  encode: (value: Uint8Array) => value,
  decode: (stored: Uint8Array): Uint8Array => stored,
};
