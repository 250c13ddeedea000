// Keys that are gone, as the store still remembers them. A read at an older revision shows a key only to whoever knows when
// it was there; the deletions tell when that was. They come from a watch that begins in the past and ends at the present.
import { bytes, type Client, CompactedError, type KeyOrRange, type KeyValue, type Watch } from "../../sdk/index.ts";
import { sleep } from "../lib/sleep.ts";
import { systemClock } from "../lib/system-clock.ts";

/** A key that was deleted, or whose lease ended. */
export interface Departure {
  readonly key: string;
  /** Revision of the deletion. */
  readonly revision: bigint;
  /** What it was until then; `undefined` where that is compacted. */
  readonly last: KeyValue<Uint8Array> | undefined;
}

export interface Departures {
  /** Newest first. */
  readonly departures: readonly Departure[];
  /** Everything from this revision on was looked at. */
  readonly sinceRevision: bigint;
  /** What lies before is compacted; otherwise nobody has looked there. */
  readonly isCompactedBefore: boolean;
}

export interface DeparturesOptions {
  readonly signal?: AbortSignal | undefined;
  /** The revision to look back from: what was deleted then or before. Default: now. */
  readonly until?: bigint;
  /** Revisions to look at. The member reads all of them, whatever their keys. Default 10,000. */
  readonly revisionsMax?: bigint;
  /** Newest ones to keep. Default 100. */
  readonly departuresMax?: number;
  /** Time it may take. Default 5 s. */
  readonly timeoutMs?: number;
}

/** A member tells how far a watch has come only once it has caught up, so it is asked again until then. */
const askAgainMs = 40;

/**
 * The latest deletions in a range. Rejects when the member does not say in time that this was all.
 *
 * A member tells how far it is only for all watches of a client together, and etcd not at all while one of them begins at a
 * revision that is still to come. So this asks over a connection of its own.
 */
export async function readDepartures(
  client: Client,
  keys: KeyOrRange,
  options: DeparturesOptions = {},
): Promise<Departures> {
  const { signal, timeoutMs = 5000 } = options;
  signal?.throwIfAborted();
  const over = new AbortController();
  const end = (): void => over.abort(signal?.reason);
  signal?.addEventListener("abort", end, { once: true });
  const timer = systemClock.setTimer(timeoutMs, () => over.abort(new Error("the member does not catch up")));
  const own = client.clone({ connectTimeout: timeoutMs });
  try {
    return await lookBack(own, keys, options, over.signal);
  } finally {
    timer.cancel();
    signal?.removeEventListener("abort", end);
    over.abort();
    await own.close();
  }
}

async function lookBack(
  client: Client,
  keys: KeyOrRange,
  { until, revisionsMax = 10_000n, departuresMax = 100 }: DeparturesOptions,
  signal: AbortSignal,
): Promise<Departures> {
  const last = until ?? (await client.kv.list(keys, { limit: 1, codec: bytes, signal })).revision;
  const since = last >= revisionsMax ? last - revisionsMax + 1n : 1n;
  try {
    return { ...(await collect(client, keys, since, last, departuresMax, signal)), isCompactedBefore: false };
  } catch (error) {
    if (!(error instanceof CompactedError) || error.compactRevision === undefined) throw error;
    const compacted = error.compactRevision;
    if (compacted > last) return { departures: [], sinceRevision: last + 1n, isCompactedBefore: true };
    const found = await collect(client, keys, compacted, last, departuresMax, signal);
    return { ...found, isCompactedBefore: found.sinceRevision === compacted };
  }
}

async function collect(
  client: Client,
  keys: KeyOrRange,
  startRevision: bigint,
  last: bigint,
  most: number,
  signal: AbortSignal,
): Promise<Omit<Departures, "isCompactedBefore">> {
  const departures: Departure[] = [];
  let sinceRevision = startRevision;
  const options = { codec: bytes, only: "delete", previous: true, progress: true, resync: "error" } as const;
  await using watch = client.watch<Uint8Array>(keys, { ...options, startRevision, signal });
  void askHowFar(watch, signal);
  for await (const { revision, events } of watch) {
    for (const event of events) {
      if (event.type !== "delete" || event.modRevision > last) continue;
      departures.push({ key: event.key, revision: event.modRevision, last: event.previous });
      if (departures.length > most) sinceRevision = departures.shift()!.revision + 1n;
    }
    if (revision >= last) break;
  }
  return { departures: departures.reverse(), sinceRevision };
}

async function askHowFar(watch: Watch<Uint8Array>, signal: AbortSignal): Promise<void> {
  while (!watch.isEnded) {
    watch.requestProgress();
    await sleep(systemClock, askAgainMs, signal);
  }
}
