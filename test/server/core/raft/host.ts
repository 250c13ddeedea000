// An in-memory application for one RawNode. The test controls when saves become durable, when entries are applied and
// what survives a crash. Outgoing messages collect in `outgoing`.
import assert from "node:assert/strict";
import { createRandom, type SeededRandom } from "../../../../lib/seeded-random.ts";
import { membersOf } from "../../../../server/core/raft/conf-change.ts";
import { decodeConfChange } from "../../../../server/core/raft/conf-change-codec.ts";
import type { RaftOptions } from "../../../../server/core/raft/config.ts";
import type { Message } from "../../../../server/core/raft/message.ts";
import { RawNode } from "../../../../server/core/raft/raw-node.ts";
import type { ForwardRejection, ReadState, Ready, Save } from "../../../../server/core/raft/ready.ts";
import {
  type Entry,
  emptyConfState,
  type MemberId,
  noEntryId,
  type RoleState,
  type SnapshotMeta,
} from "../../../../server/core/raft/types.ts";
import { MemoryLog } from "./memory-log.ts";

/** A member's applied state. It survives a crash only if flushed. */
export type AppliedState = SnapshotMeta & {
  /** Permanently removed members. A change that re-adds one is skipped. */
  readonly removed: readonly MemberId[];
};

/** Hooks for invariant checkers. */
export type HostObserver = {
  onReady?(host: Host, ready: Ready): void;
  /** Called before a message is sent. */
  onSend?(host: Host, message: Message): void;
  onApply?(host: Host, entry: Entry, after: AppliedState): void;
};

export type HostOptions = {
  readonly id: MemberId;
  /** The bootstrap snapshot of an initial member; undefined for a joining member. */
  readonly bootstrap?: SnapshotMeta | undefined;
  readonly seed?: number;
  readonly raft?: Partial<RaftOptions>;
  readonly observer?: HostObserver;
};

export class Host {
  readonly id: MemberId;
  readonly #options: HostOptions;
  readonly #random: SeededRandom;
  /** The durable log. */
  disk = new MemoryLog();
  /** The applied state, and its flushed copy that survives a crash. */
  applied: AppliedState;
  flushed: AppliedState;
  /** Saves that are not durable yet, oldest first. */
  saves: Save[] = [];
  /** The latest received snapshot that is durable. The log starts from it. */
  #received: SnapshotMeta | undefined;
  /** Committed entries that are not applied yet. */
  toApply: Entry[] = [];
  outgoing: Message[] = [];
  readStates: ReadState[] = [];
  rejections: ForwardRejection[] = [];
  roleStates: RoleState[] = [];
  /** All applied entries, across restarts. A snapshot leaves a gap. */
  readonly history: Entry[] = [];
  /** Incremented on each restart. */
  life = 0;
  #node: RawNode | undefined;

  constructor(options: HostOptions) {
    this.id = options.id;
    this.#options = options;
    this.#random = createRandom((options.seed ?? 1) + Number(options.id & 0xffffn));
    const { bootstrap } = options;
    this.applied = { ...(bootstrap ?? { ...noEntryId, confState: emptyConfState }), removed: [] };
    this.flushed = this.applied;
    if (bootstrap !== undefined) {
      this.disk.install(bootstrap);
      this.disk.hardState = { term: bootstrap.term, vote: undefined, commit: bootstrap.index };
    }
    this.start();
  }

  get isUp(): boolean {
    return this.#node !== undefined;
  }

  get node(): RawNode {
    assert(this.#node !== undefined, `member ${this.id} is down`);
    return this.#node;
  }

  /** Starts a node from the durable state. */
  start(): void {
    assert(this.#node === undefined, `member ${this.id} is up already`);
    this.life++;
    this.applied = this.flushed;
    const unfinished = this.installing;
    if (unfinished === undefined) this.disk.offerSnapshot(this.applied);
    this.#node = new RawNode({
      ...this.#options.raft,
      id: this.id,
      log: this.disk,
      random: this.#random.fork(`life ${this.life}`),
      hardState: this.disk.hardState,
      confState: (unfinished ?? this.applied).confState,
      appliedIndex: this.applied.index,
      removed: this.applied.removed,
    });
  }

  /**
   * Crashes the node. The first `keep` pending saves survive. Unless `keepEntries` is negative, the next save's hard
   * state, snapshot and first `keepEntries` entries survive too.
   */
  crash(keep = 0, keepEntries = -1): void {
    for (const save of this.saves.slice(0, keep)) this.#write(save);
    const torn = this.saves[keep];
    if (torn !== undefined && keepEntries >= 0) this.#write({ ...torn, entries: torn.entries.slice(0, keepEntries) });
    this.#node = undefined;
    this.saves = [];
    this.toApply = [];
    this.outgoing = [];
    this.readStates = [];
    this.rejections = [];
  }

  /** Takes every `Ready` and queues its parts. */
  collect(): void {
    while (this.node.hasReady()) {
      const ready = this.node.ready();
      this.#options.observer?.onReady?.(this, ready);
      if (ready.roleState !== undefined) this.roleStates.push(ready.roleState);
      this.#send(ready.messages);
      if (ready.save !== undefined) this.saves.push(ready.save);
      this.toApply.push(...ready.committed);
      this.readStates.push(...ready.readStates);
      this.rejections.push(...ready.rejections);
    }
  }

  /** Makes the oldest `count` saves durable and acknowledges them with one call, like a group commit. */
  completeSaves(count = this.saves.length): void {
    const done = this.saves.splice(0, count);
    for (const save of done) this.#write(save);
    const newest = done.at(-1);
    if (newest === undefined) return;
    for (const save of done) this.#send(save.messagesAfter);
    this.node.onSaved(newest.id);
  }

  /** Completes saves until none is pending, without installing or applying anything. */
  settleSaves(): void {
    for (this.collect(); this.saves.length > 0; this.collect()) this.completeSaves();
  }

  /** Applies the next `count` entries. */
  applyNext(count = this.toApply.length): void {
    for (const entry of this.toApply.splice(0, count)) {
      assert.equal(entry.index, this.applied.index + 1, `member ${this.id} applies out of order`);
      const { index, term } = entry;
      this.applied = {
        ...this.applied,
        ...(entry.kind === "conf-change" && this.#applyConfChange(entry)),
        index,
        term,
      };
      this.history.push(entry);
      this.#options.observer?.onApply?.(this, entry, this.applied);
      this.node.onApplied(entry.index);
    }
    if (this.installing === undefined) this.disk.offerSnapshot(this.applied);
  }

  /** The snapshot that the log starts from, until it is installed. */
  get installing(): SnapshotMeta | undefined {
    return this.applied.index < this.disk.firstIndex() - 1 ? this.#received : undefined;
  }

  /** Replaces the state with the snapshot. */
  install(): void {
    const snapshot = this.installing;
    if (snapshot === undefined) return;
    this.applied = { removed: [], ...snapshot };
    this.flushed = this.applied;
    this.disk.offerSnapshot(this.applied);
    this.node.onApplied(snapshot.index);
  }

  #applyConfChange(entry: Entry): Pick<AppliedState, "confState" | "removed"> {
    const { confState: before, removed } = this.applied;
    const change = decodeConfChange(entry.data);
    if (change !== undefined && change.kind !== "remove" && removed.includes(change.id)) return this.applied;
    const confState = this.node.applyConfChange(entry);
    const gone = membersOf(before).filter((id) => !membersOf(confState).includes(id));
    return { confState, removed: [...removed, ...gone] };
  }

  /** Makes the applied state durable. */
  flush(): void {
    this.flushed = this.applied;
  }

  /** Flushes the state and compacts the log up to `index`. */
  compact(index = this.applied.index): void {
    if (this.installing !== undefined) return;
    this.flush();
    this.disk.compactTo(index);
  }

  /** Saves and applies until only message delivery remains. */
  settle(): void {
    this.collect();
    while (this.saves.length > 0 || this.toApply.length > 0 || this.installing !== undefined) {
      this.completeSaves();
      this.install();
      this.applyNext();
      this.collect();
    }
  }

  #write(save: Save): void {
    if (save.snapshot !== undefined) {
      // The snapshot covers the queued entries.
      this.toApply = [];
      this.#received = save.snapshot;
    }
    this.disk.save(save);
  }

  #send(messages: readonly Message[]): void {
    for (const message of messages) this.#options.observer?.onSend?.(this, message);
    this.outgoing.push(...messages);
  }
}
