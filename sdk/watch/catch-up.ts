// Turns the responses on one watch stream into evidence that its watches are current.
//
// A probe yields a checkpoint: every write before a certain time has at most a certain revision. A watch that has received
// that revision was current at that time. Events alone prove nothing, because they may have been in a buffer for long.
import type { Instant } from "../../lib/time/instant.ts";

/** The progress of one watch on the stream. */
export interface Position {
  /** Every event up to this revision has been received. */
  revision: bigint;
  /** The requested start revision; 0 for the next revision. */
  readonly startRevision: bigint;
  /** Probes that must pass without a late event before the watch is assumed to have finished replaying history. */
  probesUntilAssumed: number;
  readonly onCurrent: (at: Instant) => void;
}

interface Checkpoint {
  readonly at: Instant;
  readonly revision: bigint;
}

/** A watch that is further behind keeps its older evidence. */
const maxCheckpoints = 16;
const probesForReplay = 3;

export class CatchUp {
  readonly #positions = new Set<Position>();
  /** Newest first. */
  readonly #checkpoints: Checkpoint[] = [];
  /** Whether events from before the last checkpoint have arrived since, which shows that a watch is behind. */
  #hasLateEvents = false;
  #isProgressPending = false;
  #supportsProgress = true;
  readonly #requestProgress: () => void;

  constructor(requestProgress: () => void) {
    this.#requestProgress = requestProgress;
  }

  /** Adds a watch that the member has confirmed at `memberRevision`. */
  add(startRevision: bigint, memberRevision: bigint, onCurrent: Position["onCurrent"]): Position {
    const position = { revision: 0n, startRevision, probesUntilAssumed: probesForReplay, onCurrent };
    this.#positions.add(position);
    this.#moveTo(position, startRevision === 0n ? memberRevision : startRevision - 1n);
    return position;
  }

  remove(position: Position): void {
    this.#positions.delete(position);
  }

  /** For etcd's gRPC proxy, which logs an error for each progress request. */
  disableProgress(): void {
    this.#supportsProgress = false;
  }

  /** The watch has received the events up to `revision`. That may correct an assumed position. */
  onEvents(position: Position, revision: bigint): void {
    if (revision <= (this.#checkpoints[0]?.revision ?? 0n)) this.#hasLateEvents = true;
    this.#moveTo(position, revision);
  }

  /** The member has sent all events up to `revision`, for every watch. */
  onProgress(revision: bigint): void {
    this.#isProgressPending = false;
    for (const position of this.#positions) if (position.revision < revision) this.#moveTo(position, revision);
  }

  /** Handles the response to a probe which reports that all watches except those `behind` have reached `memberRevision`. */
  onReport(checkpoint: Checkpoint, memberRevision: bigint, behind: ReadonlySet<Position | undefined>): void {
    this.#addCheckpoint(checkpoint);
    for (const position of this.#positions) {
      const hasAdvanced = !behind.has(position) && position.revision < memberRevision;
      this.#moveTo(position, hasAdvanced ? memberRevision : position.revision);
    }
  }

  /**
   * Handles the response to a probe without such a report.
   *
   * @param memberRevision Lower than the checkpoint's if the client has seen a later revision on another member.
   */
  onProbe(checkpoint: Checkpoint, memberRevision: bigint): void {
    const mayAssume = !this.#hasLateEvents && this.#isProgressUnavailable(memberRevision);
    if (!this.#hasLateEvents) for (const position of this.#positions) position.probesUntilAssumed -= 1;
    this.#hasLateEvents = false;
    this.#addCheckpoint(checkpoint);
    this.requestProgressIfBehind();
    for (const position of this.#positions) {
      const isAssumed = mayAssume && position.probesUntilAssumed <= 0 && position.revision < memberRevision;
      this.#moveTo(position, isAssumed ? memberRevision : position.revision);
    }
  }

  /** A watch learns of revisions outside its range only from a progress notification. */
  requestProgressIfBehind(): void {
    const revision = this.#checkpoints[0]?.revision ?? 0n;
    if (!this.#supportsProgress || !this.#some((position) => position.revision < revision)) return;
    this.#isProgressPending = true;
    this.#requestProgress();
  }

  /**
   * A member ignores progress requests while any watch on the stream is behind, and etcd also while one starts after its
   * revision. Behind a gRPC proxy, that may be another client's watch. The absence of late events then has to do.
   */
  #isProgressUnavailable(memberRevision: bigint): boolean {
    if (!this.#supportsProgress || this.#isProgressPending) return true;
    return this.#some(({ startRevision }) => startRevision > memberRevision);
  }

  #addCheckpoint(checkpoint: Checkpoint): void {
    this.#checkpoints.unshift(checkpoint);
    this.#checkpoints.splice(maxCheckpoints);
  }

  #some(isMatch: (position: Position) => boolean): boolean {
    for (const position of this.#positions) if (isMatch(position)) return true;
    return false;
  }

  #moveTo(position: Position, revision: bigint): void {
    position.revision = revision;
    const reached = this.#checkpoints.find((checkpoint) => checkpoint.revision <= revision);
    if (reached === undefined) return;
    if (reached === this.#checkpoints[0]) position.probesUntilAssumed = 0;
    position.onCurrent(reached.at);
  }
}
