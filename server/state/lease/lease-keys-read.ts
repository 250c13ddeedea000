// The keys of a lease as they were at one revision, read in steps while other commands are applied.
import type { ByteString } from "../../lib/byte-string.ts";
import { KeyValueBlocks } from "../mvcc/key-value-blocks.ts";
import type { MvccStore } from "../mvcc/mvcc-store.ts";
import { sortInSteps } from "../sort-in-steps.ts";
import type { Steps, WorkBudget } from "../work-budget.ts";
import { compareKeys, type LeaseStore } from "./lease-store.ts";

/** `keys` of a LeaseTimeToLiveResponse. */
const keysField = 5;

export interface LeaseKeysSource {
  readonly mvcc: MvccStore;
  readonly leases: LeaseStore;
  /** Whether the tables show what a command has done so far that is not over. */
  readonly isStepping: boolean;
}

/** In byte order, as fields of the answer. */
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
