// The revision log: the time, user, client address and cause of every uncompacted revision. See "Revision metadata" in
// ../DESIGN.md. Its rows are in the `meta` table, because a new table would rule out a rollback:
//
//     revisionLog/<last revision, 6 bytes> := a finished block (revision-block.ts)
//     revisionLogHead                      := the open block, written at each flush
//     revisionLogClock                     := `ClockState` as JSON, written at each flush
import {
  type ByteString,
  endOfPrefix,
  uint48FromByteString,
  uint48ToByteString,
} from "../../../../lib/bytes/byte-string.ts";
import type { Backend } from "../../storage/backend.ts";
import { decodeCheckedRow, encodeCheckedRow } from "../checked-row.ts";
import { StateError } from "../errors.ts";
import {
  decodeRevisionBlock,
  type RevisionBlock,
  RevisionBlockWriter,
  type RevisionCause,
  type RevisionMetadata,
} from "./revision-block.ts";

/** When and for which client a member proposed a command. */
export interface ProposalStamp {
  /** Unix time in milliseconds, as an integer. */
  readonly timeMs: number;
  /** The client's `host:port`; empty if the server issued the command itself. */
  readonly address: string;
}

/** The revisions up to `revision` were written no later than `timeMs`, whatever their records contain. */
interface Correction {
  readonly revision: number;
  readonly timeMs: number;
}

interface ClockState {
  /** The time of the last revision. */
  timeMs: number;
  /** The first of the consecutive stamps that are far behind `timeMs`, or 0 if the last stamp was not. */
  behindSinceMs: number;
  /** Ascending in both revision and time. */
  corrections: readonly Correction[];
}

/** The common prefix of the revision log's keys in `meta`. */
export const revisionLogPrefix = "revisionLog";
const blockPrefix = `${revisionLogPrefix}/`;
const blocksEnd = endOfPrefix(blockPrefix);
const headKey = `${revisionLogPrefix}Head`;
const clockKey = `${revisionLogPrefix}Clock`;

/** A stamp that is at most this far behind the previous revision is ordinary skew or delay. */
const maxSkewMs = 60_000;
/** How long stamps must stay behind before times are corrected. A merely delayed proposal times out sooner. */
const minBehindMs = 10_000;
/** An earlier stamp comes from a clock that was reset, and is no evidence against the recorded times. */
const minPlausibleMs = 1_735_689_600_000; // 2025-01-01
const maxCorrections = 100;

export class RevisionLog {
  readonly #backend: Backend;
  readonly #store: { readonly currentRevision: number; readonly compactRevision: number };
  #clock: ClockState = { timeMs: 0, behindSinceMs: 0, corrections: [] };
  /** Undefined until the first stamped revision, so replaying entries from before feature version 3 writes no rows. */
  #head: RevisionBlockWriter | undefined;
  #isDirty = false;
  /** The last block that was decoded. Lookups of nearby revisions are the common case. */
  #decoded: RevisionBlock | undefined;
  /** No finished block ends before this revision. */
  #minBlockEnd = 0;

  /** @throws CorruptRecordError */
  constructor(backend: Backend, store: { readonly currentRevision: number; readonly compactRevision: number }) {
    this.#backend = backend;
    this.#store = store;
    this.reload();
  }

  /** Loads the state from the tables. Called at startup and after a snapshot is installed. */
  reload(): void {
    const [head, clock] = [this.#read(headKey), this.#read(clockKey)];
    this.#clock = clock === undefined ? { timeMs: 0, behindSinceMs: 0, corrections: [] } : JSON.parse(String(clock));
    this.#head = undefined;
    this.#isDirty = false;
    this.#decoded = undefined;
    this.#minBlockEnd = 0;
    if (head === undefined) return;
    const { firstRevision, records } = decodeRevisionBlock(head);
    this.#head = new RevisionBlockWriter(firstRevision);
    for (const { timeMs, cause, user, address } of records) this.#head.add(timeMs, cause, user, address);
  }

  #read(key: ByteString): Uint8Array | undefined {
    const row = this.#backend.get("meta", key);
    return row === undefined ? undefined : decodeCheckedRow("meta", key, row);
  }

  /**
   * Records a new revision.
   * @param stamp Undefined if the proposer was at a feature version below 3. The previous time is then repeated.
   */
  append(revision: number, cause: RevisionCause, user: ByteString, stamp: ProposalStamp | undefined): void {
    if (stamp === undefined && this.#head === undefined) return;
    // Time cannot decrease within a block.
    const isCorrected = stamp !== undefined && this.#advanceClock(revision, stamp.timeMs);
    if (this.#head === undefined || this.#head.isFull || this.#head.nextRevision !== revision || isCorrected) {
      if (this.#head !== undefined) {
        const key = blockPrefix + uint48ToByteString(this.#head.nextRevision - 1);
        this.#backend.insert("meta", key, encodeCheckedRow(key, this.#head.bytes));
      }
      this.#head = new RevisionBlockWriter(revision);
    }
    this.#head.add(this.#clock.timeMs, cause, user, stamp?.address ?? "");
    this.#isDirty = true;
  }

  /**
   * Advances the time to the stamp, and keeps it if the stamp is earlier. If stamps stay far behind, the recorded times
   * came from a fast clock: they are capped, the time goes back, and true is returned.
   */
  #advanceClock(revision: number, stampMs: number): boolean {
    const clock = this.#clock;
    if (stampMs >= clock.timeMs - maxSkewMs) {
      clock.timeMs = Math.max(clock.timeMs, stampMs);
      clock.behindSinceMs = 0;
      return false;
    }
    if (stampMs < minPlausibleMs) return false;
    if (clock.behindSinceMs === 0 || stampMs < clock.behindSinceMs - maxSkewMs) clock.behindSinceMs = stampMs;
    if (stampMs - clock.behindSinceMs < minBehindMs) return false;
    const added = { revision: revision - 1, timeMs: clock.behindSinceMs };
    const { compactRevision } = this.#store;
    const kept = clock.corrections.filter((old) => old.revision >= compactRevision && old.timeMs < added.timeMs);
    const [first, second] = kept;
    // Merging the two oldest loses precision, but keeps the times in order.
    if (kept.length >= maxCorrections && first && second) kept.splice(0, 2, { ...second, timeMs: first.timeMs });
    this.#clock = { timeMs: stampMs, behindSinceMs: 0, corrections: [...kept, added] };
    return true;
  }

  /** Writes the open block to the backend. Call this when a flush seals the write buffer. */
  persist(): void {
    if (!this.#isDirty || this.#head === undefined) return;
    this.#isDirty = false;
    this.#backend.set("meta", headKey, encodeCheckedRow(headKey, this.#head.bytes));
    this.#backend.set("meta", clockKey, encodeCheckedRow(clockKey, Buffer.from(JSON.stringify(this.#clock))));
  }

  /**
   * Returns the metadata of a revision, or undefined if it is compacted, in the future, or was written without any.
   * @throws CorruptRecordError
   */
  get(revision: number): RevisionMetadata | undefined {
    if (revision < Math.max(1, this.#store.compactRevision) || revision > this.#store.currentRevision) return undefined;
    let record = recordIn(this.#decoded, revision);
    if (record === undefined) {
      this.#decoded = this.#blockAt(revision);
      record = recordIn(this.#decoded, revision);
    }
    if (record === undefined) return undefined;
    const correction = this.#clock.corrections.find((one) => one.revision >= revision);
    return { ...record, timeMs: Math.min(record.timeMs, correction?.timeMs ?? record.timeMs) };
  }

  /** Returns the first block that ends at or after `revision`. */
  #blockAt(revision: number): RevisionBlock | undefined {
    if (this.#head === undefined) return undefined;
    if (revision >= this.#head.firstRevision) return decodeRevisionBlock(this.#head.bytes);
    const row = this.#backend.first("meta", blockPrefix + uint48ToByteString(revision), blocksEnd);
    return row && decodeRevisionBlock(decodeCheckedRow("meta", row.key, row.value));
  }

  /**
   * Returns the revision that was current at a Unix time in milliseconds: the last one that is not later.
   * @throws StateError `time-not-recorded` if that revision is compacted or has no metadata.
   */
  revisionAt(timeMs: number): number {
    // Revisions without metadata precede all others, so they count as earlier than any time.
    let [low, high] = [0, this.#store.currentRevision];
    while (low < high) {
      const middle = Math.ceil((low + high) / 2);
      if ((this.get(middle)?.timeMs ?? timeMs) <= timeMs) low = middle;
      else high = middle - 1;
    }
    if (this.get(low) === undefined) throw new StateError("time-not-recorded");
    return low;
  }

  /** Removes the blocks that end before `revision`. Called by each step of physical compaction. */
  sweep(revision: number): void {
    while (this.#head !== undefined && this.#minBlockEnd < revision) {
      const row = this.#backend.first("meta", blockPrefix + uint48ToByteString(this.#minBlockEnd), blocksEnd);
      this.#minBlockEnd = row ? uint48FromByteString(row.key, blockPrefix.length) : this.#head.nextRevision - 1;
      if (row === undefined || this.#minBlockEnd >= revision) return;
      this.#backend.remove("meta", row.key);
    }
  }
}

const recordIn = (block: RevisionBlock | undefined, revision: number): RevisionMetadata | undefined =>
  block?.records[revision - block.firstRevision];
