// Recognizes the leases of locks, which a restore and `--force-new-cluster` revoke whatever their TTL.

import type { ByteString } from "../../../../lib/bytes/byte-string.ts";
import type { Backend } from "../../storage/backend.ts";
import { decodeKeyValue } from "../mvcc/key-value.ts";
import { decodeEventRow } from "../mvcc/record.ts";
import { eventKeyOf, revisionEnd } from "../mvcc/revision.ts";
import type { Steps } from "../work-budget.ts";
import type { LeaseStore } from "./lease-store.ts";

const batchEvents = 500;
const eventsEnd = eventKeyOf(revisionEnd, 0);

/** The message of a topic names its lease too, but that lease only limits its retention; see recipes/topic/topic.ts. */
const topicMessage = /\/messages\/n-[0-9a-f]+-[0-9a-f]{16}(?:@\d+)?$/;

/**
 * The keys of locks, elections and semaphores, etcd's and ours, have a segment with their lease ID in hexadecimal. Short,
 * explicitly chosen IDs also occur in unrelated keys, which must not be deleted.
 */
export function isLockKey(key: string, lease: bigint): boolean {
  const id = lease.toString(16);
  return id.length >= 12 && key.includes(id) && !topicMessage.test(key);
}

/**
 * Returns the leases that hold a lock, or have held one in the retained history. Reads the whole history, and yields after
 * each batch of events.
 */
export function* findLockLeases(backend: Backend, leases: LeaseStore): Steps<ReadonlySet<bigint>> {
  const ids = new Set<bigint>();
  for (let from: ByteString | undefined = eventKeyOf(0, 0); from !== undefined;) {
    from = scanBatch(backend, leases, from, ids);
    yield;
  }
  return ids;
}

/** Returns the event at which to continue. */
function scanBatch(backend: Backend, leases: LeaseStore, from: ByteString, ids: Set<bigint>): ByteString | undefined {
  let count = 0;
  for (const row of backend.scan("events", from, eventsEnd)) {
    if (count++ === batchEvents) return row.key;
    const { key, lease } = decodeKeyValue(decodeEventRow(row.key, row.value).keyValue);
    if (leases.has(lease) && isLockKey(key, lease)) ids.add(lease);
  }
  return undefined;
}
