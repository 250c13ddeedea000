// Finds the watchers that match an event, using a map for single keys and an interval tree for ranges.
import type { ByteString } from "../../../lib/bytes/byte-string.ts";
import { IntervalTree } from "../../../lib/collections/interval-tree.ts";
import type { KeyRange } from "../state/key-range.ts";
import type { Event } from "../state/mvcc/events.ts";
import type { Watcher, WatcherOptions } from "./watch-stream.ts";

/** Estimated memory per watcher, excluding its key range. */
const watcherOverheadBytes = 128;

export function sizeOfWatcher({ range }: WatcherOptions): number {
  if (isMapped(range)) return watcherOverheadBytes + range.key.length;
  const [from, to] = boundsOf(range);
  return watcherOverheadBytes + from.length + (to?.length ?? 0);
}

/**
 * V8 hashes very long strings by length only, which makes a Map of them linear. Longer keys go in the interval tree.
 */
const maxMappedKeyBytes = 1000;

function isMapped(range: KeyRange): range is Extract<KeyRange, { kind: "key" }> {
  return range.kind === "key" && range.key.length <= maxMappedKeyBytes;
}

function boundsOf(range: KeyRange): readonly [from: ByteString, to: ByteString | undefined] {
  return range.kind === "key" ? [range.key, `${range.key}\0`] : [range.from, range.to];
}

export class WatcherIndex {
  readonly #byKey = new Map<ByteString, Set<Watcher>>();
  readonly #byInterval = new IntervalTree<Set<Watcher>>();

  get isEmpty(): boolean {
    return this.#byKey.size === 0 && this.#byInterval.size === 0;
  }

  add(watcher: Watcher): void {
    const { range } = watcher.options;
    const existing = this.#watchersOf(range);
    if (existing !== undefined) {
      existing.add(watcher);
      return;
    }
    const watchers = new Set([watcher]);
    if (isMapped(range)) this.#byKey.set(range.key, watchers);
    else this.#byInterval.insert(...boundsOf(range), watchers);
  }

  /** Returns a watcher in the index that receives exactly the same events, if there is one. */
  findEquivalent({ options }: Watcher): Watcher | undefined {
    for (const other of this.#watchersOf(options.range) ?? []) {
      const { wantsPuts, wantsDeletes, wantsPrevious } = other.options;
      if (
        wantsPuts === options.wantsPuts &&
        wantsDeletes === options.wantsDeletes &&
        wantsPrevious === options.wantsPrevious
      )
        return other;
    }
    return undefined;
  }

  remove(watcher: Watcher): void {
    const { range } = watcher.options;
    const watchers = this.#watchersOf(range);
    if (watchers === undefined) return;
    watchers.delete(watcher);
    if (watchers.size > 0) return;
    if (isMapped(range)) this.#byKey.delete(range.key);
    else this.#byInterval.delete(...boundsOf(range));
  }

  #watchersOf(range: KeyRange): Set<Watcher> | undefined {
    return isMapped(range) ? this.#byKey.get(range.key) : this.#byInterval.get(...boundsOf(range));
  }

  /** Calls `visit` for every watcher that matches the event. `visit` must not add or remove watchers. */
  visitMatching(event: Pick<Event, "kind" | "key">, visit: (watcher: Watcher) => void): void {
    const isPut = event.kind === "put";
    const visitAll = (watchers: Set<Watcher>): void => {
      for (const watcher of watchers) {
        if (isPut ? watcher.options.wantsPuts : watcher.options.wantsDeletes) visit(watcher);
      }
    };
    const exact = this.#byKey.get(event.key);
    if (exact !== undefined) visitAll(exact);
    if (this.#byInterval.size > 0) this.#byInterval.visitContaining(event.key, visitAll);
  }
}
