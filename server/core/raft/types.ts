// Raft's value types: entries, hard state, configuration, snapshots and roles. They are immutable and shared without
// copying. Serialization is left to the codecs of the WAL and the peer transport.

/** A member ID. 0 is not a valid ID. */
export type MemberId = bigint;

/** Raft appends one `no-op` entry at the start of each term. The application skips those. */
export type EntryKind = "normal" | "conf-change" | "no-op";

/** A log entry. Indexes start at 1 and are consecutive; terms never decrease along the log. */
export type Entry = {
  readonly term: number;
  readonly index: number;
  readonly kind: EntryKind;
  /** Application data for `normal`, an encoded change for `conf-change` (conf-change-codec.ts), empty for `no-op`. */
  readonly data: Uint8Array;
};

/**
 * Identifies an entry. Two logs that contain the same ID are identical up to that entry (Raft §5.3, Log Matching). `{
 * index: 0, term: 0 }` is the position before the first entry.
 */
export type EntryId = { readonly index: number; readonly term: number };

/** The state that must survive a crash (Raft figure 2, "persistent state"), plus the commit index. */
export type HardState = {
  readonly term: number;
  /** The candidate that this member voted for in `term`. */
  readonly vote: MemberId | undefined;
  /** A lower bound for the commit index. */
  readonly commit: number;
};

/** The cluster configuration at some applied index. Each list is sorted and has no duplicates. */
export type ConfState = {
  readonly voters: readonly MemberId[];
  /** Members that replicate the log but do not count toward quorums. Disjoint from `voters`. */
  readonly learners: readonly MemberId[];
};

/** Metadata of a snapshot of the state after applying `index`. The snapshot's data never passes through Raft. */
export type SnapshotMeta = EntryId & { readonly confState: ConfState };

export type Role = "follower" | "pre-candidate" | "candidate" | "leader";

/** The node's current role, term and leader. Not persisted. */
export type RoleState = { readonly role: Role; readonly term: number; readonly leader: MemberId | undefined };

export const noEntryId: EntryId = { index: 0, term: 0 };

export const emptyConfState: ConfState = { voters: [], learners: [] };

export const emptyHardState: HardState = { term: 0, vote: undefined, commit: 0 };

export const noBytes: Uint8Array = new Uint8Array(0);

/** Size of an entry for all byte limits: its data plus a fixed overhead, so that empty entries count too. */
export function entrySizeBytes(entry: { readonly data: Uint8Array }): number {
  return entry.data.length + entryOverheadBytes;
}

/** Approximate size of an entry's term, index, kind and framing on the wire and on disk. */
export const entryOverheadBytes = 24;
