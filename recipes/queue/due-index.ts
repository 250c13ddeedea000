// Finds the most urgent of the delayed items that are due. Their keys are ordered by due time, so any of them can have
// the lowest priority value. A backlog is scanned once and summarized in segments; later searches read only the segments
// that can hold the next items.
import type { Client, KeyInfo } from "../../sdk/index.ts";
import { retryRead, type WaitDeadline } from "../internal/waiting.ts";
import { dueImmediately, type ItemRecord, type QueueLayout } from "./layout.ts";

/** An item whose value has not been read yet. */
export interface Entry {
  readonly key: string;
  readonly record: ItemRecord;
}

/**
 * The keys from the end of the previous segment up to `to`. No item in it has a priority value below the bounds:
 * deletes cannot break that, and puts are reported by the watch.
 */
interface Segment {
  readonly to: string;
  bound: number;
  boundWithoutSuspects: number;
}

export interface DueSearch {
  /** Maximum number of entries. */
  readonly count: number;
  readonly includeSuspects: boolean;
  readonly deadline: WaitDeadline;
}

/** Keys per segment, and in the first read of the tail. */
export const segmentSize = 250;
/** The server counts the whole range for each request, so a scan needs large pages. */
const scanPageSize = 10_000;
/** Beyond this many changes between two searches, the segments are dropped. */
const maxChanges = 10_000;

export class DueIndex {
  readonly #client: Client;
  readonly #layout: QueueLayout;
  readonly #recordOf: (info: KeyInfo) => ItemRecord | undefined;
  #segments: Segment[] = [];
  /** Keys that were written since the last search began; `undefined` if some may be missing. */
  #changes: string[] | undefined = [];

  constructor(client: Client, layout: QueueLayout, recordOf: (info: KeyInfo) => ItemRecord | undefined) {
    this.#client = client;
    this.#layout = layout;
    this.#recordOf = recordOf;
  }

  /** Whether a whole segment consists of items that are due immediately. */
  get hasManyImmediate(): boolean {
    return this.#segments.length > 0 && this.#segments[0]!.to < this.#layout.delayedStart(dueImmediately + 1);
  }

  /** Receives the puts of delayed items, or `undefined` if some were missed. */
  onChange(changed: readonly string[] | undefined): void {
    const nowMs = this.#client.clock.wallMs();
    // An item that is not due yet lies in the tail, which every search reads.
    for (const key of changed ?? []) if (this.#layout.dueMsOf(key) <= nowMs) this.#changes?.push(key);
    if (changed === undefined || (this.#changes?.length ?? 0) > maxChanges) this.#changes = undefined;
  }

  /**
   * Starts a search, and returns the range of the tail: the keys after the last segment. Changes are applied only here,
   * so that the response to an earlier read cannot overwrite them.
   */
  begin(horizonMs: number): { readonly from: string; readonly to: string } {
    if (this.#changes === undefined) this.#segments = [];
    for (const key of this.#changes ?? []) {
      const segment = this.#segments.find(({ to }) => key < to);
      if (segment !== undefined) lower(segment, this.#layout.recordOf({ key, createRevision: 0n }));
    }
    this.#changes = [];
    const to = this.#layout.delayedStart(horizonMs);
    // The clock may have been set back.
    this.#segments = this.#segments.filter((segment) => segment.to < to);
    return { from: this.#startOf(this.#segments.length), to };
  }

  /**
   * Returns the first due items in delivery order, and the next due time.
   *
   * @param tail The first {@link segmentSize} keys of the range that {@link begin} returned at `startMs`, and its end.
   */
  async find(
    tail: { readonly keys: readonly KeyInfo[]; readonly to: string; readonly startMs: number },
    search: DueSearch,
  ): Promise<{ readonly entries: readonly Entry[]; readonly nextMs: number }> {
    const { count, includeSuspects, deadline } = search;
    const nowMs = this.#client.clock.wallMs();
    const layout = this.#layout;
    const read = new Set<Segment>();
    let entries: Entry[] = [];
    let nextMs = Number.POSITIVE_INFINITY;
    const summarize = (keys: readonly KeyInfo[], to: string): Segment => {
      const segment = { to, bound: Number.POSITIVE_INFINITY, boundWithoutSuspects: Number.POSITIVE_INFINITY };
      for (const info of keys) {
        const [record, dueMs] = [this.#recordOf(info), layout.dueMsOf(info.key)];
        lower(segment, record);
        if (dueMs > nowMs) nextMs = Math.min(nextMs, dueMs);
        else if (record && (includeSuspects || !record.isSuspect)) entries.push({ key: info.key, record });
      }
      entries = entries.sort(byUrgency).slice(0, count);
      read.add(segment);
      return segment;
    };

    const isDue = ({ key }: KeyInfo): boolean => layout.dueMsOf(key) <= tail.startMs;
    for await (const keys of this.#chunks(tail.keys, tail.to, deadline)) {
      const segment = summarize(keys, `${keys.at(-1)!.key}\0`);
      if (keys.length < segmentSize || !isDue(keys.at(-1)!)) break;
      this.#segments.push(segment);
    }
    for (;;) {
      const index = this.#nextToRead(read, entries[count - 1], search);
      if (index === -1) return { entries, nextMs };
      const { to } = this.#segments[index]!;
      const first = await this.#read(this.#startOf(index), to, segmentSize, deadline);
      // An empty segment is merged into the next one, and one that has grown is split.
      const parts: Segment[] = [];
      for await (const keys of this.#chunks(first, to, deadline)) parts.push(summarize(keys, `${keys.at(-1)!.key}\0`));
      this.#segments.splice(index, 1, ...parts);
    }
  }

  /** Returns the index of the most promising segment that can hold an item before `last`, or -1. */
  #nextToRead(read: ReadonlySet<Segment>, last: Entry | undefined, { includeSuspects }: DueSearch): number {
    let [best, bestBound] = [-1, Number.POSITIVE_INFINITY];
    for (const [index, segment] of this.#segments.entries()) {
      const bound = includeSuspects ? segment.bound : segment.boundWithoutSuspects;
      if (bound < bestBound && !read.has(segment)) [best, bestBound] = [index, bound];
    }
    if (best === -1 || last === undefined || bestBound < last.record.priority) return best;
    return bestBound === last.record.priority && this.#segments[best]!.to <= last.key ? best : -1;
  }

  #startOf(index: number): string {
    return this.#segments[index - 1]?.to ?? this.#layout.delayed;
  }

  /** Yields `first`, and if that is a full segment, the remaining keys up to `to` in groups of the same size. */
  async *#chunks(first: readonly KeyInfo[], to: string, deadline: WaitDeadline): AsyncGenerator<readonly KeyInfo[]> {
    for (let page = first, limit = segmentSize; page.length > 0;) {
      for (let at = 0; at < page.length; at += segmentSize) yield page.slice(at, at + segmentSize);
      const from = `${page.at(-1)!.key}\0`;
      if (page.length < limit || from >= to) return;
      limit = scanPageSize;
      page = await this.#read(from, to, limit, deadline);
    }
  }

  #read(from: string, to: string, limit: number, deadline: WaitDeadline): Promise<readonly KeyInfo[]> {
    return retryRead(deadline, (signal) => this.#client.kv.keys({ from, to }, { limit, signal }));
  }
}

const byUrgency = (a: Entry, b: Entry): number => a.record.priority - b.record.priority || (a.key < b.key ? -1 : 1);

function lower(segment: Segment, record: ItemRecord | undefined): void {
  if (record === undefined) return;
  segment.bound = Math.min(segment.bound, record.priority);
  if (!record.isSuspect) segment.boundWithoutSuspects = Math.min(segment.boundWithoutSuspects, record.priority);
}
