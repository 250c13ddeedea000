// Reads the recent revisions that changed a range of keys. A watch can only run forwards, so it replays windows that
// grow towards the past until enough revisions are found.
import { type Client, CompactedError, type KeyRange } from "../../sdk/index.ts";
import { withAttributions } from "./attribution.ts";
import { replayEvents, withOwnClient } from "./deleted-keys.ts";
import type { Attribution } from "./history-types.ts";

/** The changes of one revision within the range. */
export interface RangeChange {
  readonly revision: number;
  readonly puts: number;
  readonly deletes: number;
  /** The first changed keys, at most ten. */
  readonly keys: readonly string[];
  readonly attribution?: Attribution;
}

export interface RangeHistory {
  /** Newest first. */
  readonly changes: readonly RangeChange[];
  /** Why the list ends; see `KeyHistory.before`. */
  readonly before: "nothing" | "compacted" | "more";
}

export interface RangeHistoryOptions {
  /** Last revision to report. Default: the current revision. */
  readonly until?: bigint | undefined;
  readonly maxChanges: number;
  /** Time limit of the whole search. */
  readonly timeoutMs: number;
  readonly signal?: AbortSignal | undefined;
  /** Called with the oldest revision that has been searched, and the newest. */
  readonly onProgress?: (oldest: bigint, newest: bigint) => void;
}

type Found = { revision: number; puts: number; deletes: number; keys: string[]; firstKey: Uint8Array };

const maxKeys = 10;

/** @throws CompactedError if `until` is compacted. */
export async function readRangeHistory(
  client: Client,
  range: KeyRange,
  options: RangeHistoryOptions,
): Promise<RangeHistory> {
  const { until, maxChanges, signal } = options;
  const { revision } = await client.kv.list(range, { limit: 1, signal, ...(until ? { revision: until } : {}) });
  const { found, before } = await withOwnClient(client, options, (own, limit) =>
    search(own, range, until || revision, options, limit),
  );
  const changes = await withAttributions(client, found.slice(0, maxChanges), ({ firstKey }) => firstKey, signal);
  return { changes: changes.map(({ firstKey: _, ...change }) => change), before };
}

async function search(
  client: Client,
  range: KeyRange,
  newest: bigint,
  { maxChanges, onProgress }: RangeHistoryOptions,
  signal: AbortSignal,
): Promise<{ readonly found: readonly Found[]; readonly before: RangeHistory["before"] }> {
  const found: Found[] = [];
  let oldest = 1n;
  for (let last = newest, size = BigInt(maxChanges + 1); last >= oldest && found.length <= maxChanges;) {
    const first = last - size < oldest ? oldest : last - size + 1n;
    const window: Found[] = [];
    try {
      await replayEvents(client, range, { first, last, signal }, ({ type, key, keyBytes, modRevision }) => {
        const revision = Number(modRevision);
        if (window.at(-1)?.revision !== revision) {
          window.push({ revision, puts: 0, deletes: 0, keys: [], firstKey: keyBytes });
          if (window.length > maxChanges + 1) window.shift();
        }
        const change = window.at(-1) as Found;
        change[type === "delete" ? "deletes" : "puts"]++;
        if (change.keys.length < maxKeys) change.keys.push(key);
      });
    } catch (error) {
      if (!(error instanceof CompactedError) || (error.compactRevision ?? 0n) <= oldest) throw error;
      oldest = error.compactRevision as bigint;
      continue;
    }
    found.push(...window.reverse());
    onProgress?.(first, newest);
    last = first - 1n;
    size *= 8n;
  }
  return { found, before: found.length > maxChanges ? "more" : oldest > 1n ? "compacted" : "nothing" };
}
