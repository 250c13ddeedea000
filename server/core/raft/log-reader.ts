// Raft's read-only view of the durable log, implemented by the WAL and by an in-memory log in tests. Writes leave Raft
// as `Save` values (ready.ts) and are acknowledged through `onSaved`.
import type { Entry, SnapshotMeta } from "./types.ts";

/**
 * Reason why a range of the log cannot be read.
 * - `compacted`: the entries were discarded and are covered by a snapshot.
 * - `unavailable`: the entries are temporarily unreadable. Raft retries later.
 */
export type LogGap = "compacted" | "unavailable";

/**
 * Synchronous access to the durable log; recent entries should be served from memory. Raft reads an index only after
 * `onSaved` for the save that contained it. The result may change only through compaction.
 */
export interface LogReader {
  /** Index of the oldest readable entry: one past the last compacted entry or snapshot, or 1 for a new log. */
  firstIndex(): number;
  /**
   * Index of the newest durable entry, or `firstIndex() - 1` if there is none. Called once, when the node is created.
   */
  lastIndex(): number;
  /** Term of an entry. Available from `firstIndex() - 1` on; the term of index 0 is 0. */
  term(index: number): number | LogGap;
  /**
   * Returns consecutive entries in [low, high), limited to `maxBytes` as measured by `entrySizeBytes`, but always at
   * least one. All unapplied entries must be readable when the node is created.
   * @param maxReads Also limits the number of disk reads.
   */
  entries(low: number, high: number, maxBytes: number, maxReads?: number): readonly Entry[] | LogGap;
  /**
   * Returns a snapshot that can be sent now, or undefined if there is none. Its index must be at least `firstIndex() -
   * 1`. It should reflect the latest applied state, because a snapshot that predates a member is not sent to that
   * member.
   */
  snapshot(): SnapshotMeta | undefined;
}
