// The contract between Raft and the application: what `RawNode.ready()` returns and what the application must do with
// it. Raft performs no I/O itself. DESIGN.md walks through one iteration.
import type { Message, ProposalRejection } from "./message.ts";
import type { Entry, HardState, RoleState, SnapshotMeta } from "./types.ts";

/**
 * State to persist. The application must complete saves in order of their IDs. It may request the next `Ready` before a
 * save is durable, and one fsync may complete several saves.
 *
 * After a crash, the log must contain all acknowledged saves, followed by a prefix of the later ones in this order:
 * hard state, snapshot, then each entry. An entry must never survive without the hard state of its save, which records
 * the term in which it was accepted and which earlier configuration changes are committed.
 */
export type Save = {
  /** Pass this to `onSaved` once this save and all earlier ones are durable. */
  readonly id: number;
  /**
   * Replaces the previous hard state. Its `commit` covers only entries of earlier saves: if a crash loses `entries`,
   * the entries that they would have overwritten must not count as committed.
   */
  readonly hardState: HardState;
  /**
   * Resets the log: afterwards it has no entries and `firstIndex` is `snapshot.index + 1`. A save never has both a
   * snapshot and entries.
   *
   * The save is durable only when the snapshot's data is durable too, because that data replaces the earlier log.
   * Entries already returned for applying must be applied before `onSaved` or dropped. The application then replaces
   * its state atomically and calls `onApplied(snapshot.index)`. Until then the member votes and accepts entries, but is
   * given none to apply.
   */
  readonly snapshot: SnapshotMeta | undefined;
  /**
   * Entries to append. If the log already contains the first index, it must be truncated there first; the truncated
   * entries were never committed.
   */
  readonly entries: readonly Entry[];
  /** Messages to send, in order, only after this save is durable. */
  readonly messagesAfter: readonly Message[];
};

/** The result of a `readIndex()` call. */
export type ReadState =
  /**
   * The read is linearizable once `index` has been applied locally, or an entry of a term after `term`. The index may
   * not be committed yet, and the log of the next leader may end before it.
   */
  | { readonly kind: "confirmed"; readonly id: number; readonly index: number; readonly term: number }
  /** The leader changed. Retry with a new `readIndex()` call. */
  | { readonly kind: "dropped"; readonly id: number };

/** Forwarded proposals that were rejected: `count` sequence numbers starting at `sequence`. */
export type ForwardRejection = {
  readonly sequence: number;
  readonly count: number;
  readonly reason: ProposalRejection;
};

/** The output of one iteration. Every part must be processed, because `ready()` never returns it again. */
export type Ready = {
  /** Set if the role, term or leader changed since the previous `Ready`. */
  readonly roleState: RoleState | undefined;
  /** Messages that may be sent immediately, in order, without waiting for `save`. */
  readonly messages: readonly Message[];
  readonly save: Save | undefined;
  /**
   * Committed and locally durable entries. Apply them in order, then call `onApplied`. For a `conf-change` entry, call
   * `applyConfChange` before `onApplied` reaches its index.
   */
  readonly committed: readonly Entry[];
  /** The latest known commit index. The application may persist it lazily, in order to replay more after a restart. */
  readonly commit: number;
  readonly readStates: readonly ReadState[];
  readonly rejections: readonly ForwardRejection[];
};
