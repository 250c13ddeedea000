import { initialRevision } from "./revision.ts";

/** The revision counters of the MVCC store. They are persisted in the same row as the applied index. */
export interface MvccPosition {
  /** The main revision of the latest write. */
  readonly currentRevision: number;
  /** Reads below this revision are rejected. As in etcd, -1 if the store was never compacted. */
  readonly compactRevision: number;
  /**
   * The last revision that physical compaction has finished. It catches up with `compactRevision` in the background.
   */
  readonly sweptRevision: number;
  /** The number of events of revision `sweptRevision + 1` that physical compaction has finished. */
  readonly sweptSub: number;
}

export const initialMvccPosition: MvccPosition = {
  currentRevision: initialRevision,
  compactRevision: -1,
  sweptRevision: 0,
  sweptSub: 0,
};
