// An entry in a wait queue on the server: joining, waiting and leaving. A `WaiterSpec` defines which keys block it.
// Invariants:
// - The key is created only if absent, under the session's lease. Its create revision is its position in the queue.
// - The entry is the owner when a single linearizable read shows its key at the original create revision and no
//   blocking key before it. Existence alone is not enough: the key may have been deleted and recreated behind other
//   waiters. A txn that creates the key only if the queue is empty shows the same. An entry with several queues passes
//   them in turn, because no key can appear before its own later.
// - Later entries of the session reuse the key, so every delete names a revision, and an entry only takes a key that one
//   of its own requests has created. A late delete therefore matches no later entry, and no token is repeated.
// - A waiter that gives up deletes its key, and returns only once the delete is confirmed or reported as unconfirmed.

import { Canceler, type CancelSignal, raceAbort } from "../../lib/async/abort.ts";
import { nextPageLimit, readFittingPage } from "../../sdk/for-recipes.ts";
import {
  compare,
  type KeyRange,
  type KeyValue,
  type ListResult,
  type Op,
  op,
  QuorateError,
  type Txn,
  type TxnResult,
} from "../../sdk/index.ts";
import { type WarningSource, warn, warnFor } from "../../sdk/internal/warn.ts";
import { isUnconfirmed, reasonOf, unconfirmedError } from "../errors.ts";
import { keepTrying } from "../internal/background.ts";
import { anySignal, awaitWatch, isRetryable, type WaitDeadline } from "../internal/waiting.ts";
import type { Session } from "../session/session.ts";
import { jobPrefix } from "./contenders.ts";
import { deleteIfUnchanged } from "./orphan-key-cleaner.ts";
import { type LocalLock, tryAcquireLocalLock } from "./session-keys.ts";
import { retryInSession } from "./session-retry.ts";
import { untilDeleted, watchDeletes } from "./wait-delete.ts";
import {
  type Blockers,
  type KeyWithLease,
  lookBack,
  minLookBack,
  remainingBlockers,
  toBlockers,
  type WaiterSpec,
  type WaitQueue,
} from "./waiter-spec.ts";

interface Position {
  /** Revision of the read. */
  readonly revision: bigint;
  /** `undefined` if nothing in the queue blocks this entry. */
  readonly blockers: Blockers | undefined;
}

interface Joined {
  readonly revision: bigint;
  /** One for each queue that blocks the entry. Without any, it is the owner. */
  readonly blocked: readonly Blockers[];
  /** Whether the join has read its whole queue, and found only a few keys, all of contenders. */
  readonly isShort?: boolean;
  /** The waiting read that was sent with the join. */
  readonly turn?: Promise<PositionResult | undefined>;
}

type PositionResult = TxnResult<[Op<KeyValue<Uint8Array> | undefined>, Op<ListResult<Uint8Array>>], []>;

interface LocalSlot {
  leave(): void;
}

/** What a release found: the key still existed, it was already gone, or the session was lost before a response. */
export type KeyOutcome = "present" | "absent" | "session";

/**
 * After this many consecutive joins of an empty queue, a session expects the next queue to be empty too. A wrong guess
 * costs a round trip, so this also limits the share of joins that pay for one.
 */
export const minEmptyJoins = 32;
/** In a longer queue, the join returns long before the predecessor releases, so a wait that starts earlier gains nothing. */
const maxShortQueueKeys = 4;
/** Two contenders often just miss each other. After this many empty queues, the session no longer expects to wait. */
const maxMissedWaits = 4;

export class QueueEntry {
  readonly session: Session;
  /** Aborts when the entry starts to leave. */
  readonly leaving = new Canceler();
  readonly #place: WaiterSpec;
  readonly #slot: LocalSlot;
  #localLock: LocalLock | undefined;
  #value = "";
  #createRevision = 0n;
  /** Whether a join of this entry had an unknown outcome, or its delete has failed. */
  #hasUnknownWrite = false;
  #removal: Promise<KeyOutcome> | undefined;

  /** The entry leaves `slot` once, when the session's next caller may use the key. */
  constructor(session: Session, place: WaiterSpec, slot: LocalSlot) {
    this.session = session;
    this.#place = place;
    this.#slot = slot;
  }

  get name(): string {
    return this.#place.name;
  }

  get key(): string {
    return this.#place.key;
  }

  /** Create revision of the key: the position in the queue. `0n` until the entry has joined. */
  get createRevision(): bigint {
    return this.#createRevision;
  }

  /** Returns the condition that the key still has its original create revision. */
  isOwn() {
    return compare(this.key).createRevision("==", this.#createRevision);
  }

  /**
   * Returns a txn that only advances the revision, and only while no newer key is in the queue. Go's `RWMutex` orders keys
   * by mod revision, so it would overlook a key that was rewritten after its own was created.
   */
  rewriteIfLast() {
    const isLast = compare(this.#place.queue.waiters).createRevision("<", this.#createRevision + 1n);
    return this.session.client
      .txn()
      .if(this.isOwn(), isLast)
      .then(op.put(this.key, this.#value, { keepLease: true }));
  }

  /** Returns a read-only txn that succeeds if every key in the queue has been rewritten, and so stands for a batch. */
  ifAllRewritten() {
    return this.session.client.txn().if(compare(this.#place.queue.waiters).version(">", 1n));
  }

  // --- joining ---

  /** Creates the key. With `isOnlyIfFree`, returns `undefined` if the entry is blocked; the caller must then leave. */
  async join(value: string, deadline: WaitDeadline, isOnlyIfFree: boolean): Promise<Joined | undefined> {
    this.#value = value;
    this.#localLock = tryAcquireLocalLock(this.session, this.key);
    if (this.#localLock === undefined) throw this.#conflictError();
    if (!isOnlyIfFree) {
      if (this.session.emptyJoins >= minEmptyJoins) return this.#joinEmpty(deadline);
      return this.#expectsShortWait ? this.#joinWaiting(deadline) : this.#join(deadline);
    }
    // "Fewer than N holders" cannot be expressed as a compare, so a semaphore joins, checks, and leaves if it is full.
    const isShared = this.#place.queue.capacity > 1;
    if (isShared && (await this.#isFull(deadline))) return undefined;
    const joined = await this.#join(deadline, !isShared);
    return joined?.blocked.length === 0 ? joined : undefined;
  }

  get #queues(): readonly WaitQueue[] {
    const { queue, otherKinds = [] } = this.#place;
    return [queue, ...otherKinds];
  }

  /** The member finds only one predecessor, in one queue. */
  get #expectsShortWait(): boolean {
    const { hadShortQueue, emptyJoins } = this.session;
    const { queue, otherKinds } = this.#place;
    return hadShortQueue && emptyJoins < maxMissedWaits && queue.capacity === 1 && otherKinds === undefined;
  }

  /**
   * Sends a waiting read together with the join, so that the entry waits from the moment at which its key exists. The join
   * has a response of its own, because a batch and a caller that gives up need the create revision before the wait ends.
   */
  async #joinWaiting(deadline: WaitDeadline): Promise<Joined | undefined> {
    const joining = this.#join(deadline);
    const read = this.#positionRead(this.#place.queue).if(compare(this.key).exists());
    const turn = waitInMember(read, this.leaving, { isTurn: true });
    // Nobody awaits the read if the entry is the owner at once, or leaves first.
    turn.catch(() => undefined);
    const joined = await joining;
    // The member cannot tell contenders from other keys, whose deletion it would await in vain.
    return joined?.isShort ? { revision: joined.revision, blocked: joined.blocked, turn } : joined;
  }

  /** Joins without reading the queue if it is empty, and as usual otherwise. */
  async #joinEmpty(deadline: WaitDeadline): Promise<Joined | undefined> {
    const { client, id: leaseId } = this.session;
    // A reader's key is outside the range that it waits for.
    const attempt = client
      .txn()
      .if(compare(this.key).missing(), ...this.#queues.map(({ waiters }) => compare(waiters).missing()))
      .then(op.put(this.key, this.#value, { leaseId }));
    const { succeeded, revision } = await this.#commitJoin(deadline, (signal) => attempt.commit({ signal }));
    if (!succeeded) {
      this.session.emptyJoins = 0;
      return this.#join(deadline);
    }
    this.#createRevision = revision;
    return { revision, blocked: [] };
  }

  /** The caller's signal does not cancel this request: we need the response to know whether there is a key to delete. */
  #commitJoin<T>(deadline: WaitDeadline, commit: (signal: CancelSignal) => Promise<T>): Promise<T> {
    return retryInSession(this.session, deadline, commit, () => {
      this.#hasUnknownWrite = true;
    });
  }

  async #join(deadline: WaitDeadline, isOnlyIfEmpty = false): Promise<Joined | undefined> {
    const { client, id: leaseId } = this.session;
    const queues = this.#queues;
    const { waiters, isWaiter, checkWaiters } = this.#place.queue;
    const nearest = queues.map((queue) => readWaiters(queue, minLookBack));
    // The nearest keys alone might all belong to callers that are about to fail the same check.
    const oldest = checkWaiters === undefined ? [] : [readOldest(waiters)];
    const attempt = client
      .txn()
      .if(compare(this.key).missing(), ...(isOnlyIfEmpty ? [compare(waiters).missing()] : []))
      .then(op.put(this.key, this.#value, { leaseId }), ...nearest, ...oldest)
      .else(op.get(this.key, { codec: anyValue }), nearest[0]!);
    const result = await this.#commitJoin(deadline, (signal) => attempt.commit({ signal }));
    if (result.succeeded) {
      const [, ...pages] = result.responses;
      const keys = pages.flatMap(({ items }) => items);
      this.#createRevision = result.revision;
      this.#checkOwnKey(keys);
      checkWaiters?.(pages.at(-1)!.items);
      this.session.emptyJoins = keys.every(({ key }) => key === this.key) ? this.session.emptyJoins + 1 : 0;
      const isShort = keys.length <= maxShortQueueKeys && keys.every((info) => isWaiter(info));
      if (this.session.emptyJoins === 0) this.session.hadShortQueue = isShort;
      const blocked: Blockers[] = [];
      for (const [at, queue] of queues.entries()) {
        if (pages[at]!.items.length === 0) continue;
        const blockers = await this.#findBlockers(queue, pages[at]!, minLookBack, deadline);
        if (blockers !== undefined) blocked.push(blockers);
      }
      return { revision: result.revision, blocked, isShort };
    }
    const [own, { items: keys }] = result.responses;
    // Without the own key, `isOnlyIfEmpty` has failed. If the range holds only unrelated keys, join normally.
    if (own === undefined) return keys.some((info) => isWaiter(info)) ? undefined : this.#join(deadline);
    if (own.leaseId !== leaseId) throw this.#conflictError();
    if (this.#localLock?.hasUnknownWrite) {
      // The key may be an earlier entry's, with its value and token, and with a delete in flight.
      const removal = deleteIfUnchanged(client, own);
      await retryInSession(this.session, deadline, (signal) => removal.commit({ signal }));
      return this.#join(deadline, isOnlyIfEmpty);
    }
    if (!this.#hasUnknownWrite) throw this.#conflictError();
    this.#createRevision = own.createRevision;
    const positions = await Promise.all(queues.map((queue) => this.#readPosition(queue, deadline)));
    return { revision: positions[0]!.revision, blocked: positions.flatMap(({ blockers }) => blockers ?? []) };
  }

  /** Reads whether a semaphore is full, which avoids creating a key for a `tryAcquire` that would fail. */
  async #isFull(deadline: WaitDeadline): Promise<boolean> {
    const { client } = this.session;
    const { queue } = this.#place;
    const look = client.txn().then(readWaiters(queue, minLookBack));
    const { responses } = await retryInSession(this.session, deadline, (signal) => look.commit({ signal }));
    return (await this.#findBlockers(queue, responses[0]!, minLookBack, deadline)) !== undefined;
  }

  /** For a key that none of our requests can have created. Taking it would silently share the lock. */
  #conflictError(): QuorateError {
    return new QuorateError(
      "CONFLICT",
      `failed to acquire ${this.name}: key ${this.key} already exists; another program is using the same lease`,
    );
  }

  // --- waiting ---

  /** Waits until nothing blocks the entry, and returns the revision at which that was observed. */
  async waitForTurn(joined: Joined, deadline: WaitDeadline): Promise<bigint> {
    let { revision, turn } = joined;
    for (const first of joined.blocked) {
      let blockers: Blockers | undefined = first;
      for (; blockers !== undefined; turn = undefined)
        ({ revision, blockers } = await this.#advance(blockers, turn, deadline));
    }
    return revision;
  }

  /** Waits until the keys that block this entry may be gone, and returns its next position. */
  async #advance(blockers: Blockers, turn: Joined["turn"], deadline: WaitDeadline): Promise<Position> {
    const { client, ended } = this.session;
    const { queue, predecessor } = blockers;
    using scope = anySignal(ended, deadline.over);
    const early = turn && (await raceAbort(turn, scope));
    // That read was sent before the join was applied, so it may show an earlier key of this session, at an earlier time.
    const isOwn = early?.succeeded && early.responses[0]?.createRevision === this.#createRevision;
    if (isOwn) return this.#toPosition(queue, early.responses, early.revision, deadline);
    // The read is skipped while the predecessor exists. Its session may create the same key again, behind ours.
    const isGone = predecessor && compare(predecessor.keyBytes).createRevision("!=", predecessor.createRevision);
    const read = isGone === undefined ? this.#positionRead(queue) : this.#positionRead(queue).if(isGone);
    const hasWaited = early?.succeeded === false;
    const waited = predecessor === undefined || hasWaited ? undefined : await waitInMember(read, scope);
    if (waited?.succeeded) return this.#toPosition(queue, waited.responses, waited.revision, deadline);
    // etcd serves a watch that starts in the past only every 100 ms. This one starts now, and a read covers the gap.
    await using watch = watchDeletes(client, blockers, { signal: scope.signal, ref: true });
    // Reading the watch reports its failure.
    await watch.ready.catch(() => undefined);
    const { succeeded, responses, revision } = await retryInSession(this.session, deadline, () =>
      read.commit({ signal: scope }),
    );
    const position = succeeded ? await this.#toPosition(queue, responses, revision, deadline) : { revision, blockers };
    const remaining = remainingBlockers(blockers, position.blockers);
    if (remaining === undefined) return position;
    // A lagging member may report the deletion of an earlier key of the same name, so only a read decides.
    await awaitWatch(untilDeleted(watch, remaining), deadline, scope.signal);
    return this.#readPosition(queue, deadline);
  }

  async #readPosition(queue: WaitQueue, deadline: WaitDeadline): Promise<Position> {
    const read = this.#positionRead(queue);
    const { responses, revision } = await retryInSession(this.session, deadline, (signal) => read.commit({ signal }));
    return this.#toPosition(queue, responses, revision, deadline);
  }

  /** Returns the txn that reads the own key and the keys before it at one revision. Before the join, the member sets that bound. */
  #positionRead(queue: WaitQueue) {
    const before = readWaiters(
      queue,
      lookBack(queue),
      this.#createRevision === 0n ? undefined : this.#createRevision - 1n,
    );
    return this.session.client.txn().then(op.get(this.key, { codec: anyValue }), before);
  }

  /** Verifies the own key and finds the blocking keys. */
  async #toPosition(
    queue: WaitQueue,
    [own, ahead]: readonly [own?: KeyWithLease | undefined, ahead?: ListResult<Uint8Array>],
    revision: bigint,
    deadline: WaitDeadline,
  ): Promise<Position> {
    if (own?.createRevision !== this.#createRevision) throw this.#removedError();
    return { revision, blockers: await this.#findBlockers(queue, ahead!, lookBack(queue), deadline) };
  }

  #removedError(): QuorateError {
    return new QuorateError("REMOVED", `failed to acquire ${this.name}: key ${this.key} was deleted while waiting`);
  }

  /** Fails closed if our own key looks like plain data in a response, because every other waiter would too. */
  #checkOwnKey(keys: readonly KeyWithLease[]): void {
    if (!keys.some((info) => info.key === this.key && !this.#place.queue.isWaiter(info))) return;
    throw new QuorateError(
      "UNIMPLEMENTED",
      `failed to acquire ${this.name}: the server returned ${this.key} without its lease. ` +
        "Use a server or proxy that returns lease IDs in range responses",
    );
  }

  /** Finds the blocking keys, given a read with the limit `firstSize`. Reads older pages as long as too few are found. */
  async #findBlockers(
    queue: WaitQueue,
    first: ListResult<Uint8Array>,
    firstSize: number,
    deadline: WaitDeadline,
  ): Promise<Blockers | undefined> {
    const isOlder = (info: KeyWithLease) => this.#createRevision === 0n || info.createRevision < this.#createRevision;
    // A count that ends at the limit, or one key later, may come from a server that stops counting there.
    const isCounted = first.count > firstSize + 1;
    const hasRoom = isCounted && first.count - first.items.filter((info) => !isOlder(info)).length < queue.capacity;
    let ahead: KeyWithLease[] = [];
    let pageSize = firstSize;
    for (let page = first.items; ;) {
      warnOfData(this.session.client, this.#place, queue, page);
      queue.checkWaiters?.(page);
      ahead = ahead.concat(page.filter((info) => isOlder(info) && queue.isWaiter(info)));
      if (ahead.length >= queue.capacity) return toBlockers(queue, ahead);
      const last = page.at(-1);
      if (hasRoom || page.length < pageSize || last === undefined || last.createRevision <= 1n) return undefined;
      // Keys created by one transaction share a revision and can span pages, so the next page repeats that revision.
      ahead = ahead.filter(({ createRevision }) => createRevision > last.createRevision);
      // The server sorts the whole range for each page, so pages grow, and fastest among data.
      const growth = page.some((info) => queue.isWaiter(info)) ? 2 : dataPageGrowth;
      const pageBytes = page.reduce((sum, { keyBytes, value }) => sum + keyBytes.length + value.length, 0);
      const isOneRevision = page[0]?.createRevision === last.createRevision;
      const minSize = isOneRevision ? 2 * pageSize : lookBack(queue);
      const wanted = Math.max(minSize, nextPageLimit(pageSize, pageBytes, growth));
      const older = await readFittingPage(wanted, (limit) =>
        this.#readOlder(queue, limit, last.createRevision, deadline),
      );
      if (isOneRevision && older.limit <= pageSize) {
        // No page that fits gets past this revision, so this read reports that its response is too large.
        [page, pageSize] = [await this.#readOlder(queue, minSize, last.createRevision, deadline), minSize];
      } else [page, pageSize] = [older.page, older.limit];
    }
  }

  /**
   * Reading at the current revision is safe: older keys can be deleted, but no new key can have an older create revision.
   */
  async #readOlder(
    queue: WaitQueue,
    limit: number,
    maxCreateRevision: bigint,
    deadline: WaitDeadline,
  ): Promise<readonly KeyValue<Uint8Array>[]> {
    const read = this.session.client
      .txn()
      .if(this.isOwn())
      .then(readWaiters(queue, limit, maxCreateRevision));
    const result = await retryInSession(this.session, deadline, (signal) => read.commit({ signal }));
    if (!result.succeeded) throw this.#removedError();
    return result.responses[0].items;
  }

  // --- leaving ---

  /** Deletes the key, and resolves once it is gone or its session is lost. Idempotent. */
  leave(): Promise<KeyOutcome> {
    return (this.#removal ??= this.#leave());
  }

  /**
   * Waits for a release, which continues in the background after `limit`.
   *
   * @throws {IndeterminateError} `limit` aborted first. If its reason is a caller's timeout or abort, the error has
   *   that class instead.
   */
  async awaitRemoval(removal: Promise<KeyOutcome>, limit: CancelSignal): Promise<KeyOutcome> {
    try {
      return await raceAbort(removal, limit);
    } catch (cause) {
      if (!limit.aborted) throw cause;
      throw unconfirmedError(cause, `failed to confirm the deletion of ${this.key}; retrying in the background`);
    }
  }

  /** Finds out whether the key still exists. Our own delete could overtake the read, so its outcome takes precedence. */
  async verify(): Promise<KeyOutcome> {
    if (this.#removal !== undefined) return this.#removal;
    try {
      const stored = await this.#readKey(this.leaving.signal);
      return stored?.createRevision === this.#createRevision ? "present" : (this.#removal ?? "absent");
    } catch (error) {
      if (this.#removal === undefined) throw error;
      return this.#removal;
    }
  }

  #readKey(signal: AbortSignal): Promise<KeyWithLease | undefined> {
    const { client } = this.session;
    const retries = { action: `read ${this.key}`, warn: warnFor(client, "QuorateLockWarning"), signal };
    return keepTrying(client, () => client.kv.get(this.key, { codec: anyValue, signal }), retries);
  }

  /** Leaves the queue after a failed acquisition and returns the error to report to the caller. */
  async abandon(error: unknown, deadline: WaitDeadline): Promise<unknown> {
    const isOver = deadline.isOver;
    // Without a key there is no cleanup to limit, and the caller may use its deadline for another attempt.
    if (this.#mayExist) deadline.end();
    try {
      await this.awaitRemoval(this.leave(), deadline.cleanupOver);
    } catch (failure) {
      // A key that may be left behind matters more than the original error, which becomes the cause.
      return unconfirmedError(isOver ? deadline.error : error, reasonOf(failure));
    }
    if (!isOver && error instanceof QuorateError && error.code === "REMOVED") {
      // A revoke deletes the key before the session learns of it. Without a response in time, the error stands.
      await raceAbort(this.session.verifyLease(), deadline.cleanupOver).catch(() => undefined);
    }
    return this.session.lost ?? (isOver ? deadline.error : error);
  }

  /** False if the key was certainly never created. */
  get #mayExist(): boolean {
    return this.#createRevision !== 0n || this.#hasUnknownWrite;
  }

  async #leave(): Promise<KeyOutcome> {
    this.leaving.abort(null);
    try {
      return this.#mayExist ? await this.#delete() : "absent";
    } catch (error) {
      if (this.session.lost !== undefined) return "session";
      // The session survives if a permission returns in time. The orphan key cleaner then deletes the key.
      this.#hasUnknownWrite = true;
      throw error;
    } finally {
      if (this.#hasUnknownWrite) this.#localLock!.hasUnknownWrite = true;
      this.#localLock?.leave();
      this.#slot.leave();
    }
  }

  async #delete(): Promise<KeyOutcome> {
    const { client, id, signal, ended } = this.session;
    this.session.throwIfLost();
    if (this.#createRevision === 0n) {
      const stored = await this.#readKey(signal);
      if (stored?.leaseId !== id) return "absent";
      this.#createRevision = stored.createRevision;
    }
    const removal = client.txn().if(this.isOwn()).then(op.delete(this.key));
    let isUnanswered = false;
    const shouldRetry = (error: unknown): boolean => {
      isUnanswered ||= isUnconfirmed(error);
      return isRetryable(error);
    };
    const retries = { action: `delete ${this.key}`, warn: warnFor(client, "QuorateLockWarning"), signal, shouldRetry };
    const { succeeded } = await keepTrying(client, () => removal.commitUrgently({ signal: ended }), retries);
    // An earlier attempt with an unknown outcome may have deleted it.
    return succeeded || isUnanswered ? "present" : "absent";
  }
}

/**
 * Commits `read` once its condition holds, if that is soon, which saves creating and canceling a watch. Returns
 * `undefined` if the server offers no waiting read, or the read fails.
 */
async function waitInMember<Ops extends readonly Op<unknown>[]>(
  read: Txn<Ops>,
  signal: CancelSignal,
  { isTurn = false } = {},
) {
  try {
    // The join or read that found the blocking key has just returned, so any later state is one of this acquisition.
    // A read that is sent with the join counts only if it shows the key that the join has created.
    return await read.commitWaiting({ signal, timeout: waitingReadTimeoutMs }, { isMonotonic: true, isTurn });
  } catch (error) {
    if (signal.aborted) throw signal.reason;
    if (!(error instanceof QuorateError)) throw error;
    // The watch and the read that follow retry a transient error and report a lasting one.
    return undefined;
  }
}

/** Well above the member's limit for the wait. A watch leaves a member that cannot respond sooner than a call does. */
const waitingReadTimeoutMs = 2000;
const dataPageGrowth = 8;
const newestFirst = { by: "createRevision", order: "descending" } as const;

/** Reads up to `limit` keys, newest first. Only a full read returns the leases that identify waiters. */
function readWaiters({ waiters }: WaitQueue, limit: number, maxCreateRevision?: bigint) {
  const filter = maxCreateRevision === undefined ? {} : { createRevision: { max: maxCreateRevision } };
  return op.list(waiters, { codec: anyValue, sort: newestFirst, limit, ...filter });
}

/** Reads the head of a wait queue. */
export const readOldest = (waiters: KeyRange) =>
  op.list(waiters, { codec: anyValue, sort: { by: "createRevision", order: "ascending" }, limit: minLookBack });

const warned = new Set<string>();
const maxWarned = 100;

/**
 * Warns about data under a lock's prefix. It does not block this client, but silently blocks etcdctl and Go clients.
 */
function warnOfData(client: WarningSource, place: WaiterSpec, queue: WaitQueue, keys: readonly KeyWithLease[]): void {
  const { name, key } = place;
  const { isWaiter } = queue;
  // Other clients do not read the ranges of other kinds, so data there matters only if it costs further pages.
  const isOwnQueue = queue === place.queue;
  const isData = (info: KeyWithLease): boolean => info.leaseId === 0n && !info.key.startsWith(jobPrefix(name));
  const data = keys.find((info) => isData(info) && (isOwnQueue || isWaiter(info) || keys.length > minLookBack));
  if (data === undefined || warned.has(name) || warned.size >= maxWarned) return;
  warned.add(name);
  if (isWaiter(data)) {
    const cause = `${data.key} is named like a contender for ${name} but has no lease, so it never expires`;
    warn(client, "QuorateLockWarning", `${cause}. Delete the key if its holder is no longer running.`);
    return;
  }
  const effect = isOwnQueue ? "blocks etcdctl and Go clients forever" : "slows down every acquisition";
  const text = `${data.key} is stored under the prefix of lock ${name} (${key}) and ${effect}. `;
  warn(client, "QuorateLockWarning", `${text}Use separate prefixes for data and for locks or elections.`);
}

/** The value is of no interest and may be anything. */
const anyValue = {
  name: "any",
  encode: (value: Uint8Array) => value,
  decode: (stored: Uint8Array): Uint8Array => stored,
};
