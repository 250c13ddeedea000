// Incrementally reads the keys attached to a lease, as of a single revision, while other commands are applied.

import type { ByteString } from "../../../../lib/bytes/byte-string.ts";
import { compareKeys } from "../../../../lib/bytes/byte-string.ts";
import { KeyValueBlocks } from "../mvcc/key-value-blocks.ts";
import type { MvccStore } from "../mvcc/mvcc-store.ts";
import { sortInSteps } from "../sort-in-steps.ts";
import type { Steps, WorkBudget } from "../work-budget.ts";
import type { LeaseStore } from "./lease-store.ts";

/** Field number of `keys` in LeaseTimeToLiveResponse. */
const keysField = 5;

export interface LeaseKeysSource {
  readonly mvcc: MvccStore;
  readonly leases: LeaseStore;
  /** Whether the tables contain writes of a partially applied command. */
  readonly isStepping: boolean;
}

/** Returns the keys in byte order, encoded as response fields. */
export function* readLeaseKeys(source: LeaseKeysSource, id: bigint, budget: WorkBudget): Steps<KeyValueBlocks> {
  const { mvcc, leases } = source;
  while (source.isStepping) yield;
  const revision = mvcc.currentRevision;
  const detached = leases.trackDetached(id);
  let keys: readonly ByteString[];
  try {
    keys = yield* leases.keysOf(id, budget);
  } finally {
    detached.stop();
  }
  const isSame = mvcc.isAtCommandBoundary && mvcc.tableRevision === revision;
  if (detached.keys.size > 0) keys = yield* sortInSteps([...new Set([...keys, ...detached.keys])], compareKeys, budget);
  const response = new KeyValueBlocks(keysField, budget);
  for (const key of keys) {
    if (isSame || mvcc.versionAt(key, revision)?.lease === id) response.addKey(key);
    if (budget.spend(1)) yield;
  }
  return response;
}
