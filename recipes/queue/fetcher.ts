// Fetches items for pending `take` calls: watches the queue, claims the next items, and requeues items whose consumer
// has crashed.

import { createDeferred, onAbort } from "../../lib/async/abort.ts";
import type { Timer } from "../../lib/time/clock.ts";
import { readFittingPage } from "../../sdk/for-recipes.ts";
import { type Client, ClosedError, type Compare, op, QuorateError } from "../../sdk/index.ts";
import { runDetached } from "../../sdk/internal/async-context.ts";
import { reasonOf } from "../errors.ts";
import { BackgroundTask } from "../internal/background.ts";
import { RunMonitor } from "../internal/run-monitor.ts";
import { isFull, isRetryable, pendingWriteError, retry, WaitDeadline } from "../internal/waiting.ts";
import { follow } from "../internal/watch-changes.ts";
import type { Session } from "../session/session.ts";
import { ClaimOrder, type Completion } from "./claim-order.ts";
import { cleanUpSoon, countTakers } from "./cleanup.ts";
import type { QueueContext } from "./context.ts";
import { type Candidate, Finder, type SearchResult } from "./finder.ts";
import { requeueAbandoned, SuspectSlot } from "./isolation.ts";
import { type Claim, QueueItem, type Successor } from "./item.ts";
import { JointCommits } from "./joint-commits.ts";
import type { ItemRecord, QueueLayout } from "./layout.ts";
import { PendingClaim } from "./pending-claim.ts";
import { type NextItem, ReadAhead } from "./read-ahead.ts";

interface Taker {
  readonly deadline: WaitDeadline;
  readonly resolve: (claim: Claim) => void;
  readonly reject: (error: unknown) => void;
  /**
   * Set once a read found no item. Until then the taker does not time out, so `timeout: 0` still gets an available
   * item.
   */
  hasSeenAll: boolean;
}

export interface FetcherOptions {
  /** Whether an item that is held for long is reported. A consumer monitors its handlers instead. */
  readonly reportsSlowItems: boolean;
  /** The time limit of a consumer's handler. It is stored in each claim, so that the doctor knows what is normal. */
  readonly runTimeoutMs: number;
}

/** Maximum number of items that are read for pending takers at once. */
const maxClaims = 16;
/** How long the watches stay open after the last taker has left, unless an item is held. */
const idleMs = 5000;
/** Maximum random delay before requeuing. All consumers see an expired claim at once, and one of them is enough. */
const maxSweepDelayMs = 100;

export class Fetcher {
  readonly #context: QueueContext;
  readonly #client: Client;
  readonly #reportsSlowItems: boolean;
  readonly #runTimeoutMs: number | undefined;
  readonly #finder: Finder;
  readonly #readAhead: ReadAhead;
  readonly #jointCommits: JointCommits;
  readonly #suspectSlot: SuspectSlot;
  readonly #claimOrder = new ClaimOrder();
  readonly #takers = new Set<Taker>();
  /** Claims in flight, until their items are delivered or released. */
  readonly #claiming = new Set<Promise<unknown>>();
  /** Resolves when the last claim in flight has had its turn. Items are delivered in the order of their claims. */
  #lastTurn: Promise<unknown> = Promise.resolve();
  /** The number of takers that successors will serve. */
  #promised = 0;
  /** Set while takers are being served. */
  #serving: BackgroundTask | undefined;
  /** Stops the watches of {@link #serving}. */
  #watches: AbortController | undefined;
  #idleTimer: Timer | undefined;
  #sweepTimer: Timer | undefined;
  /** Number of items that are being claimed or are not settled yet. */
  #held = 0;
  #isSweepDue = true;
  #isClosed = false;
  #hasMarker = true;

  constructor(context: QueueContext, { reportsSlowItems, runTimeoutMs }: FetcherOptions) {
    this.#reportsSlowItems = reportsSlowItems;
    this.#runTimeoutMs = Number.isFinite(runTimeoutMs) ? runTimeoutMs : undefined;
    this.#context = context;
    this.#client = context.client;
    this.#finder = new Finder(context.client);
    this.#readAhead = new ReadAhead(context.client.clock);
    this.#jointCommits = new JointCommits(context.client);
    this.#suspectSlot = SuspectSlot.of(context.client);
  }

  /** Resolves with the next item. If `deadline` expires first, an item that is claimed afterwards is released. */
  async take(deadline: WaitDeadline): Promise<Claim> {
    if (this.#isClosed) throw this.#closedError();
    if (deadline.isCanceled) throw deadline.error;
    const { promise, resolve, reject } = createDeferred<Claim>();
    const taker: Taker = { deadline, resolve, reject, hasSeenAll: false };
    // A claim in flight may have been stored. If the session ends before it is released, the item has used an attempt.
    const leave = (): void =>
      this.#reject(taker, this.#claiming.size > 0 ? pendingWriteError(deadline.error) : deadline.error);
    const onExpiry = (): void => {
      if (taker.hasSeenAll || deadline.isCanceled || this.#client.state !== "connected") leave();
      // Otherwise wait for the result of the first read.
    };
    this.#takers.add(taker);
    countTakers(this.#context, 1);
    this.#idleTimer?.cancel();
    if (this.#serving === undefined) {
      const task = new BackgroundTask(this.#client, {
        action: `read queue ${this.#context.name}`,
        warn: this.#context.warn,
      });
      this.#serving = task;
      void runDetached(() => task.run(() => this.#step(task)));
    }
    this.#notify();
    const listeners = [onAbort(deadline.over, onExpiry), onAbort(deadline.cleanupOver, leave)];
    try {
      return await promise;
    } finally {
      // The deadline outlives this call if the item cannot be decoded, and each listener would retain the item.
      for (const stopListening of listeners) stopListening();
    }
  }

  /** Starts the claim of an item that was read ahead, for a worker whose handler has returned. */
  successor(session: Session): Successor | undefined {
    // The items of a crashed consumer come first.
    const item = this.#isSweepDue ? undefined : this.#readAhead.next();
    if (item === undefined) return undefined;
    if (this.#readAhead.isLow) this.#notify();
    const pending = this.#prepare(item, item.ifNext, item.layout, session);
    const { promise: acknowledged, resolve } = Promise.withResolvers<void>();
    const onTurn = (isDelivered: boolean): void => {
      this.#promised -= 1;
      if (!isDelivered) this.#notify();
    };
    const attempt = acknowledged.then(() => pending.attempt());
    this.#deliverInTurn(pending, attempt, onTurn).catch((error) => {
      const text = `failed to claim item ${item.record.id} of queue ${this.#context.name}: ${reasonOf(error)}`;
      // The worker reports a lost session with its own item.
      if (session.lost === undefined) this.#context.warn(text, error);
    });
    const deliver = (): void => {
      this.#promised += 1;
      resolve();
    };
    return { commitWith: (txn) => this.#jointCommits.commit(session, txn, pending), deliver };
  }

  /** Rejects all pending takers. Resolves once the items that were being claimed for them are released. */
  async close(): Promise<void> {
    this.#isClosed = true;
    for (const taker of this.#takers) this.#reject(taker, this.#closedError());
    this.#stop();
    await Promise.allSettled(this.#claiming);
  }

  #closedError(): ClosedError {
    return new ClosedError(`queue ${this.#context.name} is closed`);
  }

  #stop(): void {
    this.#idleTimer?.cancel();
    this.#serving?.close();
    this.#serving = undefined;
    this.#watches?.abort();
    this.#watches = undefined;
    this.#finder.forgetDelayed();
    this.#readAhead.clear();
  }

  #reject(taker: Taker, error: unknown): void {
    if (this.#remove(taker)) taker.reject(error);
  }

  /** Stops watching after `idleMs` without takers, so that unused `Queue` objects cost nothing. */
  #remove(taker: Taker): boolean {
    if (!this.#takers.delete(taker)) return false;
    countTakers(this.#context, -1);
    cleanUpSoon(this.#context);
    if (this.#takers.size === 0) this.#idleTimer = this.#client.clock.setTimer(idleMs, () => this.#onIdle());
    return true;
  }

  /** A worker that holds an item will ask for the next. Without the watches, it would scan all due items again. */
  #onIdle(): void {
    if (this.#held > 0) this.#idleTimer = this.#client.clock.setTimer(idleMs, () => this.#onIdle());
    else this.#stop();
  }

  readonly #notify = (): void => this.#serving?.wake();

  // --- watches ---

  #watch(layout: QueueLayout): void {
    if (this.#watches !== undefined) return;
    this.#watches = new AbortController();
    const { signal } = this.#watches;
    // Claims may have expired while nothing was watched.
    this.#isSweepDue = true;
    const { name, warn } = this.#context;
    const watchOf = (what: string) => ({ action: `watch the ${what} of queue ${name}`, warn, signal });
    // Ignore unrelated keys in the range.
    const onReady = (changed: readonly string[] | undefined): void => {
      if (changed === undefined || changed.some((key) => layout.hasReadyForm(key))) this.#notify();
    };
    const watching = follow(this.#client, layout.ready, { ...watchOf("items"), only: "put", onChange: onReady });
    // If the watch ends without being aborted, the client was closed. Nothing else would reject the pending takers.
    void watching.then(() => (signal.aborted ? undefined : this.close()));
    const onWork = (changed: readonly string[] | undefined): void => {
      if (changed === undefined || hasExpiredClaim(changed, layout)) this.#sweepSoon();
      else if (changed.includes(layout.pause)) this.#notify();
    };
    const onDelayed = (changed: readonly string[] | undefined): void => {
      this.#finder.onDelayed(layout, changed);
      this.#readAhead.onDelayed(layout, changed);
      this.#notify();
    };
    void follow(
      this.#client,
      { prefix: layout.delayed },
      { ...watchOf("delayed items"), only: "put", onChange: onDelayed },
    );
    void follow(this.#client, { prefix: layout.work }, { ...watchOf("claims"), only: "delete", onChange: onWork });
  }

  #sweepSoon(): void {
    this.#sweepTimer ??= this.#client.clock.setTimer(this.#client.random.next() * maxSweepDelayMs, () => {
      this.#sweepTimer = undefined;
      this.#isSweepDue = true;
      this.#notify();
    });
  }

  // --- delivery ---

  /** The number of takers for which no claim is in flight. */
  get #demand(): number {
    return Math.max(0, this.#takers.size - this.#promised);
  }

  get #hasWork(): boolean {
    return this.#demand > 0 || this.#readAhead.isLow;
  }

  async #step(task: BackgroundTask): Promise<void> {
    try {
      await task.idle({ timeoutMs: this.#hasWork ? await this.#serve(task.signal) : Infinity });
    } catch (error) {
      this.#readAhead.clear();
      if (task.signal.aborted || isRetryable(error)) throw error;
      for (const taker of this.#takers) this.#reject(taker, error);
    }
  }

  /** Delivers the available items. Returns the milliseconds after which to check again if no event arrives. */
  async #serve(serving: AbortSignal): Promise<number> {
    const { name, sessions } = this.#context;
    using deadline = new WaitDeadline(this.#client, `queue ${name}`, { signal: serving });
    while (this.#hasWork) {
      // A lost session is replaced here; the takers do not need to know.
      const session = await sessions.get(deadline.signal, deadline.onError);
      const present = [...this.#takers];
      const layout = await this.#openLayout(deadline);
      // Opening may have created the marker, and a closing client accepts no new cleanup.
      cleanUpSoon(this.#context);
      const sleepMs = await this.#fetch(layout, session, deadline).catch((error) =>
        this.#freeQuota(error, layout, deadline),
      );
      if (sleepMs === undefined) continue;
      for (const taker of present) {
        taker.hasSeenAll = true;
        if (taker.deadline.signal.aborted) this.#reject(taker, taker.deadline.error);
      }
      return sleepMs;
    }
    return Number.POSITIVE_INFINITY;
  }

  /** A full prefix rejects the marker of a queue that was deleted when it was empty, and must still be drained. */
  async #openLayout(deadline: WaitDeadline): Promise<QueueLayout> {
    this.#hasMarker = true;
    return this.#context.layout.get("write", deadline).catch((error) => {
      if (!isFull(error)) throw error;
      this.#hasMarker = false;
      return this.#context.layout.pin(deadline);
    });
  }

  /** Tries to claim an item for each taker. If there is nothing to claim, returns the milliseconds to sleep. */
  async #fetch(layout: QueueLayout, session: Session, deadline: WaitDeadline): Promise<number | undefined> {
    deadline.signal.throwIfAborted();
    this.#watch(layout);
    if (this.#isSweepDue) await this.#sweep(layout, deadline);
    const known = this.#takeReadAhead();
    if (known.length > 0) await this.#claimAll(known, layout, session);
    else if (this.#readAhead.isLow)
      await this.#readAhead.refill(layout, (count) => this.#find(layout, count, 1, deadline));
    // A search would return the items that are being claimed.
    else if (this.#claiming.size > 0) await Promise.allSettled(this.#claiming);
    else if (this.#demand > 0) return this.#claimFromSearch(layout, session, deadline);
    return undefined;
  }

  #takeReadAhead(): readonly NextItem[] {
    const items: NextItem[] = [];
    while (items.length < this.#demand) {
      const item = this.#readAhead.next();
      if (item === undefined) break;
      items.push(item);
    }
    return items;
  }

  async #find(layout: QueueLayout, limit: number, dueLimit: number, deadline: WaitDeadline): Promise<SearchResult> {
    const includeSuspects = this.#suspectSlot.isFree(this.#notify);
    const find = (count: number) =>
      this.#finder.find({ layout, count, dueCount: Math.min(count, dueLimit), includeSuspects, deadline });
    const { page } = await readFittingPage(limit, find);
    deadline.signal.throwIfAborted();
    return page;
  }

  /** Returns like {@link #fetch}. */
  async #claimFromSearch(layout: QueueLayout, session: Session, deadline: WaitDeadline): Promise<number | undefined> {
    const count = Math.min(maxClaims, this.#demand);
    const result = await this.#find(layout, count, count, deadline);
    const { candidates, sleepMs } = result;
    this.#readAhead.onSearch(result);
    if (candidates.length === 0) return sleepMs;
    // The takers that left during the read were told that nothing was written.
    if (this.#takers.size === 0) return undefined;
    // Another queue may have taken the slot during the read.
    const isSlotFree = this.#suspectSlot.isFree(this.#notify);
    const suspect = isSlotFree ? candidates.find(({ record }) => record.isSuspect) : undefined;
    const selected = candidates.filter((candidate) => candidate === suspect || !candidate.record.isSuspect);
    await this.#claimAll(selected, layout, session);
    return undefined;
  }

  /**
   * Deletes some failure reasons if `error` is a quota rejection. They can use up the quota's reserve for claims, and
   * only a claim leads to their removal. Rethrows `error` if it is another one, or if there are no reasons.
   */
  async #freeQuota(error: unknown, layout: QueueLayout, { signal }: WaitDeadline): Promise<undefined> {
    if (!(error instanceof QuorateError) || error.code !== "QUOTA_EXCEEDED") throw error;
    const reasons = await this.#client.kv.keys({ prefix: layout.reasons }, { limit: maxClaims, signal });
    if (reasons.length === 0) throw error;
    const deletes = reasons.map(({ keyBytes }) => op.delete(keyBytes));
    await this.#client
      .txn()
      .then(...deletes)
      .commit({ signal });
    const text = `deleted ${reasons.length} failure reasons of queue ${this.#context.name} to claim an item: ${error.message}`;
    this.#context.warn(text, error);
    return undefined;
  }

  async #sweep(layout: QueueLayout, deadline: WaitDeadline): Promise<void> {
    this.#isSweepDue = false;
    try {
      await retry(deadline, (signal) => requeueAbandoned(this.#context, layout, signal), { limit: deadline.signal });
    } catch (error) {
      this.#isSweepDue = true;
      throw error;
    }
  }

  async #claimAll(candidates: readonly (Candidate | NextItem)[], layout: QueueLayout, session: Session): Promise<void> {
    const deliveries = candidates.map((candidate) => {
      const ifNext = "ifNext" in candidate ? candidate.ifNext : [];
      const pending = this.#prepare(candidate, ifNext, layout, session);
      return this.#deliverInTurn(pending, pending.attempt());
    });
    // Deliver the successful claims before handling any errors.
    const results = await Promise.allSettled(deliveries);
    if (session.lost !== undefined) return;
    for (const [index, result] of results.entries()) {
      if (result.status === "rejected") this.#skip(candidates[index]!, result.reason);
    }
  }

  /** Skips an item that can never be claimed, so that it does not block the queue. Rethrows all other errors. */
  #skip(candidate: Candidate, error: unknown): void {
    if (!(error instanceof QuorateError) || error.code !== "INVALID_ARGUMENT") throw error;
    // Its further conditions may exceed a limit of the cluster. The next search claims the item without them.
    if ("ifNext" in candidate) return;
    const { kv } = candidate;
    this.#finder.skip(kv);
    const text = `skipping item ${kv.key} of queue ${this.#context.name}: ${error.message}`;
    this.#context.warn(text, error);
  }

  #prepare(candidate: Candidate, ifNext: readonly Compare[], layout: QueueLayout, session: Session): PendingClaim {
    const end = this.#hold(candidate.record, session);
    const options = { layout, session, hasMarker: this.#hasMarker, runTimeoutMs: this.#runTimeoutMs, end };
    return new PendingClaim(this.#context, candidate, ifNext, options);
  }

  /** Delivers the item after those that were claimed before it. Rejects if its claim does. */
  async #deliverInTurn(
    pending: PendingClaim,
    attempt: Promise<void>,
    onTurn?: (isDelivered: boolean) => void,
  ): Promise<void> {
    // A failure empties the read-ahead, so the next claim needs a search, which waits for all that are in flight.
    const onEnd = (): void => this.#readAhead.onClaimEnd(pending.candidate, pending.state === "claimed");
    const claiming = this.#claimOrder.complete(pending, attempt.finally(onEnd));
    const ended = claiming.catch(() => undefined);
    const turn = this.#lastTurn.then(() => ended);
    const delivering = turn.then((completion) => {
      this.#claimOrder.remove(pending);
      onTurn?.(completion?.isNext === true);
      return completion && this.#deliver(completion);
    });
    this.#lastTurn = turn.then(() => undefined);
    this.#claiming.add(delivering);
    await delivering.finally(() => this.#claiming.delete(delivering));
    await claiming;
  }

  /** Counts an item as held until the returned function is called or the session is lost. */
  #hold({ id, isSuspect }: ItemRecord, session: Session): () => void {
    const monitor = this.#reportsSlowItems ? this.#monitor(id) : undefined;
    this.#held += 1;
    if (isSuspect) this.#suspectSlot.take();
    let isHeld = true;
    let stopListening: (() => void) | undefined;
    const end = (): void => {
      if (!isHeld) return;
      isHeld = false;
      monitor?.[Symbol.dispose]();
      stopListening?.();
      this.#held -= 1;
      cleanUpSoon(this.#context);
      if (isSuspect) this.#suspectSlot.release();
    };
    stopListening = onAbort(session.ended, end);
    return end;
  }

  #monitor(id: string): RunMonitor {
    const { name } = this.#context;
    return new RunMonitor({
      clock: this.#client.clock,
      kind: "queue",
      name,
      subject: `the processing of item ${id} of queue ${name}`,
      timeoutMs: Number.POSITIVE_INFINITY,
      remedy: "No other worker gets the item until done(), fail() or release() is called",
      warn: this.#context.warn,
    });
  }

  /** Passes a claim to the first taker, or releases the item if it is not next or all takers have left. */
  async #deliver({ claim, isNext }: Completion): Promise<void> {
    const [taker] = this.#takers;
    if (!isNext || taker === undefined) return new QueueItem(this.#context, claim, undefined).abandon();
    this.#remove(taker);
    taker.resolve(claim);
  }
}

/** Returns whether a claim was deleted without its item. Settling deletes both, so this means that a session expired. */
function hasExpiredClaim(deleted: readonly string[], { claimed, claims }: QueueLayout): boolean {
  const settled = new Set(deleted.filter((key) => key.startsWith(claimed)).map((key) => key.slice(claimed.length)));
  return deleted.some((key) => key.startsWith(claims) && !settled.has(key.slice(claims.length)));
}
