// Finds recently deleted keys. A read at a past revision requires knowing when the key existed, so the deletions are
// collected with a watch that starts in the past.

import { sleepUnref } from "../../lib/time/sleep.ts";
import { systemClock } from "../../lib/time/system-clock.ts";
import {
  bytesCodec,
  type Client,
  CompactedError,
  type KeyOrRange,
  type KeyValue,
  type Watch,
  type WatchEvent,
} from "../../sdk/index.ts";

/** A key that was deleted, directly or by lease expiry. */
export interface Departure {
  readonly key: string;
  /** Revision of the deletion. */
  readonly revision: bigint;
  /** The key before its deletion, or `undefined` if that revision was compacted. */
  readonly last: KeyValue<Uint8Array> | undefined;
}

export interface Departures {
  /** Newest first. */
  readonly departures: readonly Departure[];
  /** First revision covered by the result. */
  readonly sinceRevision: bigint;
  /** Whether earlier history was compacted, as opposed to not searched. */
  readonly isCompactedBefore: boolean;
}

export interface DeparturesOptions {
  readonly signal?: AbortSignal | undefined;
  /** Last revision to search, inclusive. Default: the current revision. */
  readonly until?: bigint;
  /** Number of revisions to search. The member scans all of them, regardless of key. Default: 10,000. */
  readonly maxRevisions?: bigint;
  /** Maximum number of deletions to return, newest first. Default: 100. */
  readonly maxDepartures?: number;
  /** Default: 5 s. */
  readonly timeoutMs?: number;
}

/**
 * A member responds to a progress request only after the watch has caught up, so the request is repeated at this
 * interval.
 */
const progressIntervalMs = 40;

/** Returns the most recent deletions in a range. Rejects if the watch does not catch up within the timeout. */
export function readDepartures(client: Client, keys: KeyOrRange, options: DeparturesOptions = {}): Promise<Departures> {
  return withOwnClient(client, options, (own, signal) => scanDeletions(own, keys, options, signal));
}

/**
 * Runs `work` with a timeout, on its own connection: progress is reported per watch stream, and etcd reports none while any watch on the stream
 * starts at a future revision.
 */
export async function withOwnClient<T>(
  client: Client,
  { signal, timeoutMs = 5000 }: Pick<DeparturesOptions, "signal" | "timeoutMs">,
  work: (own: Client, signal: AbortSignal) => Promise<T>,
): Promise<T> {
  signal?.throwIfAborted();
  const over = new AbortController();
  const end = (): void => over.abort(signal?.reason);
  signal?.addEventListener("abort", end, { once: true });
  const timer = systemClock.setTimer(timeoutMs, () =>
    over.abort(new Error("timed out waiting for the watch to catch up")),
  );
  const own = client.clone({ connectTimeout: timeoutMs });
  try {
    return await work(own, over.signal);
  } finally {
    timer.cancel();
    signal?.removeEventListener("abort", end);
    over.abort();
    await own.close();
  }
}

async function scanDeletions(
  client: Client,
  keys: KeyOrRange,
  { until, maxRevisions = 10_000n, maxDepartures = 100 }: DeparturesOptions,
  signal: AbortSignal,
): Promise<Departures> {
  const last = until ?? (await client.kv.list(keys, { limit: 1, codec: bytesCodec, signal })).revision;
  const since = last >= maxRevisions ? last - maxRevisions + 1n : 1n;
  const collect = async (first: bigint): Promise<Omit<Departures, "isCompactedBefore">> => {
    const departures: Departure[] = [];
    let sinceRevision = first;
    await replayEvents(client, keys, { first, last, signal, only: "delete", previous: true }, (event) => {
      if (event.type !== "delete") return;
      departures.push({ key: event.key, revision: event.modRevision, last: event.previous });
      if (departures.length > maxDepartures) sinceRevision = departures.shift()!.revision + 1n;
    });
    return { departures: departures.reverse(), sinceRevision };
  };
  try {
    return { ...(await collect(since)), isCompactedBefore: false };
  } catch (error) {
    if (!(error instanceof CompactedError) || error.compactRevision === undefined) throw error;
    const compacted = error.compactRevision;
    if (compacted > last) return { departures: [], sinceRevision: last + 1n, isCompactedBefore: true };
    const found = await collect(compacted);
    return { ...found, isCompactedBefore: found.sinceRevision === compacted };
  }
}

interface ReplayOptions {
  readonly first: bigint;
  readonly last: bigint;
  readonly signal: AbortSignal;
  readonly only?: "delete";
  readonly previous?: boolean;
}

/**
 * Calls `onEvent` for the events from revision `first` to `last`, in order. Use a client from {@link withOwnClient}.
 * @throws CompactedError
 */
export async function replayEvents(
  client: Client,
  keys: KeyOrRange,
  { first, last, ...filters }: ReplayOptions,
  onEvent: (event: WatchEvent<Uint8Array>) => void,
): Promise<void> {
  const options = { ...filters, codec: bytesCodec, startRevision: first, progress: true, resync: "error" } as const;
  await using watch = client.watch<Uint8Array>(keys, options);
  void pollProgress(watch, filters.signal);
  for await (const { revision, events } of watch) {
    for (const event of events) if (event.modRevision <= last) onEvent(event);
    if (revision >= last) break;
  }
}

async function pollProgress(watch: Watch<Uint8Array>, signal: AbortSignal): Promise<void> {
  while (!watch.isEnded) {
    watch.requestProgress();
    await sleepUnref(systemClock, progressIntervalMs, signal);
  }
}
