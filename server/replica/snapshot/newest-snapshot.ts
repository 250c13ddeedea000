// Adapts the WAL to Raft's `LogReader`. Snapshots are not stored; the one to send is always the current state.

import type { LogReader } from "../../raft/log-reader.ts";
import type { SnapshotMeta } from "../../raft/types.ts";
import type { Wal } from "../../wal/wal.ts";

/** @param snapshot Returns the position of the current state, or undefined while it cannot be read. */
export function withNewestSnapshot(wal: Wal, snapshot: () => SnapshotMeta | undefined): LogReader {
  return {
    firstIndex: () => wal.firstIndex(),
    lastIndex: () => wal.lastIndex(),
    term: (index) => wal.term(index),
    entries: (low, high, bytesMax) => wal.entries(low, high, bytesMax),
    snapshot,
  };
}
