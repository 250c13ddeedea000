// Request and response types of the keys API.
import type { StoredValue } from "../../diagnostics/history-types.ts";

export type { KeyHistory, KeyVersion, StoredValue } from "../../diagnostics/history-types.ts";

/**
 * Lossless string form of a key: the key itself if it is valid UTF-8, otherwise `base64url:` followed by its encoded
 * bytes.
 */
export type KeyId = string;

/** A key with its single-line display name, in which control characters and invalid bytes are escaped. */
export interface NamedKey {
  readonly id: KeyId;
  readonly name: string;
}

/** A direct child of a prefix: either a key or a child prefix, whose ID ends with a slash. */
export interface TreeEntry extends NamedKey {
  readonly isPrefix: boolean;
}

export interface ChildrenPage {
  readonly entries: readonly TreeEntry[];
  /** Start of the next page; absent on the last page. */
  readonly next?: string;
  /** True if the user cannot read the whole prefix. `entries` then lists the readable keys and prefixes. */
  readonly isLimited?: boolean;
}

export interface KeyPage {
  readonly keys: readonly NamedKey[];
  readonly next?: string;
}

/** One message of a search stream. */
export interface SearchUpdate {
  readonly found: readonly NamedKey[];
  /** Number of keys scanned so far, out of `total`. */
  readonly searched: number;
  readonly total: number;
  /** Set in the last message: `all` if every key was scanned, `full` if the result limit was reached. */
  readonly end?: "all" | "full";
}

export interface StoredKey extends NamedKey {
  readonly value: StoredValue;
  readonly createRevision: number;
  readonly modRevision: number;
  /** Number of writes since the key was created. */
  readonly version: number;
  /** In hex; absent if the key has no lease. */
  readonly leaseId?: string;
  /** Remaining TTL of the lease. */
  readonly leaseRemainingMs?: number;
  /** The value converted to JSON, if it is YAML. */
  readonly yaml?: string;
  /** Set if the key is a record of a recipe. The console does not edit those. */
  readonly owner?: RecordOwner;
}

export interface RecordOwner {
  /** Such as `queue mails`. */
  readonly description: string;
  /** How to change the recipe properly. */
  readonly remedy: string;
}

/** Puts a key if its mod revision equals `revision`. Use 0 to create a key. */
export interface PutRequest {
  /** ID of an existing key. For a new key, send the text that the user entered as `name` instead. */
  readonly key?: KeyId;
  readonly name?: string;
  readonly value: Pick<StoredValue, "text" | "encoding">;
  readonly revision: number;
  /** The lease to attach the key to, in hex. Default: the key keeps its lease. */
  readonly leaseId?: string | undefined;
}

export interface PutResponse extends NamedKey {
  readonly revision: number;
}

/** Details of a `CONFLICT` error: the current key, or `null` if it was deleted. */
export interface Conflict {
  readonly current: StoredKey | null;
}

export interface DeleteRequest {
  readonly key: KeyId;
  readonly revision: number;
  /** Required for a record of a recipe. Set it if the user was told so. */
  readonly withRecords?: boolean;
}

export interface PrefixSize extends NamedKey {
  readonly keys: number;
  readonly revision: number;
  /** On request, the recipe that the prefix has only a part of. */
  readonly owner?: RecordOwner;
}

/** Deletes one page of keys under a prefix, starting at `from`. Keys modified after `revision` are skipped. */
export interface DeleteBatchRequest {
  readonly prefix: KeyId;
  readonly revision: number;
  readonly from?: string;
  /** Required for a part of a recipe. Set it if the user was told so. */
  readonly withRecords?: boolean;
}

export interface DeleteBatchResponse {
  readonly deleted: number;
  /** Number of keys skipped because they were modified. */
  readonly kept: number;
  readonly next?: string;
}

/** One message of a watch stream. */
export interface WatchUpdate {
  readonly changes: readonly KeyChange[];
  /** Number of events dropped since the previous message. */
  readonly left: number;
  /** False while the watch is disconnected. Missed events are delivered after it reconnects. */
  readonly isLive: boolean;
}

export interface KeyChange extends NamedKey {
  readonly kind: "create" | "update" | "delete";
  readonly revision: number;
  /** A truncated preview of the value. */
  readonly value?: string;
  readonly bytes?: number;
}

/** The mod revision of a key, or 0 if the key does not exist. */
export interface KeyRevision extends Pick<StoredKey, "leaseRemainingMs"> {
  readonly revision: number;
}
