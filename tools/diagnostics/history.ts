// Reads the history of a key, back to the last compaction. The result is JSON-serializable.

import { isUtf8 } from "node:buffer";
import { asBuffer } from "../../lib/bytes/byte-string.ts";
import { formatLeaseId } from "../../sdk/for-recipes.ts";
import { bytesCodec, type Client, type Key, type KeyValue } from "../../sdk/index.ts";
import { withAttributions } from "./attribution.ts";
import { ignoreCodes } from "./client-errors.ts";
import { type Departures, readDepartures } from "./deleted-keys.ts";
import type { KeyHistory, KeyVersion, StoredValue } from "./history-types.ts";

export interface HistoryOptions {
  readonly signal?: AbortSignal | undefined;
  /** Default 50. */
  readonly maxVersions?: number;
  /** Limit on the total size of the values. The newest version is always included. Default: 1 MiB. */
  readonly maxBytes?: number;
  /**
   * Stop at the key's most recent creation. Searching further makes the member scan the revisions of all keys. Default:
   * false.
   */
  readonly onlySinceCreation?: boolean;
  /** Start at this revision. Default, or 0: the current revision. */
  readonly until?: bigint;
  /** If set, all history is searched for deletions, within this time. Default: only the last 10,000 revisions. */
  readonly fullSearchTimeoutMs?: number;
}

/** Reads the versions of a key, including deletions and the versions before them. */
export async function readHistory(client: Client, key: Key, options: HistoryOptions = {}): Promise<KeyHistory> {
  const history = await readVersions(client, key, options);
  return { ...history, versions: await withAttributions(client, history.versions, () => key, options.signal) };
}

async function readVersions(client: Client, key: Key, options: HistoryOptions): Promise<KeyHistory> {
  const { signal, until, maxVersions = 50, maxBytes = 1024 * 1024, onlySinceCreation = false } = options;
  const versions: KeyVersion[] = [];
  let size = 0;
  const result = (before: KeyHistory["before"]): KeyHistory => ({ key: textOf(key), versions, before });
  /** Appends a version if it is within the limits. */
  const add = (version: KeyVersion): boolean => {
    size += version.kind === "put" ? version.value.bytes : 0;
    const fits = versions.length < maxVersions && (size <= maxBytes || versions.length === 0);
    if (fits) versions.push(version);
    return fits;
  };

  const { items, revision } = await client.kv.list(key, {
    codec: bytesCodec,
    signal,
    ...(until ? { revision: until } : {}),
  });
  let current = items[0];
  /** The revision from which to search backwards for the previous deletion. */
  let absentAt = until || revision;
  let deletions: Departures | undefined;
  for (;;) {
    while (current !== undefined) {
      if (!add(putOf(current))) return result("more");
      absentAt = current.modRevision - 1n;
      if (current.version === 1n) break;
      current = await client.kv
        .get(key, { codec: bytesCodec, revision: absentAt, signal })
        .catch(ignoreCodes("COMPACTED"));
      if (current === undefined) return result("compacted");
    }
    if (absentAt < 1n) return result("nothing");
    if (onlySinceCreation) return result("unknown");
    deletions ??= await findDeletions(client, key, absentAt, options);
    const deletion = deletions.departures.find(({ revision }) => revision <= absentAt);
    if (deletion === undefined) {
      if (deletions.isCompactedBefore) return result("compacted");
      return result(deletions.sinceRevision > 1n ? "unknown" : "nothing");
    }
    if (!add({ kind: "delete", revision: Number(deletion.revision) })) return result("more");
    if (deletion.last === undefined) return result("compacted");
    current = deletion.last;
  }
}

function findDeletions(
  client: Client,
  key: Key,
  until: bigint,
  { signal, maxVersions = 50, fullSearchTimeoutMs: timeoutMs }: HistoryOptions,
): Promise<Departures> {
  const search = timeoutMs === undefined ? {} : { maxRevisions: until, maxDepartures: maxVersions + 1, timeoutMs };
  return readDepartures(client, key, { until, signal, ...search });
}

function putOf({ modRevision, version, value, leaseId }: KeyValue<Uint8Array>): KeyVersion {
  return {
    kind: "put",
    revision: Number(modRevision),
    version: Number(version),
    value: storedValue(value),
    leaseId: leaseId === 0n ? undefined : formatLeaseId(leaseId),
  };
}

export function storedValue(value: Uint8Array): StoredValue {
  const encoding = isUtf8(value) ? "utf-8" : "base64";
  return { text: asBuffer(value).toString(encoding), encoding, bytes: value.length };
}

const textOf = (key: Key): string => (typeof key === "string" ? key : new TextDecoder().decode(key));
