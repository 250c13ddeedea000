// The log as raft reads it. A snapshot that could be sent is always the newest state: none is kept.

import type { LogReader } from "../../raft/log-reader.ts";
import type { SnapshotMeta } from "../../raft/types.ts";
import type { LogStore } from "../../wal/log-store.ts";

/** @param snapshot What the state stands for now; undefined while it must not be read. */
export function withNewestSnapshot(log: LogStore, snapshot: () => SnapshotMeta | undefined): LogReader {
  return {
    firstIndex: () => log.firstIndex(),
    lastIndex: () => log.lastIndex(),
    term: (index) => log.term(index),
    entries: (low, high, bytesMax) => log.entries(low, high, bytesMax),
    snapshot,
  };
}
