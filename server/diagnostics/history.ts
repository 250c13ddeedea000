// Reads the history of a key, back to the last compaction. The result is JSON-serializable.

import { bytesCodec, type Client, CompactedError, type Key, type KeyValue } from "../../sdk/index.ts";
import { formatLeaseId } from "../../sdk/internal.ts";
import { type Attribution, withAttributions } from "./attribution.ts";
import { type Departure, readDepartures } from "./deleted-keys.ts";

/** A value as UTF-8 text, or as base64 if it is not valid UTF-8. */
export interface StoredValue {
  readonly text: string;
  readonly encoding: "utf-8" | "base64";
  readonly bytes: number;
}

/** A put or deletion of the key. */
export type KeyVersion = { readonly attribution?: Attribution } & (
  | {
      readonly kind: "put";
      readonly revision: number;
      /** 1 for the put that created the key. */
      readonly version: number;
      readonly value: StoredValue;
      /** Hexadecimal; `undefined` for none. */
      readonly leaseId: string | undefined;
    }
  | { readonly kind: "delete"; readonly revision: number }
);

export interface KeyHistory {
  readonly key: string;
  /** Newest first, starting with the current state. */
  readonly versions: readonly KeyVersion[];
  /**
   * Why the list ends:
   * - `nothing`: it covers the key's whole history;
   * - `compacted`: earlier revisions were compacted;
   * - `more`: the limit on versions or bytes was reached;
   * - `unknown`: the key did not exist immediately before, and earlier history was not searched.
   */
  readonly before: "nothing" | "compacted" | "more" | "unknown";
}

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
  let deletions: PastDeletions | undefined;
  for (;;) {
    while (current !== undefined) {
      if (!add(putOf(current))) return result("more");
      absentAt = current.modRevision - 1n;
      if (current.version === 1n) break;
      current = await readAt(client, key, absentAt, signal);
      if (current === undefined) return result("compacted");
    }
    if (absentAt < 1n) return result("nothing");
    if (onlySinceCreation) return result("unknown");
    deletions ??= await findDeletions(client, key, absentAt, options);
    const deletion = deletions.departures.find(({ revision }) => revision <= absentAt);
    if (deletion === undefined) return result(deletions.before);
    if (!add({ kind: "delete", revision: Number(deletion.revision) })) return result("more");
    if (deletion.last === undefined) return result("compacted");
    current = deletion.last;
  }
}

interface PastDeletions {
  readonly departures: readonly Departure[];
  readonly before: "nothing" | "compacted" | "unknown";
}

async function findDeletions(
  client: Client,
  key: Key,
  until: bigint,
  { signal, maxVersions = 50, fullSearchTimeoutMs: timeoutMs }: HistoryOptions,
): Promise<PastDeletions> {
  const search = timeoutMs === undefined ? {} : { maxRevisions: until, maxDepartures: maxVersions + 1, timeoutMs };
  const { departures, sinceRevision, isCompactedBefore } = await readDepartures(client, key, {
    until,
    signal,
    ...search,
  });
  return { departures, before: isCompactedBefore ? "compacted" : sinceRevision > 1n ? "unknown" : "nothing" };
}

/** Returns `undefined` if the revision was compacted. */
async function readAt(
  client: Client,
  key: Key,
  revision: bigint,
  signal: AbortSignal | undefined,
): Promise<KeyValue<Uint8Array> | undefined> {
  try {
    return await client.kv.get(key, { codec: bytesCodec, revision, signal });
  } catch (error) {
    if (error instanceof CompactedError) return undefined;
    throw error;
  }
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

const strict = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

export function storedValue(value: Uint8Array): StoredValue {
  try {
    return { text: strict.decode(value), encoding: "utf-8", bytes: value.length };
  } catch {
    return { text: Buffer.from(value).toString("base64"), encoding: "base64", bytes: value.length };
  }
}

const textOf = (key: Key): string => (typeof key === "string" ? key : new TextDecoder().decode(key));
