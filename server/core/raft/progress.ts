// The leader's view of one follower's log, and the flow control for it. All transitions between the three states are in
// this file; DESIGN.md has a diagram.
import { assert } from "../../../lib/assert.ts";
import { Inflights } from "./inflights.ts";
import type { MemberId } from "./types.ts";

/**
 * - `probe`: the match index is unknown. One append of at most one entry is sent at a time.
 * - `replicate`: appends are pipelined, up to the inflights limit.
 * - `snapshot`: a snapshot is being sent, and appends are paused.
 */
export type ProgressState = "probe" | "replicate" | "snapshot";

/** A follower with at most this many unacknowledged bytes counts as caught up. */
const maxCaughtUpBytes = 1024 * 1024;

export type ProgressOptions = {
  readonly id: MemberId;
  /** The first index to probe. */
  readonly next: number;
  /** The tick that counts as the follower's last contact. */
  readonly nowTicks: number;
  readonly maxInflightMessages: number;
  readonly maxInflightBytes: number;
};

/** Replication progress of one member. Recreated for each leadership term. */
export class Progress {
  readonly id: MemberId;
  readonly inflights: Inflights;
  state: ProgressState = "probe";
  /** The follower's log is durable and matches the leader's up to this index. Never decreases. */
  match = 0;
  /** The next index to send. Always greater than `match`; in `replicate`, all earlier entries have been sent. */
  next: number;
  /** In `snapshot`, the index of the snapshot being sent. Otherwise 0. */
  pendingSnapshot = 0;
  /** Index of a snapshot that the follower has fully received but not yet acknowledged; 0 if there is none. */
  installing = 0;
  /** Whether the follower was sent a snapshot and has not caught up since. */
  isRecovering = false;
  /** In `probe`, whether a probe is in flight. The next one waits for its response or a heartbeat response. */
  probeSent = false;
  /** Forces an append even without new entries or a new commit index, in order to get a response. */
  needsAppend = true;
  /** The highest commit index sent or offered to the follower. */
  commitSent = 0;
  /** The commit index that the follower is waiting for, because of its forwarded proposals, reads or watchers. */
  commitAwaited = 0;
  /** The ticks of the follower's last `commit-request`, and of the last `commit-offer` to it. */
  commitRequestTicks = Number.NEGATIVE_INFINITY;
  offerTicks = Number.NEGATIVE_INFINITY;
  /** The last index that had been sent at the previous heartbeat. */
  sentAtHeartbeat = 0;
  /** The tick of the last heartbeat at which the follower had not acknowledged `sentAtHeartbeat`. */
  lagTicks = Number.NEGATIVE_INFINITY;
  /** The highest commit index that the follower has reported as durable. Never decreases. */
  durableCommit = 0;
  /** The latest ReadIndex round that the follower has acknowledged. Never decreases. */
  roundAcked = 0;
  /** The tick of the last message from the follower. */
  contactTicks: number;

  constructor(options: ProgressOptions) {
    this.id = options.id;
    this.next = options.next;
    this.contactTicks = options.nowTicks;
    this.inflights = new Inflights(options.maxInflightMessages, options.maxInflightBytes);
  }

  becomeProbe(): void {
    // Probe after a delivered snapshot, even if its acknowledgement has not arrived yet.
    if (this.state === "snapshot") this.installing = this.pendingSnapshot;
    this.next = this.neededAfter + 1;
    this.#enter("probe");
    this.needsAppend = true;
  }

  becomeReplicate(): void {
    this.#enter("replicate");
    this.installing = 0;
    this.next = this.match + 1;
  }

  becomeSnapshot(index: number): void {
    this.#enter("snapshot");
    this.isRecovering = true;
    this.installing = 0;
    this.pendingSnapshot = index;
    this.next = index + 1;
    this.needsAppend = false;
  }

  /** Records a sent append. For an empty one, `sizeBytes` is 0 and `lastIndex` is `next - 1`. */
  appendSent(lastIndex: number, sizeBytes: number, commit: number): void {
    assert(this.state !== "snapshot", () => `sent an append to ${this.id} in snapshot state`);
    const hasEntries = lastIndex >= this.next;
    if (this.state === "probe") this.probeSent = true;
    else if (hasEntries) {
      this.next = lastIndex + 1;
      this.inflights.add(lastIndex, sizeBytes);
    }
    this.needsAppend = false;
    this.commitSent = Math.max(this.commitSent, commit);
  }

  /** Records that the follower's log matches up to `index`. Returns whether `match` advanced. */
  accepted(index: number): boolean {
    if (index <= this.match) return false;
    this.match = index;
    this.next = Math.max(this.next, index + 1);
    if (index >= this.installing) this.installing = 0;
    return true;
  }

  /**
   * Records that the follower rejected the append after index `rejected`. `maxShared` is the highest index at which the
   * logs may match. Returns false if the rejection is stale: duplicated, or superseded by later responses.
   */
  rejected(rejected: number, maxShared: number): boolean {
    if (this.state === "snapshot") return false;
    if (this.state === "replicate") {
      if (rejected <= this.match) return false;
      // An earlier append was lost. Resume after the match index.
      this.becomeProbe();
      return true;
    }
    if (this.next - 1 !== rejected) return false;
    // The follower does not have the snapshot either: it crashed before installing it.
    this.installing = 0;
    this.next = Math.max(Math.min(rejected, maxShared + 1), this.match + 1);
    this.probeSent = false;
    this.needsAppend = true;
    return true;
  }

  /** Ends recovery once all entries up to `lastIndex` have been sent and few bytes are unacknowledged. */
  maybeEndRecovery(lastIndex: number): void {
    if (this.state === "replicate" && this.next > lastIndex && this.inflights.bytes <= maxCaughtUpBytes)
      this.isRecovering = false;
  }

  /** The follower needs the entries after this index, as far as the leader knows. */
  get neededAfter(): number {
    return Math.max(this.match, this.installing, this.pendingSnapshot);
  }

  /** Called on a heartbeat response. Allows another probe, since the last one may have been lost. */
  onHeartbeatResponse(): void {
    this.probeSent = false;
  }

  #enter(state: ProgressState): void {
    this.state = state;
    this.probeSent = false;
    this.pendingSnapshot = 0;
    this.inflights.clear();
  }
}
