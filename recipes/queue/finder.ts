// Reads the items that are next in a queue. The server counts every key of a range, even with a limit, so consecutive
// reads of a backlog are confined to a window at its head. Otherwise draining it would take quadratic time.
import { bytesCodec, type Client, type Compare, compare, type KeyInfo, type KeyValue, op } from "../../sdk/index.ts";
import { readTxn, retryRead, type WaitDeadline } from "../internal/waiting.ts";
import { DueIndex, type DueSearch, type Entry, segmentSize } from "./due-index.ts";
import { dueImmediately, type ItemRecord, type QueueLayout } from "./layout.ts";

/** An item that can be claimed. */
export interface Candidate extends Omit<Entry, "key"> {
  readonly kv: KeyValue<Uint8Array>;
  /** Holds until the queue is paused, and never again; see pause.ts. */
  readonly ifNotPaused: Compare;
}

type Found = Omit<Candidate, "ifNotPaused">;

export interface Search extends DueSearch {
  readonly layout: QueueLayout;
  /** Maximum number of due items. If it is below `count`, only the candidates up to the last of them are in order. */
  readonly dueCount: number;
}

/** What reading ahead needs to know. */
export interface Backlog {
  /** The candidates that precede every due item. */
  readonly ready: readonly Candidate[];
  /** Whether all candidates are ready items, and more follow. */
  readonly hasMore: boolean;
  /** The search has seen every write up to this revision. */
  readonly revision: bigint;
  /** When the next delayed item becomes due, in Unix milliseconds. */
  readonly nextDueMs: number;
}

export interface SearchResult {
  /** In delivery order. */
  readonly candidates: readonly Candidate[];
  /** Milliseconds after which to search again, even if no key changes. */
  readonly sleepMs: number;
  /** `undefined` if the search cannot tell which ready items stay next, or if checking that would be costly. */
  readonly backlog: Backlog | undefined;
}

/** Identifies one write of a key. */
export const versionOf = ({ key, modRevision }: KeyInfo): string => `${key}@${modRevision}`;

/** The number of ready items that are read at once, which form the window. */
const pageSize = 500;
/** Longest sleep before delayed items are checked again. Bounds the effect of clock changes and system suspends. */
const maxSleepMs = 10_000;
const whilePaused: SearchResult = { candidates: [], sleepMs: maxSleepMs, backlog: undefined };

export class Finder {
  readonly #client: Client;
  /** The end of the window, while there is a backlog of ready items. */
  #windowEnd: string | undefined;
  #dueIndex: DueIndex | undefined;
  #wasPaused = false;
  /** Items to ignore, by {@link versionOf}. */
  readonly #skipped = new Set<string>();

  constructor(client: Client) {
    this.#client = client;
  }

  /** Ignores this version of an item from now on. */
  skip(info: KeyInfo): void {
    this.#skipped.add(versionOf(info));
  }

  /** Receives the events of the watch on the delayed items of `layout`. */
  onDelayed(layout: QueueLayout, changed: readonly string[] | undefined): void {
    this.#dueIndexOf(layout).onChange(changed);
  }

  /** Drops what is known about the delayed items, because they are no longer watched. */
  forgetDelayed(): void {
    this.#dueIndex = undefined;
  }

  async find(search: Search): Promise<SearchResult> {
    const { layout, count, deadline } = search;
    // Every add causes a search, which would count the backlog that grows during a pause.
    if (this.#wasPaused && (await readTxn(this.#client, deadline, [op.keys(layout.pause)])).responses[0].length > 0)
      return whilePaused;
    const startMs = this.#client.clock.wallMs();
    const horizonMs = startMs + maxSleepMs;
    const dueIndex = this.#dueIndexOf(layout);
    const tail = dueIndex.begin(horizonMs);
    const { responses, revision } = await readTxn(this.#client, deadline, [
      op.list({ from: layout.ready.from, to: this.#windowEnd ?? layout.ready.to }, { limit: count, codec: bytesCodec }),
      op.keys(tail, { limit: segmentSize }),
      op.keys(layout.pause),
    ]);
    const [head, keys, pauses] = responses;
    this.#wasPaused = pauses.length > 0;
    if (this.#wasPaused) return whilePaused;
    const ready = this.#toCandidates(head.items, layout);

    // The window has too few items left, but more may follow it, so read the next one.
    if (ready.length < count && this.#windowEnd !== undefined) {
      this.#windowEnd = undefined;
      return this.find(search);
    }
    const last = ready[count - 1];
    if (last !== undefined && head.count > 2 * pageSize) {
      this.#windowEnd = layout.readyStart(last.record.priority, layout.numberOf(last.kv.key) + BigInt(pageSize));
    }
    const due = await dueIndex.find({ keys, to: tail.to, startMs }, { ...search, count: search.dueCount });

    if (ready.length < count && head.more) {
      ready.push(...(await this.#readyAfter(head.items.at(-1)!.key, count - ready.length, search)));
    }
    const dueItems = await this.#withValues(due.entries, deadline);
    const ifNotPaused = compare(layout.marker).modRevision("<", revision + 1n);
    const candidates = merge(dueItems, ready, layout)
      .slice(0, count)
      .map(({ kv, record }) => ({ kv, record, ifNotPaused }));
    const nextMs = Math.min(horizonMs, due.nextMs);
    // If other consumers took all the due items that were read, more may follow, and no event would announce them.
    if (candidates.length === 0 && due.entries.length > 0) return this.find(search);
    const sleepMs = Math.max(0, nextMs - this.#client.clock.wallMs()) + 1;
    const hasSeenDue = search.includeSuspects && dueItems.length === due.entries.length;
    if (!hasSeenDue || dueIndex.hasManyImmediate) return { candidates, sleepMs, backlog: undefined };
    const firstDue = candidates.findIndex(({ kv }) => kv === dueItems[0]?.kv);
    const hasMore = firstDue === -1 && (head.more || this.#windowEnd !== undefined);
    const leading = firstDue === -1 ? candidates : candidates.slice(0, firstDue);
    return { candidates, sleepMs, backlog: { ready: leading, hasMore, revision, nextDueMs: nextMs } };
  }

  #toCandidates(items: readonly KeyValue<Uint8Array>[], layout: QueueLayout): Found[] {
    return items.flatMap((kv) => {
      const record = layout.isReady(kv) ? this.#recordOf(kv, layout) : undefined;
      return record === undefined ? [] : [{ kv, record }];
    });
  }

  #dueIndexOf(layout: QueueLayout): DueIndex {
    this.#dueIndex ??= new DueIndex(this.#client, layout, (info) => this.#recordOf(info, layout));
    return this.#dueIndex;
  }

  #toEntries(keys: readonly KeyInfo[], layout: QueueLayout): Entry[] {
    return keys.flatMap((info) => {
      const record = this.#recordOf(info, layout);
      return record === undefined ? [] : [{ key: info.key, record }];
    });
  }

  #recordOf(info: KeyInfo, layout: QueueLayout): ItemRecord | undefined {
    return this.#skipped.has(versionOf(info)) ? undefined : layout.recordOf(info);
  }

  /** Scans for ready items after `key`, skipping unrelated keys. */
  async #readyAfter(key: string, count: number, { layout, deadline }: Search): Promise<readonly Found[]> {
    const found: Found[] = [];
    for (let last: string | undefined = key; last !== undefined && found.length < count;) {
      const range = { ...layout.ready, from: layout.afterReady(last) };
      const keys: readonly KeyInfo[] = await retryRead(deadline, (signal) =>
        this.#client.kv.keys(range, { limit: pageSize, signal }),
      );
      const entries = this.#toEntries(keys, layout);
      // Only the full read shows whether a key has a lease and therefore belongs to another recipe.
      while (entries.length > 0 && found.length < count) {
        const read = await this.#withValues(entries.splice(0, count - found.length), deadline);
        const items = read.map(({ kv }) => kv);
        found.push(...this.#toCandidates(items, layout));
      }
      last = keys.length < pageSize ? undefined : keys.at(-1)?.key;
    }
    return found;
  }

  async #withValues(entries: readonly Entry[], deadline: WaitDeadline): Promise<readonly Found[]> {
    if (entries.length === 0) return [];
    const gets = entries.map(({ key }) => op.get(key, { codec: bytesCodec }));
    const { responses } = await readTxn(this.#client, deadline, gets);
    // A missing key was claimed by another consumer in the meantime.
    return entries.flatMap(({ record }, index) => {
      const kv = responses[index];
      return kv === undefined ? [] : [{ kv, record }];
    });
  }
}

/** Merges due and ready items, each in delivery order. */
function merge(due: readonly Found[], ready: readonly Found[], layout: QueueLayout): Found[] {
  const merged: Found[] = [];
  let next = 0;
  for (const item of due) {
    while (next < ready.length && precedes(ready[next]!, item, layout)) merged.push(ready[next++]!);
    merged.push(item);
  }
  return [...merged, ...ready.slice(next)];
}

/**
 * Within a priority, the item that was stored first is delivered first. An item that is postponed again and again thus
 * goes to the back each time, and neither kind can starve the other.
 */
function precedes(ready: Found, due: Found, layout: QueueLayout): boolean {
  if (ready.record.priority !== due.record.priority) return ready.record.priority < due.record.priority;
  return layout.dueMsOf(due.kv.key) !== dueImmediately && ready.kv.createRevision < due.kv.createRevision;
}
