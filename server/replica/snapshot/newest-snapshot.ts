// Adapts the WAL to Raft's `LogReader`. Snapshots are not stored; the one to send is always the current state.

import type { LogReader } from "../../raft/log-reader.ts";
import type { SnapshotMeta } from "../../raft/types.ts";
import type { Wal } from "../../wal/wal.ts";

/** @param snapshot Returns the position of the current state, or undefined while it cannot be read. */
export function withNewestSnapshot(log: Wal, snapshot: () => SnapshotMeta | undefined): LogReader {
  return {
    firstIndex: () => log.firstIndex(),
    lastIndex: () => log.lastIndex(),
    term: (index) => log.term(index),
    entries: (low, high, bytesMax) => log.entries(low, high, bytesMax),
    snapshot,
  };
}
