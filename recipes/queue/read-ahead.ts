// The next ready items of a backlog, read before a worker is free, so that claiming one needs no read. Reading reserves
// nothing. Each item comes with conditions under which no other has moved ahead of it, and its claim compares them.

import type { Clock } from "../../lib/time/clock.ts";
import { type Compare, compare } from "../../sdk/index.ts";
import { type Backlog, type Candidate, type SearchResult, versionOf } from "./finder.ts";
import { dueImmediately, type QueueLayout } from "./layout.ts";

/** An item that was read ahead. */
export interface NextItem extends Candidate {
  readonly layout: QueueLayout;
  /** Together they hold while the item is next, apart from those that were read before it. */
  readonly ifNext: readonly Compare[];
}

interface Page {
  /** In delivery order. */
  readonly items: NextItem[];
  /** In Unix milliseconds. */
  expiresAtMs: number;
  /** How many items it has provided. */
  used: number;
}

/** Successful claims in a row before reading ahead. While consumers compete for the head, a page would be outdated at once. */
const minStreak = 4;
const maxPageItems = 400;
const maxPageBytes = 4 * 1024 * 1024;
/** Transferring a larger item takes longer than the round trip that reading it ahead would save. */
const maxItemBytes = 64 * 1024;
/** Handlers that take longer gain nothing. */
const maxAgeMs = 1000;
/**
 * How long before a read a delayed item that is stored after it can have been due. Comparing older ones would cost as much
 * as there are due items. They come from a slow clock or a late request, and the watch reports them.
 */
const maxLateMs = 1000;

export class ReadAhead {
  readonly #clock: Clock;
  #page: Page | undefined;
  /** Successful claims since the last one that failed. */
  #streak = 0;
  /** Whether more ready items follow those of the last read. */
  #hasMore = false;
  #largestBytes = 1;
  /** The items whose claim is in flight, by {@link versionOf}. */
  readonly #claiming = new Set<string>();
  /** Set during a read: the items that it may return although they are being claimed, or have been. */
  #provided: Set<string> | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Whether {@link refill} is due: the page lasts for only about two more round trips. */
  get isLow(): boolean {
    const reserve = Math.min(2 * this.#claiming.size + 1, this.#pageItems / 2);
    return this.#hasMore && this.#streak >= minStreak && (this.#page?.items.length ?? 0) <= reserve;
  }

  /** A page is wasted if another consumer takes its first item, so its size follows how long none has. */
  get #pageItems(): number {
    return Math.min(4 * this.#streak, maxPageItems);
  }

  /** Returns the next item, if it is known. The caller must claim it, and pass the outcome to {@link onClaimEnd}. */
  next(): NextItem | undefined {
    if (this.#page !== undefined && this.#clock.wallMs() >= this.#page.expiresAtMs) {
      this.#streak = this.#page.used;
      this.#page = undefined;
    }
    const page = this.#page;
    const item = page?.items.shift();
    if (page === undefined || item === undefined) return undefined;
    page.used += 1;
    this.#claiming.add(versionOf(item.kv));
    this.#provided?.add(versionOf(item.kv));
    return item;
  }

  /** Receives the outcome of every claim, also of an item that was not read ahead. */
  onClaimEnd({ kv }: Candidate, isClaimed: boolean): void {
    this.#claiming.delete(versionOf(kv));
    if (isClaimed) this.#streak += 1;
    else this.clear();
  }

  /** Receives the result of every search, which shows whether there is a backlog. */
  onSearch({ candidates, backlog }: SearchResult): void {
    this.#largestBytes = candidates.reduce((largest, { kv }) => Math.max(largest, kv.value.length), 1);
    this.#hasMore = backlog?.hasMore === true && this.#largestBytes <= maxItemBytes;
  }

  /** Receives the puts of delayed items, or `undefined` if some were missed. */
  onDelayed(layout: QueueLayout, changed: readonly string[] | undefined): void {
    const page = this.#page;
    if (changed === undefined) this.clear();
    else if (page) for (const key of changed) page.expiresAtMs = Math.min(page.expiresAtMs, layout.dueMsOf(key));
  }

  /** Replaces the page, which stays in use meanwhile. */
  async refill(layout: QueueLayout, search: (count: number) => Promise<SearchResult>): Promise<void> {
    const provided = new Set(this.#claiming);
    this.#provided = provided;
    const wanted = this.#pageItems + provided.size;
    const startMs = Math.floor(this.#clock.wallMs());
    const result = await search(Math.min(wanted, Math.floor(maxPageBytes / this.#largestBytes)));
    // A claim has failed, so an item in `provided` may still be ready.
    if (this.#provided !== provided) return;
    this.#provided = undefined;
    this.onSearch(result);
    const { backlog } = result;
    const items = backlog === undefined ? [] : toNextItems(layout, backlog, startMs);
    const isProvided = ({ kv }: Candidate): boolean => provided.has(versionOf(kv));
    // An item has moved ahead of one whose claim is in flight, so that claim fails.
    if (!items.slice(0, items.findLastIndex(isProvided) + 1).every(isProvided)) return this.clear();
    const expiresAtMs = Math.min(startMs + maxAgeMs, backlog?.nextDueMs ?? 0);
    this.#page = { items: items.filter((item) => !isProvided(item)), expiresAtMs, used: 0 };
    // Otherwise the same read would be repeated at once.
    if (this.isLow) this.#hasMore = false;
  }

  /** Forgets everything, including the result of a read in flight. */
  clear(): void {
    this.#page = this.#provided = undefined;
    this.#hasMore = false;
    this.#streak = 0;
  }
}

/** `startMs` is the time at which the search began. The conditions suffice until {@link maxAgeMs} later. */
function toNextItems(layout: QueueLayout, { ready, revision }: Backlog, startMs: number): NextItem[] {
  const ifUnwritten = (from: string, to: string): Compare => compare({ from, to }).modRevision("<", revision + 1n);
  const ifNoneDue = [
    ifUnwritten(layout.delayed, layout.delayedStart(dueImmediately + 1)),
    ifUnwritten(layout.delayedStart(Math.max(0, startMs - maxLateMs)), layout.delayedStart(startMs + maxAgeMs)),
  ];
  const firstLarge = ready.findIndex(({ kv }) => kv.value.length > maxItemBytes);
  const small = firstLarge === -1 ? ready : ready.slice(0, firstLarge);
  return [...Map.groupBy(small, ({ record }) => record.priority)].flatMap(([priority, items]) => {
    // Within a priority, new items are stored behind the others.
    const ifNext = [ifUnwritten(layout.ready.from, layout.readyStart(priority, 0n)), ...ifNoneDue];
    return items.map(({ kv, record, ifNotPaused }) => ({ kv, record, ifNotPaused, layout, ifNext }));
  });
}
