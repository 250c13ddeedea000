// Takes items out of a queue for those of this process who wait for one: looks for what is next, claims it, and gives back to
// the queue what others had claimed when they died.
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
import { describeHolder, uniquePart } from "../internal/ownership/contenders.ts";
import { persist } from "../internal/ownership/session-retry.ts";
import { disconnection, mayPass, Patience, pauseMs, sleep, untilRead } from "../internal/waiting.ts";
import { type ChangedKey, follow } from "../internal/watch-changes.ts";
import type { Session } from "../session/session.ts";
import type { Sessions } from "../session/session-source.ts";
import type { Claimed, ItemHome } from "./item.ts";
import { dueAtOnce, type ItemRecord, type QueueLayout, recordText } from "./layout.ts";

/** Something that could be claimed. */
interface Candidate {
  readonly kv: KeyValue<Uint8Array>;
  readonly record: ItemRecord;
}

/** The same before its value is read. */
interface Entry {
  readonly key: string;
  readonly record: ItemRecord;
}

interface Taker {
  readonly patience: Patience;
  readonly resolve: (claimed: Claimed) => void;
  readonly reject: (error: unknown) => void;
  /** Whoever has little time still gets what is there when it comes. */
  hasSeenAll: boolean;
}

/** Items looked at in one go. */
const lookMax = 16;
/** Keys looked at in one go where ready items lie among those of others. */
const keysMax = 500;
/** Delayed items that are due among which the most urgent is looked for. */
const dueMax = 500;
/** Time for which the queue is followed when nobody waits for an item any more. */
const idleMs = 5000;
/** Longest sleep before delayed items are looked at again: clocks are set, and machines sleep. */
const napMaxMs = 10_000;
/** All who serve a queue hear of a death at the same time; the first to look does the work. */
const sweepDelayMaxMs = 100;

export class Feeder {
  readonly #home: ItemHome;
  readonly #client: Client;
  readonly #layout: QueueLayout;
  readonly #sessions: Sessions;
  readonly #takers = new Set<Taker>();
  readonly #ending = new AbortController();
  /** Set while the queue is followed. */
  #serving: AbortController | undefined;
  #idleTimer: NodeJS.Timeout | undefined;
  #isNews = true;
  #wake: (() => void) | undefined;
  #isSweepDue = false;
  /** Items that the server does not let anybody claim. */
  readonly #refused = new Set<string>();

  constructor(home: ItemHome, sessions: Sessions) {
    this.#home = home;
    this.#client = home.client;
    this.#layout = home.layout;
    this.#sessions = sessions;
  }

  /** Resolves with the next item. When `patience` ends first, no item is lost: one that comes late is given back. */
  take(patience: Patience): Promise<Claimed> {
    if (this.#ending.signal.aborted) return Promise.reject(this.#closed());
    if (patience.isGivenUp) return Promise.reject(patience.error);
    return new Promise((resolve, reject) => {
      const taker: Taker = { patience, resolve, reject, hasSeenAll: false };
      const leave = (): void => this.#dismiss(taker, patience.error);
      const onAbort = (): void => {
        if (taker.hasSeenAll || patience.isGivenUp || disconnection(this.#client) !== undefined) leave();
        // Otherwise the first look is waited for.
      };
      this.#takers.add(taker);
      clearTimeout(this.#idleTimer);
      if (this.#serving === undefined) this.#start();
      this.#tell();
      patience.signal.addEventListener("abort", onAbort, { once: true });
      patience.settled.addEventListener("abort", leave, { once: true });
      if (patience.signal.aborted) onAbort();
    });
  }

  /** Whoever waits hears of it. What was claimed meanwhile is given back. */
  close(): void {
    this.#ending.abort();
    clearTimeout(this.#idleTimer);
    this.#serving?.abort();
    for (const taker of this.#takers) this.#dismiss(taker, this.#closed());
    this.#tell();
  }

  #closed(): ClosedError {
    return new ClosedError(`the queue ${this.#home.name} is closed here`);
  }

  #start(): void {
    this.#serving = new AbortController();
    const { signal } = this.#serving;
    const onNews = (): void => this.#tell();
    // What others write among the items is no news.
    const onReady = (changed: readonly ChangedKey[] | undefined): void => {
      if (changed === undefined || changed.some(({ key }) => this.#layout.hasReadyForm(key))) this.#tell();
    };
    const following = follow(this.#client, this.#layout.ready, { signal, only: "put", onNews: onReady });
    // Unless nobody waits any more it ends with the client, and nothing else would tell those who do.
    void following.then(() => signal.aborted || this.close());
    void follow(this.#client, { prefix: this.#layout.delayed }, { signal, only: "put", onNews });
    const onWork = (changed: readonly ChangedKey[] | undefined): void => {
      if (changed === undefined || this.#isAbandoned(changed)) void this.#sweepSoon(signal);
    };
    void follow(this.#client, { prefix: this.#layout.work }, { signal, only: "delete", onNews: onWork });
    void this.#run(signal);
  }

  /** Programs may make a queue wherever they need one: what nobody waits at is not followed. */
  #restSoon(): void {
    clearTimeout(this.#idleTimer);
    if (this.#takers.size > 0) return;
    this.#idleTimer = setTimeout(() => {
      this.#serving?.abort();
      this.#serving = undefined;
      this.#tell();
    }, idleMs).unref();
  }

  /** Whoever says how it went takes claim and item away together; a claim that goes alone is somebody's death. */
  #isAbandoned(changed: readonly ChangedKey[]): boolean {
    const { claimed, claims } = this.#layout;
    const settled = new Set(
      changed.filter(({ key }) => key.startsWith(claimed)).map(({ key }) => key.slice(claimed.length)),
    );
    return changed.some(({ key }) => key.startsWith(claims) && !settled.has(key.slice(claims.length)));
  }

  #tell(): void {
    this.#isNews = true;
    this.#wake?.();
  }

  // --- giving out ---

  async #run(signal: AbortSignal): Promise<void> {
    for (let attempt = 1; !signal.aborted; ) {
      this.#isNews = false;
      let napMs = Number.POSITIVE_INFINITY;
      try {
        if (this.#takers.size > 0) napMs = await this.#serve(signal);
        attempt = 1;
      } catch (error) {
        if (signal.aborted) return;
        if (!mayPass(error)) for (const taker of this.#takers) this.#dismiss(taker, error);
        napMs = pauseMs(attempt++);
      }
      await this.#untilNews(napMs, signal);
    }
  }

  #dismiss(taker: Taker, error: unknown): void {
    if (!this.#takers.delete(taker)) return;
    taker.reject(error);
    this.#restSoon();
  }

  /** Gives out what there is. Returns the milliseconds after which it is worth looking again without any news. */
  async #serve(serving: AbortSignal): Promise<number> {
    const patience = new Patience(this.#home.name, { signal: serving });
    try {
      const session = await this.#sessions.get(patience.signal, patience.onError);
      while (this.#takers.size > 0) {
        const present = [...this.#takers];
        const { candidates, napMs } = await this.#look(patience);
        if (candidates.length === 0) {
          this.#sendAway(present);
          return napMs;
        }
        const claims = await Promise.allSettled(candidates.map((candidate) => this.#claim(candidate, session)));
        // First of all what is ours by now has to reach somebody.
        for (const claim of claims) if (claim.status === "fulfilled" && claim.value) this.#giveOut(claim.value);
        // Whoever waits need not know that the session was lost, as long as there is another one.
        if (session.lost !== undefined) return 0;
        for (const [index, claim] of claims.entries()) {
          if (claim.status === "rejected") this.#passOver(candidates[index]!, claim.reason);
        }
      }
      return Number.POSITIVE_INFINITY;
    } finally {
      patience.dispose();
    }
  }

  /** There is nothing for them now, and some have no time to wait for more. */
  #sendAway(takers: readonly Taker[]): void {
    for (const taker of takers) {
      taker.hasSeenAll = true;
      if (taker.patience.signal.aborted) this.#dismiss(taker, taker.patience.error);
    }
  }

  /** What is next, at most as many as there are takers. */
  async #look(patience: Patience): Promise<{ readonly candidates: readonly Candidate[]; readonly napMs: number }> {
    const wanted = Math.min(lookMax, this.#takers.size);
    const look = this.#client
      .txn()
      .then(
        op.list(this.#layout.ready, { limit: wanted, codec: bytes }),
        op.keys({ prefix: this.#layout.delayed }, { limit: dueMax }),
      );
    const { responses } = await untilRead(patience, (signal) => look.commit({ signal }));
    const [first, delayed = []] = responses;
    const [ready, { due, napMs }] = await Promise.all([
      this.#ready(first, wanted, patience),
      this.#due(delayed, wanted, patience),
    ]);
    // Sorting is stable: among equals, what was due comes first, then the order of the keys.
    const candidates = [...due, ...ready].sort((a, b) => a.record.priority - b.record.priority).slice(0, wanted);
    return { candidates, napMs };
  }

  async #ready(
    { items, more }: Pick<ListResult<Uint8Array>, "items" | "more"> = { items: [], more: false },
    wanted: number,
    patience: Patience,
  ): Promise<readonly Candidate[]> {
    const found = items
      .filter((kv) => this.#isWanted(kv))
      .map((kv) => ({ kv, record: this.#layout.recordOfReady(kv) }));
    const last = items.at(-1);
    if (found.length >= wanted || !more || last === undefined) return found;
    return [...found, ...(await this.#readyAfter(last.key, wanted - found.length, patience))];
  }

  /** What was in the way belongs to others, and so may much of what follows. */
  async #readyAfter(key: string, wanted: number, patience: Patience): Promise<readonly Candidate[]> {
    const found: Candidate[] = [];
    for (let last: string | undefined = key; last !== undefined && found.length < wanted; ) {
      const range: KeyRange = { ...this.#layout.ready, from: this.#layout.afterReady(last) };
      const keys: readonly KeyInfo[] = await untilRead(patience, (signal) =>
        this.#client.kv.keys(range, { limit: keysMax, signal }),
      );
      const entries = keys
        .filter((info) => this.#layout.hasReadyForm(info.key) && !this.#isRefused(info))
        .map((info) => ({ key: info.key, record: this.#layout.recordOfReady(info) }));
      // Only the full read shows whether a key has a lease and therefore belongs to another recipe.
      while (entries.length > 0 && found.length < wanted) {
        const candidates = await this.#withValues(entries.splice(0, wanted - found.length), patience);
        found.push(...candidates.filter(({ kv }) => this.#isWanted(kv)));
      }
      last = keys.length < keysMax ? undefined : keys.at(-1)?.key;
    }
    return found;
  }

  #isWanted(info: KeyValue<unknown>): boolean {
    return this.#layout.isReady(info) && !this.#isRefused(info);
  }

  async #withValues(entries: readonly Entry[], patience: Patience): Promise<readonly Candidate[]> {
    if (entries.length === 0) return [];
    const look = this.#client.txn().then(...entries.map(({ key }) => op.get(key, { codec: bytes })));
    const { responses } = await untilRead(patience, (signal) => look.commit({ signal }));
    // One that is missing by now went to somebody who was faster.
    return entries.flatMap(({ record }, index) => {
      const kv = responses[index];
      return kv === undefined ? [] : [{ kv, record }];
    });
  }

  /** The most urgent of the delayed items that are due by now, and when the next one is. */
  async #due(
    delayed: readonly KeyInfo[],
    wanted: number,
    patience: Patience,
  ): Promise<{ readonly due: readonly Candidate[]; readonly napMs: number }> {
    const nowMs = Date.now();
    const next = delayed.map(({ key }) => this.#layout.dueMsOf(key)).find((dueMs) => dueMs > nowMs);
    const napMs = next === undefined ? napMaxMs : Math.min(napMaxMs, next - nowMs + 1);
    const urgent = delayed
      .flatMap((info) => {
        const record = this.#layout.recordOf(info.key);
        const isDue = this.#layout.dueMsOf(info.key) <= nowMs && !this.#isRefused(info);
        return isDue && record !== undefined ? [{ key: info.key, record }] : [];
      })
      .sort((a, b) => a.record.priority - b.record.priority)
      .slice(0, wanted);
    return { due: await this.#withValues(urgent, patience), napMs };
  }

  #isRefused({ key, modRevision }: KeyInfo): boolean {
    return this.#refused.has(`${key}@${modRevision}`);
  }

  /** An item that cannot be claimed must not hold up the others. Anything else that failed concerns them all. */
  #passOver({ kv }: Candidate, error: unknown): void {
    if (!(error instanceof ClientError) || error.code !== "INVALID_ARGUMENT") throw error;
    this.#refused.add(`${kv.key}@${kv.modRevision}`);
    process.emitWarning(`${this.#home.name}: ${kv.key} is passed over: ${error.message}`, "QuorateJobWarning");
  }

  /**
   * Moves an item to those that are worked at; `undefined` if somebody else was faster. Once asked, the answer is waited for as
   * long as the session lives, also when the queue is closed meanwhile: an item that was claimed has to be known.
   */
  async #claim({ kv, record }: Candidate, session: Session): Promise<Claimed | undefined> {
    const patience = new Patience(this.#home.name, { signal: session.signal });
    try {
      return await this.#claimNow({ kv, record }, session, patience);
    } finally {
      patience.dispose();
    }
  }

  async #claimNow({ kv, record }: Candidate, session: Session, patience: Patience): Promise<Claimed | undefined> {
    const text = recordText(record);
    const claimKey = this.#layout.claims + text;
    // Says who works at the item, and tells our own claim from another's when the answer to it is lost.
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
    const result = await persist(session, patience, (signal) => claiming.commit({ signal }));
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

  /** Whoever wanted it has gone meanwhile. */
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

  // --- what others left behind ---

  async #sweepSoon(serving: AbortSignal): Promise<void> {
    if (this.#isSweepDue) return;
    this.#isSweepDue = true;
    await sleep(Math.random() * sweepDelayMaxMs, serving, false);
    this.#isSweepDue = false;
    await this.#quietly((signal) => this.#sweep(signal), serving);
  }

  /** Gives items whose claim is gone to somebody else, or puts them aside when that has happened too often. */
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
      const isPoison = failed.failures >= this.#home.maxAttempts;
      const next = isPoison ? poison + recordText(failed) : this.#layout.delayedKey(dueAtOnce, failed);
      await this.#client
        .txn()
        .if(compare(claims + text).missing(), compare(key).modRevision("==", modRevision))
        .then(
          op.delete(key),
          op.put(next, item.value, { codec: bytes }),
          op.put(this.#layout.reasonKey(record.id), "whoever worked at it died or was cut off"),
        )
        .commit({ signal });
    }
  }

  /** Work that nobody waits for: it is tried until it is answered. All of it may be repeated. */
  async #quietly(work: (signal: AbortSignal) => Promise<unknown>, signal: AbortSignal): Promise<void> {
    for (let attempt = 1; !signal.aborted; attempt++) {
      try {
        await work(signal);
        return;
      } catch (error) {
        // Refused for good: those who take items meet the same refusal and tell it.
        if (!mayPass(error)) return;
        await sleep(pauseMs(attempt), signal, false);
      }
    }
  }

  async #untilNews(napMs: number, serving: AbortSignal): Promise<void> {
    if (this.#isNews || serving.aborted) return;
    const woken = new AbortController();
    this.#wake = () => woken.abort();
    await sleep(napMs, woken.signal, false);
    this.#wake = undefined;
  }
}
