// What a key was before, as far back as the store remembers. Plain data that JSON can hold.
import { bytes, type Client, CompactedError, formatLeaseId, type Key, type KeyValue } from "../../sdk/index.ts";
import { type Departure, readDepartures } from "./deleted-keys.ts";

/** A value as text, or in base64 where it is none. */
export interface StoredValue {
  readonly text: string;
  readonly encoding: "utf-8" | "base64";
  readonly bytes: number;
}

/** One thing that happened to the key. */
export type KeyVersion =
  | {
      readonly kind: "put";
      readonly revision: number;
      /** 1 for the put that created the key. */
      readonly version: number;
      readonly value: StoredValue;
      /** Hexadecimal; `undefined` for none. */
      readonly leaseId: string | undefined;
    }
  | { readonly kind: "delete"; readonly revision: number };

export interface KeyHistory {
  readonly key: string;
  /** Newest first. The first one is how the key is now. */
  readonly versions: readonly KeyVersion[];
  /**
   * What lies before the last of them:
   * - `nothing`: the whole history of the store was looked at;
   * - `compacted`: the store has forgotten it;
   * - `more`: there is more than was asked for;
   * - `unknown`: the key did not exist right before, and whether it did earlier would take reading more history.
   */
  readonly before: "nothing" | "compacted" | "more" | "unknown";
}

export interface HistoryOptions {
  readonly signal?: AbortSignal | undefined;
  /** Default 50. */
  readonly versionsMax?: number;
  /** Bytes of values in all; the newest version is there whatever its size. Default 1 MiB. */
  readonly bytesMax?: number;
  /**
   * Only go back to where the key was created last. What was before takes the member through all changes of a while, whatever their
   * keys. Default false.
   */
  readonly onlySinceCreation?: boolean;
}

/** Reads the versions of a key, deletions and what was there before them included. */
export async function readHistory(client: Client, key: Key, options: HistoryOptions = {}): Promise<KeyHistory> {
  const { signal, versionsMax = 50, bytesMax = 1024 * 1024, onlySinceCreation = false } = options;
  const versions: KeyVersion[] = [];
  let size = 0;
  const result = (before: KeyHistory["before"]): KeyHistory => ({ key: textOf(key), versions, before });
  /** Takes a version in if there is room left. */
  const add = (version: KeyVersion): boolean => {
    size += version.kind === "put" ? version.value.bytes : 0;
    const fits = versions.length < versionsMax && (size <= bytesMax || versions.length === 0);
    if (fits) versions.push(version);
    return fits;
  };

  const { items, revision: now } = await client.kv.list(key, { codec: bytes, signal });
  let current = items[0];
  /** The key did not exist right before this revision, or right before the end of this one. */
  let absentAt = now;
  let graves: Graves | undefined;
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
    graves ??= await findGraves(client, key, absentAt, signal);
    const grave = graves.departures.find(({ revision }) => revision <= absentAt);
    if (grave === undefined) return result(graves.before);
    if (!add({ kind: "delete", revision: Number(grave.revision) })) return result("more");
    if (grave.last === undefined) return result("compacted");
    current = grave.last;
  }
}

interface Graves {
  readonly departures: readonly Departure[];
  readonly before: "nothing" | "compacted" | "unknown";
}

async function findGraves(client: Client, key: Key, until: bigint, signal: AbortSignal | undefined): Promise<Graves> {
  const { departures, sinceRevision, isCompactedBefore } = await readDepartures(client, key, { until, signal });
  return { departures, before: isCompactedBefore ? "compacted" : sinceRevision > 1n ? "unknown" : "nothing" };
}

/** `undefined` where the store has forgotten that revision. */
async function readAt(
  client: Client,
  key: Key,
  revision: bigint,
  signal: AbortSignal | undefined,
): Promise<KeyValue<Uint8Array> | undefined> {
  try {
    return await client.kv.get(key, { codec: bytes, revision, signal });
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
