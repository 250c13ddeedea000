// Fetches items for the pending `take` calls of this process: finds the next items, claims them, and requeues items
// whose consumer has crashed.

import {
  bytes,
  type Client,
  ClientError,
  ClosedError,
  compare,
  type KeyInfo,
  type KeyRange,
  type KeyValue,
  type ListResult,
  op,
} from "../../sdk/index.ts";
import { sleep } from "../../sdk/internal/sleep.ts";
import { describeHolder, uniquePart } from "../internal/ownership/contenders.ts";
import { retryInSession } from "../internal/ownership/session-retry.ts";
import { connectionError, isRetryable, retryDelayMs, retryRead, WaitDeadline } from "../internal/waiting.ts";
import { type ChangedKey, follow } from "../internal/watch-changes.ts";
import type { Session } from "../session/session.ts";
import type { Sessions } from "../session/session-source.ts";
import type { Claimed, ItemHome } from "./item.ts";
import { dueAtOnce, type ItemRecord, type QueueLayout, recordText } from "./layout.ts";

/** An item that can be claimed. */
interface Candidate {
  readonly kv: KeyValue<Uint8Array>;
  readonly record: ItemRecord;
}

/** A {@link Candidate} whose value has not been read yet. */
interface Entry {
  readonly key: string;
  readonly record: ItemRecord;
}

interface Taker {
  readonly deadline: WaitDeadline;
  readonly resolve: (claimed: Claimed) => void;
  readonly reject: (error: unknown) => void;
  /**
   * Set once a read found no item. Until then the taker does not time out, so `timeout: 0` still gets an available
   * item.
   */
  hasSeenAll: boolean;
}

/** Maximum number of items fetched per read. */
const maxLook = 16;
/** Page size for skipping unrelated keys in the range of ready items. */
const maxKeys = 500;
/** Maximum number of delayed items examined to find the due ones with the highest priority. */
const maxDue = 500;
/** How long the watches stay open after the last taker has left. */
const idleMs = 5000;
/** Longest sleep before delayed items are checked again. Bounds the effect of clock changes and system suspends. */
const maxSleepMs = 10_000;
/** Maximum random delay before requeuing. All consumers see an expired claim at once, and one of them is enough. */
const maxSweepDelayMs = 100;

export class Fetcher {
  readonly #home: ItemHome;
  readonly #client: Client;
  readonly #layout: QueueLayout;
  readonly #sessions: Sessions;
  readonly #takers = new Set<Taker>();
  readonly #ending = new AbortController();
  /** Set while the queue is being watched. */
  #serving: AbortController | undefined;
  #idleTimer: NodeJS.Timeout | undefined;
  #isChanged = true;
  #wake: (() => void) | undefined;
  #isSweepDue = false;
  /** Items whose claim the server rejected as invalid, as `key@modRevision`. */
  readonly #refused = new Set<string>();

  constructor(home: ItemHome, sessions: Sessions) {
    this.#home = home;
    this.#client = home.client;
    this.#layout = home.layout;
    this.#sessions = sessions;
  }

  /** Resolves with the next item. If `deadline` expires first, an item that is claimed afterwards is requeued. */
  take(deadline: WaitDeadline): Promise<Claimed> {
    if (this.#ending.signal.aborted) return Promise.reject(this.#closed());
    if (deadline.isCanceled) return Promise.reject(deadline.error);
    return new Promise((resolve, reject) => {
      const taker: Taker = { deadline, resolve, reject, hasSeenAll: false };
      const leave = (): void => this.#dismiss(taker, deadline.error);
      const onAbort = (): void => {
        if (taker.hasSeenAll || deadline.isCanceled || connectionError(this.#client) !== undefined) leave();
        // Otherwise wait for the result of the first read.
      };
      this.#takers.add(taker);
      clearTimeout(this.#idleTimer);
      if (this.#serving === undefined) this.#start();
      this.#notify();
      deadline.signal.addEventListener("abort", onAbort, { once: true });
      deadline.cleanupSignal.addEventListener("abort", leave, { once: true });
      if (deadline.signal.aborted) onAbort();
    });
  }

  /** Rejects all pending takers. Items that are claimed afterwards are requeued. */
  close(): void {
    this.#ending.abort();
    clearTimeout(this.#idleTimer);
    this.#serving?.abort();
    for (const taker of this.#takers) this.#dismiss(taker, this.#closed());
    this.#notify();
  }

  #closed(): ClosedError {
    return new ClosedError(`queue ${this.#home.name} is closed`);
  }

  #start(): void {
    this.#serving = new AbortController();
    const { signal } = this.#serving;
    const onChange = (): void => this.#notify();
    // Ignore unrelated keys in the range.
    const onReady = (changed: readonly ChangedKey[] | undefined): void => {
      if (changed === undefined || changed.some(({ key }) => this.#layout.hasReadyForm(key))) this.#notify();
    };
    const following = follow(this.#client, this.#layout.ready, { signal, only: "put", onChange: onReady });
    // If the watch ends without being aborted, the client was closed. Nothing else would reject the pending takers.
    void following.then(() => signal.aborted || this.close());
    void follow(this.#client, { prefix: this.#layout.delayed }, { signal, only: "put", onChange });
    const onWork = (changed: readonly ChangedKey[] | undefined): void => {
      if (changed === undefined || this.#isAbandoned(changed)) void this.#sweepSoon(signal);
    };
    void follow(this.#client, { prefix: this.#layout.work }, { signal, only: "delete", onChange: onWork });
    void this.#run(signal);
  }

  /** Stops watching after `idleMs` without takers, so that unused `Queue` objects cost nothing. */
  #restSoon(): void {
    clearTimeout(this.#idleTimer);
    if (this.#takers.size > 0) return;
    this.#idleTimer = setTimeout(() => {
      this.#serving?.abort();
      this.#serving = undefined;
      this.#notify();
    }, idleMs).unref();
  }

  /**
   * Returns whether a claim was deleted without its item. Settling deletes both, so this means that a session expired.
   */
  #isAbandoned(changed: readonly ChangedKey[]): boolean {
    const { claimed, claims } = this.#layout;
    const settled = new Set(
      changed.filter(({ key }) => key.startsWith(claimed)).map(({ key }) => key.slice(claimed.length)),
    );
    return changed.some(({ key }) => key.startsWith(claims) && !settled.has(key.slice(claims.length)));
  }

  #notify(): void {
    this.#isChanged = true;
    this.#wake?.();
  }

  // --- delivery ---

  async #run(signal: AbortSignal): Promise<void> {
    for (let attempt = 1; !signal.aborted; ) {
      this.#isChanged = false;
      let sleepMs = Number.POSITIVE_INFINITY;
      try {
        if (this.#takers.size > 0) sleepMs = await this.#serve(signal);
        attempt = 1;
      } catch (error) {
        if (signal.aborted) return;
        if (!isRetryable(error)) for (const taker of this.#takers) this.#dismiss(taker, error);
        sleepMs = retryDelayMs(attempt++);
      }
      await this.#untilChanged(sleepMs, signal);
    }
  }

  #dismiss(taker: Taker, error: unknown): void {
    if (!this.#takers.delete(taker)) return;
    taker.reject(error);
    this.#restSoon();
  }

  /** Delivers the available items. Returns the milliseconds after which to check again if no event arrives. */
  async #serve(serving: AbortSignal): Promise<number> {
    const deadline = new WaitDeadline(this.#home.name, { signal: serving });
    try {
      const session = await this.#sessions.get(deadline.signal, deadline.onError);
      while (this.#takers.size > 0) {
        const present = [...this.#takers];
        const { candidates, sleepMs } = await this.#look(deadline);
        if (candidates.length === 0) {
          this.#sendAway(present);
          return sleepMs;
        }
        const claims = await Promise.allSettled(candidates.map((candidate) => this.#claim(candidate, session)));
        // Deliver the successful claims before handling any errors.
        for (const claim of claims) if (claim.status === "fulfilled" && claim.value) this.#giveOut(claim.value);
        // Retry immediately with a new session; the takers do not need to know.
        if (session.lost !== undefined) return 0;
        for (const [index, claim] of claims.entries()) {
          if (claim.status === "rejected") this.#passOver(candidates[index]!, claim.reason);
        }
      }
      return Number.POSITIVE_INFINITY;
    } finally {
      deadline.dispose();
    }
  }

  /** Records that the queue was empty for these takers, and rejects those whose deadline has passed. */
  #sendAway(takers: readonly Taker[]): void {
    for (const taker of takers) {
      taker.hasSeenAll = true;
      if (taker.deadline.signal.aborted) this.#dismiss(taker, taker.deadline.error);
    }
  }

  /** Reads the next items, at most one per taker. */
  async #look(
    deadline: WaitDeadline,
  ): Promise<{ readonly candidates: readonly Candidate[]; readonly sleepMs: number }> {
    const wanted = Math.min(maxLook, this.#takers.size);
    const look = this.#client
      .txn()
      .then(
        op.list(this.#layout.ready, { limit: wanted, codec: bytes }),
        op.keys({ prefix: this.#layout.delayed }, { limit: maxDue }),
      );
    const { responses } = await retryRead(deadline, (signal) => look.commit({ signal }));
    const [first, delayed = []] = responses;
    const [ready, { due, sleepMs }] = await Promise.all([
      this.#ready(first, wanted, deadline),
      this.#due(delayed, wanted, deadline),
    ]);
    // The sort is stable: within a priority, due delayed items come first, then ready items in key order.
    const candidates = [...due, ...ready].sort((a, b) => a.record.priority - b.record.priority).slice(0, wanted);
    return { candidates, sleepMs };
  }

  async #ready(
    { items, more }: Pick<ListResult<Uint8Array>, "items" | "more"> = { items: [], more: false },
    wanted: number,
    deadline: WaitDeadline,
  ): Promise<readonly Candidate[]> {
    const found = items
      .filter((kv) => this.#isWanted(kv))
      .map((kv) => ({ kv, record: this.#layout.recordOfReady(kv) }));
    const last = items.at(-1);
    if (found.length >= wanted || !more || last === undefined) return found;
    return [...found, ...(await this.#readyAfter(last.key, wanted - found.length, deadline))];
  }

  /** Scans for ready items after `key`, skipping unrelated keys. */
  async #readyAfter(key: string, wanted: number, deadline: WaitDeadline): Promise<readonly Candidate[]> {
    const found: Candidate[] = [];
    for (let last: string | undefined = key; last !== undefined && found.length < wanted; ) {
      const range: KeyRange = { ...this.#layout.ready, from: this.#layout.afterReady(last) };
      const keys: readonly KeyInfo[] = await retryRead(deadline, (signal) =>
        this.#client.kv.keys(range, { limit: maxKeys, signal }),
      );
      const entries = keys
        .filter((info) => this.#layout.hasReadyForm(info.key) && !this.#isRejected(info))
        .map((info) => ({ key: info.key, record: this.#layout.recordOfReady(info) }));
      // Only the full read shows whether a key has a lease and therefore belongs to another recipe.
      while (entries.length > 0 && found.length < wanted) {
        const candidates = await this.#withValues(entries.splice(0, wanted - found.length), deadline);
        found.push(...candidates.filter(({ kv }) => this.#isWanted(kv)));
      }
      last = keys.length < maxKeys ? undefined : keys.at(-1)?.key;
    }
    return found;
  }

  #isWanted(info: KeyValue<unknown>): boolean {
    return this.#layout.isReady(info) && !this.#isRejected(info);
  }

  async #withValues(entries: readonly Entry[], deadline: WaitDeadline): Promise<readonly Candidate[]> {
    if (entries.length === 0) return [];
    const look = this.#client.txn().then(...entries.map(({ key }) => op.get(key, { codec: bytes })));
    const { responses } = await retryRead(deadline, (signal) => look.commit({ signal }));
    // A missing key was claimed by another consumer in the meantime.
    return entries.flatMap(({ record }, index) => {
      const kv = responses[index];
      return kv === undefined ? [] : [{ kv, record }];
    });
  }

  /** Returns the due delayed items with the highest priority, and the time until the next one is due. */
  async #due(
    delayed: readonly KeyInfo[],
    wanted: number,
    deadline: WaitDeadline,
  ): Promise<{ readonly due: readonly Candidate[]; readonly sleepMs: number }> {
    const nowMs = Date.now();
    const next = delayed.map(({ key }) => this.#layout.dueMsOf(key)).find((dueMs) => dueMs > nowMs);
    const sleepMs = next === undefined ? maxSleepMs : Math.min(maxSleepMs, next - nowMs + 1);
    const urgent = delayed
      .flatMap((info) => {
        const record = this.#layout.recordOf(info.key);
        const isDue = this.#layout.dueMsOf(info.key) <= nowMs && !this.#isRejected(info);
        return isDue && record !== undefined ? [{ key: info.key, record }] : [];
      })
      .sort((a, b) => a.record.priority - b.record.priority)
      .slice(0, wanted);
    return { due: await this.#withValues(urgent, deadline), sleepMs };
  }

  #isRejected({ key, modRevision }: KeyInfo): boolean {
    return this.#refused.has(`${key}@${modRevision}`);
  }

  /** Skips an item that can never be claimed, so that it does not block the queue. Rethrows all other errors. */
  #passOver({ kv }: Candidate, error: unknown): void {
    if (!(error instanceof ClientError) || error.code !== "INVALID_ARGUMENT") throw error;
    this.#refused.add(`${kv.key}@${kv.modRevision}`);
    process.emitWarning(`skipping item ${kv.key} of queue ${this.#home.name}: ${error.message}`, "QuorateJobWarning");
  }

  /**
   * Claims an item. Returns `undefined` if another consumer claimed it first. Waits for the outcome as long as the
   * session lives, even if the queue is closed, so that no claimed item goes unnoticed.
   */
  async #claim({ kv, record }: Candidate, session: Session): Promise<Claimed | undefined> {
    const deadline = new WaitDeadline(this.#home.name, { signal: session.signal });
    try {
      return await this.#claimNow({ kv, record }, session, deadline);
    } finally {
      deadline.dispose();
    }
  }

  async #claimNow({ kv, record }: Candidate, session: Session, deadline: WaitDeadline): Promise<Claimed | undefined> {
    const text = recordText(record);
    const claimKey = this.#layout.claims + text;
    // Identifies the consumer, and identifies our own claim after a lost response.
    const mark = describeHolder(uniquePart(session.id));
    const claiming = this.#client
      .txn()
      .if(compare(kv.key).modRevision("==", kv.modRevision))
      .then(
        op.delete(kv.key),
        op.put(this.#layout.claimed + text, kv.value, { codec: bytes }),
        op.put(claimKey, mark, { leaseId: session.id }),
      )
      .else(op.get(claimKey));
    const result = await retryInSession(session, deadline, (signal) => claiming.commit({ signal }));
    if (result.succeeded) return { record, value: kv.value, session, token: result.revision };
    const claim = result.responses[0];
    if (claim?.value !== mark) return undefined;
    return { record, value: kv.value, session, token: claim.createRevision };
  }

  #giveOut(claimed: Claimed): void {
    const [taker] = this.#takers;
    if (taker === undefined) {
      void this.#giveBack(claimed);
      return;
    }
    this.#takers.delete(taker);
    taker.resolve(claimed);
    this.#restSoon();
  }

  /** Requeues an item that was claimed after its taker had left. */
  async #giveBack({ record, value, session, token }: Claimed): Promise<void> {
    const text = recordText(record);
    const claimKey = this.#layout.claims + text;
    const returning = this.#client
      .txn()
      .if(compare(claimKey).createRevision("==", token))
      .then(
        op.delete(claimKey),
        op.delete(this.#layout.claimed + text),
        op.put(this.#layout.delayedKey(dueAtOnce, record), value, { codec: bytes }),
      );
    await this.#quietly((signal) => returning.commit({ signal }), session.signal);
  }

  // --- recovery of abandoned items ---

  async #sweepSoon(serving: AbortSignal): Promise<void> {
    if (this.#isSweepDue) return;
    this.#isSweepDue = true;
    await sleep(Math.random() * maxSweepDelayMs, serving, { ref: false });
    this.#isSweepDue = false;
    await this.#quietly((signal) => this.#sweep(signal), serving);
  }

  /** Requeues claimed items whose claim has expired, or dead-letters them after `maxAttempts`. */
  async #sweep(signal: AbortSignal): Promise<void> {
    const { claimed, claims, poison } = this.#layout;
    const look = this.#client.txn().then(op.keys({ prefix: claimed }), op.keys({ prefix: claims }));
    const [items = [], owners = []] = (await look.commit({ signal })).responses;
    const owned = new Set(owners.map(({ key }) => key.slice(claims.length)));
    for (const { key, modRevision } of items) {
      const text = key.slice(claimed.length);
      const record = this.#layout.recordOf(key);
      if (owned.has(text) || record === undefined) continue;
      const item = await this.#client.kv.get(key, { codec: bytes, signal });
      if (item?.modRevision !== modRevision) continue;
      const failed = { ...record, failures: record.failures + 1 };
      const isDeadLetter = failed.failures >= this.#home.maxAttempts;
      const next = isDeadLetter ? poison + recordText(failed) : this.#layout.delayedKey(dueAtOnce, failed);
      await this.#client
        .txn()
        .if(compare(claims + text).missing(), compare(key).modRevision("==", modRevision))
        .then(
          op.delete(key),
          op.put(next, item.value, { codec: bytes }),
          op.put(this.#layout.reasonKey(record.id), "the consumer's session expired"),
        )
        .commit({ signal });
    }
  }

  /** Retries idempotent background work until it succeeds or fails permanently. */
  async #quietly(work: (signal: AbortSignal) => Promise<unknown>, signal: AbortSignal): Promise<void> {
    for (let attempt = 1; !signal.aborted; attempt++) {
      try {
        await work(signal);
        return;
      } catch (error) {
        // Permanent error. The takers run into the same error and report it.
        if (!isRetryable(error)) return;
        await sleep(retryDelayMs(attempt), signal, { ref: false });
      }
    }
  }

  async #untilChanged(sleepMs: number, serving: AbortSignal): Promise<void> {
    if (this.#isChanged || serving.aborted) return;
    const woken = new AbortController();
    this.#wake = () => woken.abort();
    await sleep(sleepMs, woken.signal, { ref: false });
    this.#wake = undefined;
  }
}
