// Reads a key with its metadata and remaining lease TTL.

import { type ByteString, byteStringFrom, bytesOf } from "../../../lib/bytes/byte-string.ts";
import { identifyRecord } from "../../../recipes/for-tools.ts";
import { formatLeaseId } from "../../../sdk/for-recipes.ts";
import { bytesCodec, type Client, type KeyValue } from "../../../sdk/index.ts";
import { ignoreCodes } from "../../diagnostics/client-errors.ts";
import { storedValue } from "../../diagnostics/index.ts";
import type { StoredKey } from "../shared/keys.ts";
import { named } from "./key-id.ts";
import { ownerOf } from "./record-guard.ts";
import { yamlAsJson } from "./yaml-value.ts";

/** Returns `undefined` if the key does not exist. */
export async function readStoredKey(
  client: Client,
  key: ByteString,
  signal: AbortSignal,
): Promise<StoredKey | undefined> {
  const found = await client.kv.get(bytesOf(key), { codec: bytesCodec, signal });
  if (found === undefined) return undefined;
  const record = await identifyRecord(client, found, { signal });
  const remaining = await readRemaining(client, found.leaseId, signal);
  return { ...storedKey(found), ...remaining, ...(record && { owner: ownerOf(record) }) };
}

export async function readRemaining(
  client: Client,
  leaseId: bigint,
  signal: AbortSignal,
): Promise<Pick<StoredKey, "leaseRemainingMs">> {
  if (leaseId === 0n) return {};
  // The lease may have expired, or have other keys that the user cannot read. Return the key without a TTL.
  const lease = await client.lease
    .timeToLive(leaseId, { signal })
    .catch(ignoreCodes("PERMISSION_DENIED", "LEASE_NOT_FOUND"));
  return lease === undefined ? {} : { leaseRemainingMs: lease.remainingMs };
}

export function storedKey(kv: KeyValue<Uint8Array>): StoredKey {
  const value = storedValue(kv.value);
  const yaml = value.encoding === "utf-8" ? yamlAsJson(value.text) : undefined;
  return {
    ...named(byteStringFrom(kv.keyBytes)),
    value,
    createRevision: Number(kv.createRevision),
    modRevision: Number(kv.modRevision),
    version: Number(kv.version),
    ...(kv.leaseId === 0n ? {} : { leaseId: formatLeaseId(kv.leaseId) }),
    ...(yaml === undefined ? {} : { yaml }),
  };
}
