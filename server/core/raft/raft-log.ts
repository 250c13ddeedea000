// The Raft log: the durable part, read through `LogReader`, followed by the unstable tail, with the committed, applying
// and applied indexes. Independent of roles and quorums.
import { assert } from "../../../lib/assert.ts";
import type { LogGap, LogReader } from "./log-reader.ts";
import { PendingSaves } from "./pending-saves.ts";
import type { Save } from "./ready.ts";
import { type Entry, type EntryId, entrySizeBytes, type HardState, type MemberId, type SnapshotMeta } from "./types.ts";
import { Unstable } from "./unstable.ts";

/** Batch size for scanning the log at startup. */
const maxScanBytes = 1024 * 1024;

/** The effects of an acknowledged save. */
export type SaveOutcome = {
  readonly hardState: HardState;
  /** The snapshot that the log now starts from, if the save contained one. */
  readonly beginning: SnapshotMeta | undefined;
};

/**
 * Invariants: `applied <= applying <= committed <= lastIndex` and `applying <= durable`. Only locally durable entries
 * are applied; otherwise the state machine could be ahead of the log after a crash. While a snapshot is being
 * installed, `applied` precedes the start of the log.
 *
 * Configuration changes are special, because members may shut down permanently once one takes effect anywhere. A member
 * therefore neither applies one nor reports it as committed until its own commit index for that entry is durable.
 */
export class RaftLog {
  readonly #reader: LogReader;
  readonly #unstable: Unstable;
  readonly #pendingSaves = new PendingSaves();
  #committed: number;
  #applying: number;
  #applied: number;
  /** The commit index in the last durable hard state. */
  #durableCommit: number;
  /** Indexes of the configuration changes after `#applied`, ascending. */
  #confChanges: number[] = [];
  // Cached because every append, election and proposal reads it.
  #lastTerm: number;

  constructor(reader: LogReader, commit: number, applied: number) {
    this.#reader = reader;
    const lastIndex = reader.lastIndex();
    const compacted = reader.firstIndex() - 1;
    assert(compacted <= lastIndex, () => `invalid log range [${compacted + 1}, ${lastIndex}]`);
    assert(applied <= lastIndex, () => `applied index ${applied} exceeds last index ${lastIndex}`);
    // Applied and compacted entries are committed, even if no hard state recorded that.
    this.#applying = Math.max(applied, compacted);
    this.#committed = Math.max(commit, this.#applying);
    assert(
      this.#committed <= lastIndex,
      () => `commit index ${commit} exceeds last index ${lastIndex}: entries were lost`,
    );
    this.#applied = applied;
    this.#durableCommit = this.#committed;
    this.#unstable = new Unstable(lastIndex);
    this.#lastTerm = this.#knownTerm(lastIndex);
    for (let low = this.#applying + 1; low <= lastIndex;) {
      const entries = reader.entries(low, lastIndex + 1, maxScanBytes);
      assert(typeof entries !== "string", () => `failed to read unapplied entry ${low}: ${entries}`);
      this.#trackConfChanges(entries);
      low += entries.length;
    }
  }

  get committed(): number {
    return this.#committed;
  }

  /**
   * The commit index that may be sent to other members. Stops before a configuration change until its commit is
   * durable.
   */
  get announcedCommit(): number {
    if (this.#confChanges.length === 0) return this.#committed;
    const held = this.#confChanges.find((index) => index > this.#durableCommit);
    return held === undefined ? this.#committed : Math.min(this.#committed, held - 1);
  }

  /** The commit index in the last durable hard state. */
  get durableCommit(): number {
    return this.#durableCommit;
  }

  /** The last index that was returned for applying. */
  get applying(): number {
    return this.#applying;
  }

  get applied(): number {
    return this.#applied;
  }

  /** The last durable index. 0 while a snapshot is being saved. */
  get durable(): number {
    return this.#unstable.snapshot === undefined ? this.#unstable.offset - 1 : 0;
  }

  get lastIndex(): number {
    return this.#unstable.lastIndex;
  }

  get lastId(): EntryId {
    return { index: this.lastIndex, term: this.#lastTerm };
  }

  /** The last entry known to be committed. */
  get committedId(): EntryId {
    const term = this.term(this.#committed);
    assert(typeof term === "number", () => `term of committed entry ${this.#committed} is unavailable`);
    return { index: this.#committed, term };
  }

  get lastTerm(): number {
    return this.#lastTerm;
  }

  /** Index of the oldest readable entry. */
  get firstIndex(): number {
    const snapshot = this.#unstable.snapshot;
    return snapshot === undefined ? this.#reader.firstIndex() : snapshot.index + 1;
  }

  /** Index of the snapshot that the log starts from, until the state machine has installed it. */
  get installing(): number | undefined {
    const beginning = this.firstIndex - 1;
    return this.#applied < beginning ? beginning : undefined;
  }

  /** The snapshot to send to followers. Undefined while this member is installing one. */
  get snapshotToSend(): SnapshotMeta | undefined {
    return this.installing === undefined ? this.#reader.snapshot() : undefined;
  }

  term(index: number): number | LogGap {
    if (index === this.lastIndex) return this.#lastTerm;
    if (index > this.lastIndex) return "unavailable";
    if (index >= this.#unstable.offset) return this.#unstable.entry(index).term;
    const snapshot = this.#unstable.snapshot;
    if (snapshot !== undefined) return index === snapshot.index ? snapshot.term : "compacted";
    return this.#reader.term(index);
  }

  /** Whether the log contains the entry `id`. An unavailable term never matches. */
  matches(id: EntryId): boolean {
    return this.term(id.index) === id.term;
  }

  /** Whether a log that ends with `last` is at least as up to date as this one (Raft §5.4.1). */
  isUpToDate(last: EntryId): boolean {
    return last.term > this.#lastTerm || (last.term === this.#lastTerm && last.index >= this.lastIndex);
  }

  /**
   * Returns the last entry at or before `index` whose term is at most `term`: an upper bound for where two logs match.
   * Terms never decrease along a log, so this is a binary search.
   */
  lastWithTermAtMost(index: number, term: number): EntryId {
    const floor = this.firstIndex - 1;
    // Invariant: `low` qualifies or is the floor, and no index above `high` qualifies.
    let low = Math.min(floor, index);
    let high = Math.min(index, this.lastIndex);
    while (low < high) {
      const middle = Math.ceil((low + high) / 2);
      const found = this.term(middle);
      if (typeof found === "number" && found <= term) low = middle;
      else high = middle - 1;
    }
    const found = this.term(low);
    return { index: low, term: typeof found === "number" ? found : 0 };
  }

  /** Appends a new entry on the leader. */
  append(entry: Entry): void {
    this.#unstable.push(entry);
    this.#lastTerm = entry.term;
    if (entry.kind === "conf-change") this.#trackConfChanges([entry]);
  }

  /**
   * Appends the leader's entries after `previous` (Raft §5.3, receiver steps 2 to 4). Returns the index up to which the
   * log now matches the leader's, or undefined if it does not contain `previous`. Existing matching entries are kept,
   * so that a delayed message cannot truncate later ones.
   */
  tryAppend(previous: EntryId, entries: readonly Entry[]): number | undefined {
    if (!this.matches(previous)) return undefined;
    const fresh = entries.findIndex((entry) => !this.matches(entry));
    if (fresh !== -1 && entries.length > 0) this.#overwrite(fresh === 0 ? entries : entries.slice(fresh));
    return previous.index + entries.length;
  }

  #overwrite(entries: readonly Entry[]): void {
    const first = entries[0] as Entry;
    if (first.index <= this.lastIndex) {
      assert(
        first.index > this.#committed,
        () => `entry ${first.index} of term ${first.term} conflicts with a committed entry (commit ${this.#committed})`,
      );
      this.#unstable.truncateFrom(first.index);
      this.#pendingSaves.truncatedFrom(first.index);
      this.#confChanges = this.#confChanges.filter((index) => index < first.index);
    }
    assert(first.index === this.lastIndex + 1, () => `gap in the log: entry ${first.index} follows ${this.lastIndex}`);
    for (const entry of entries) this.#unstable.push(entry);
    this.#lastTerm = (entries.at(-1) as Entry).term;
    this.#trackConfChanges(entries);
  }

  /**
   * A leader proposes a configuration change only after applying the previous one, so a change in the log implies that
   * the previous one is committed. Without this inference, a member could campaign under a configuration that is two
   * changes old, whose majorities need not overlap the current ones.
   */
  #trackConfChanges(entries: readonly Entry[]): void {
    for (const { kind, index } of entries) {
      if (kind !== "conf-change") continue;
      const before = this.#confChanges.at(-1);
      if (before !== undefined) this.commitTo(before);
      this.#confChanges.push(index);
    }
  }

  /** Whether a committed configuration change is unapplied, which means that the current configuration is outdated. */
  get hasUnappliedConfChange(): boolean {
    const first = this.#confChanges[0];
    return first !== undefined && first <= this.#committed;
  }

  /** The last index before the first configuration change that is not applied, committed or not. */
  get lastBeforeConfChange(): number {
    return (this.#confChanges[0] ?? this.lastIndex + 1) - 1;
  }

  /** Whether a configuration change after index `commit` is committed. */
  hasConfChangeCommittedAfter(commit: number): boolean {
    return (
      this.#confChanges.length > 0 && this.#confChanges.some((index) => index > commit && index <= this.#committed)
    );
  }

  /** Advances the commit index, never decreasing it. Returns whether it changed. */
  commitTo(index: number): boolean {
    if (index <= this.#committed) return false;
    assert(
      index <= this.lastIndex,
      () => `commit index ${index} exceeds last index ${this.lastIndex}: acknowledged entries were lost`,
    );
    this.#committed = index;
    return true;
  }

  /**
   * Replaces the log with a snapshot. The application must finish or drop entries that it was already given to apply.
   */
  restore(snapshot: SnapshotMeta): void {
    assert(snapshot.index > this.#committed, () => `snapshot ${snapshot.index} is not ahead of ${this.#committed}`);
    this.#unstable.restore(snapshot);
    this.#pendingSaves.truncatedFrom(0);
    this.#confChanges = [];
    this.#committed = snapshot.index;
    this.#applying = snapshot.index;
    this.#lastTerm = snapshot.term;
  }

  /** Returns durable and unstable entries in [low, high), limited to `maxBytes`, but always at least one. */
  entries(low: number, high: number, maxBytes: number, maxReads?: number): readonly Entry[] | LogGap {
    assert(
      low < high && high <= this.lastIndex + 1,
      () => `range [${low}, ${high}) is out of bounds (last index ${this.lastIndex})`,
    );
    const offset = this.#unstable.offset;
    if (low >= offset) return this.#unstable.slice(low, high, maxBytes);
    if (this.#unstable.snapshot !== undefined) return "compacted";
    const durable = this.#reader.entries(low, Math.min(high, offset), maxBytes, maxReads);
    if (typeof durable === "string" || high <= offset || low + durable.length < offset) return durable;
    let remainingBytes = maxBytes;
    for (const entry of durable) remainingBytes -= entrySizeBytes(entry);
    const first = this.#unstable.entry(offset);
    return remainingBytes < entrySizeBytes(first)
      ? durable
      : [...durable, ...this.#unstable.slice(offset, high, remainingBytes)];
  }

  // --- Output for the application, and its acknowledgements.

  get hasUnsaved(): boolean {
    return this.#unstable.hasNew;
  }

  /** Whether all issued saves have been acknowledged. */
  get savesSettled(): boolean {
    return this.#pendingSaves.settled;
  }

  /**
   * Issues a save of all new state. A snapshot is saved on its own; later entries follow in the next save. `prevCommit`
   * is the commit index of the previous save.
   */
  nextSave(term: number, vote: MemberId | undefined, prevCommit: number): Omit<Save, "messagesAfter"> {
    const { snapshot, entries } = this.#unstable.takeNew();
    const lastIndex = snapshot?.index ?? this.lastIndex;
    const first = entries[0];
    const commit =
      snapshot !== undefined
        ? prevCommit
        : first === undefined
          ? this.#committed
          : Math.min(this.#committed, first.index - 1);
    const hardState: HardState = { term, vote, commit };
    return { id: this.#pendingSaves.issue(lastIndex, snapshot?.index, hardState), hardState, snapshot, entries };
  }

  /** Records that save `id` and all earlier ones are durable. Returns undefined if that was already known. */
  saved(id: number): SaveOutcome | undefined {
    const saved = this.#pendingSaves.acknowledge(id);
    if (saved === undefined) return undefined;
    const beginning = saved.snapshotIndex === undefined ? undefined : this.#unstable.snapshotSaved(saved.snapshotIndex);
    this.#unstable.savedTo(saved.lastIndex);
    this.#durableCommit = Math.max(this.#durableCommit, saved.hardState.commit, beginning?.index ?? 0);
    return { hardState: saved.hardState, beginning };
  }

  /** Whether there are committed, durable entries that have not been returned for applying. */
  get hasUnapplied(): boolean {
    return this.#maxApply > this.#applying && this.installing === undefined;
  }

  get #maxApply(): number {
    return Math.min(this.announcedCommit, this.durable);
  }

  /** Returns the next entries to apply, limited to `maxBytes`. Empty if the durable log is temporarily unavailable. */
  nextCommittedEntries(maxBytes: number): readonly Entry[] {
    if (!this.hasUnapplied) return [];
    const found = this.entries(this.#applying + 1, this.#maxApply + 1, maxBytes);
    assert(found !== "compacted", () => `entry ${this.#applying + 1} was compacted before it was applied`);
    if (typeof found === "string") return [];
    this.#applying += found.length;
    return found;
  }

  /** The state machine has applied everything up to `index`. */
  appliedTo(index: number): void {
    if (index <= this.#applied) return;
    assert(index <= this.#applying, () => `applied index ${index} exceeds applying index ${this.#applying}`);
    this.#applied = index;
    while (this.#confChanges[0] !== undefined && this.#confChanges[0] <= index) this.#confChanges.shift();
  }

  #knownTerm(index: number): number {
    const term = this.#reader.term(index);
    assert(typeof term === "number", () => `failed to read the term of entry ${index}: ${term}`);
    return term;
  }
}
