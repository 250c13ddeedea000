// The public types of stored keys, and their conversion from protobuf messages.

import { isPromiseLike, mapMaybe } from "../../lib/async/maybe-promise.ts";
import type { ResponseHeader } from "../../proto/gen/etcdserverpb/rpc.ts";
import type { KeyValue as WireKeyValue } from "../../proto/gen/mvccpb/kv.ts";
import { type Codec, decodeValue } from "./codec.ts";
import { keyText } from "./keys.ts";

/** etcd's `ResponseHeader`: the responding member and the store revision. */
export interface Header {
  readonly clusterId: bigint;
  readonly memberId: bigint;
  /** The store revision when the request was served. For a write, the revision of that write. */
  readonly revision: bigint;
  readonly raftTerm: bigint;
}

/**
 * One version of a key, as returned by a keys-only read. It has no lease ID, because etcd 3.7 omits the lease from
 * these reads. Use `get`, `list` or `scan` to obtain {@link KeyValue.leaseId}.
 */
export interface KeyInfo {
  /** The key as a string, without the namespace. Invalid UTF-8 appears as U+FFFD; see `keyBytes`. */
  readonly key: string;
  /** The key as bytes, without the namespace. */
  readonly keyBytes: Uint8Array;
  /** The revision at which the key was created. It changes if the key is deleted and created again. */
  readonly createRevision: bigint;
  /** The revision of the key's last modification. */
  readonly modRevision: bigint;
  /** Number of puts since the key was created, 1 for a new one. */
  readonly version: bigint;
}

/** One version of one key. */
export interface KeyValue<T = string> extends KeyInfo {
  readonly value: T;
  /** ID of the lease that the key is attached to, or `0n` if it has none. */
  readonly leaseId: bigint;
}

/** The codec for values, and the length of the namespace prefix to strip from keys. */
export interface ReadContext<T> {
  readonly codec: Codec<T, never>;
  readonly namespaceLength: number;
}

const emptyHeader: Header = { clusterId: 0n, memberId: 0n, revision: 0n, raftTerm: 0n };

export const toHeader = (header: ResponseHeader | undefined): Header => header ?? emptyHeader;

export function toKeyInfo(wire: WireKeyValue, namespaceLength: number): KeyInfo {
  const key = namespaceLength === 0 ? wire.key : wire.key.subarray(namespaceLength);
  return {
    key: keyText(key),
    keyBytes: new Uint8Array(key),
    createRevision: wire.createRevision,
    modRevision: wire.modRevision,
    version: wire.version,
  };
}

/** Decodes one key-value pair. Returns a promise only if the codec does. */
export function toKeyValue<T>(wire: WireKeyValue, context: ReadContext<T>): KeyValue<T> | Promise<KeyValue<T>> {
  const { key, keyBytes, createRevision, modRevision, version } = toKeyInfo(wire, context.namespaceLength);
  const leaseId = wire.lease;
  const decoded = decodeValue(context.codec, wire.value, key);
  return mapMaybe(decoded, (value) => ({ key, keyBytes, createRevision, modRevision, version, leaseId, value }));
}

export function toKeyValues<T>(
  wires: readonly WireKeyValue[],
  context: ReadContext<T>,
): readonly KeyValue<T>[] | Promise<readonly KeyValue<T>[]> {
  const items = wires.map((wire) => toKeyValue(wire, context));
  return items.some(isPromiseLike) ? Promise.all(items) : (items as readonly KeyValue<T>[]);
}
