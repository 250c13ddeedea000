// Auto-compaction of the key history by age or by revision count, on etcd's schedule. Only the leader compacts, but
// every member samples revisions, so that a new leader can continue.
import type { Clock, Timer } from "../../lib/clock.ts";
import type { Logger } from "../../lib/logger.ts";
import { WireWriter } from "../../lib/wire-writer.ts";
import type { Command } from "../../state/command.ts";

export type AutoCompaction =
  /** Retains the history of this period, in milliseconds. */
  | { readonly mode: "periodic"; readonly retentionMs: number }
  /** Retains this many revisions. */
  | { readonly mode: "revision"; readonly retentionRevisions: number };

export interface AutoCompactorOptions {
  readonly settings: AutoCompaction;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly isLeader: () => boolean;
  readonly currentRevision: () => number;
  /** Returns the revision of the last compaction. */
  readonly compactRevision: () => number;
  /** Proposes a compaction. A failure is retried. */
  readonly compact: (command: Extract<Command, { kind: "compact" }>, request: Uint8Array) => Promise<unknown>;
}

/** Maximum time between compactions, and the number of revision samples per period. */
const maxPeriodMs = 60 * 60 * 1000;
const samplesPerPeriod = 10;
const intervalMsMin = 100;
const revisionModeIntervalMs = 5 * 60 * 1000;

export class AutoCompactor {
  readonly #options: AutoCompactorOptions;
  readonly #intervalMs: number;
  /** Sampled revisions, oldest first; the first is as old as the retention period. Periodic mode only. */
  readonly #samples: number[] = [];
  /** Earliest time of the next compaction. */
  #dueMs: number;
  #timer: Timer | undefined;
  #isClosed = false;

  /** Starts the timer. */
  constructor(options: AutoCompactorOptions) {
    const { settings, clock } = options;
    this.#options = options;
    if (settings.mode === "periodic") {
      this.#intervalMs = Math.max(intervalMsMin, periodOf(settings.retentionMs) / samplesPerPeriod);
      this.#samples.push(options.currentRevision());
      this.#dueMs = clock.nowMs() + settings.retentionMs;
    } else {
      this.#intervalMs = revisionModeIntervalMs;
      this.#dueMs = clock.nowMs() + revisionModeIntervalMs;
    }
    this.#schedule();
  }

  #schedule(): void {
    this.#timer = this.#options.clock.setTimer(this.#intervalMs, () => {
      void this.#look().finally(() => {
        if (!this.#isClosed) this.#schedule();
      });
    });
  }

  async #look(): Promise<void> {
    const { clock, isLeader, compactRevision } = this.#options;
    const revision = this.#oldestToKeep();
    // Revision 1 is the empty store, so there is nothing to compact.
    const compacted = Math.max(1, compactRevision());
    if (!isLeader() || clock.nowMs() < this.#dueMs || revision <= compacted) return;
    await this.#compact(revision);
  }

  /** Returns the revision to compact to, or 0 or less if there is none. */
  #oldestToKeep(): number {
    const { settings, currentRevision } = this.#options;
    if (settings.mode === "revision") return currentRevision() - settings.retentionRevisions;
    const oldest = this.#samples[0] as number;
    this.#samples.push(currentRevision());
    const maxSamples = Math.max(1, Math.floor(settings.retentionMs / this.#intervalMs));
    if (this.#samples.length > maxSamples) this.#samples.shift();
    return oldest;
  }

  async #compact(revision: number): Promise<void> {
    const { settings, clock, logger, compact } = this.#options;
    try {
      await compact({ kind: "compact", revision, isPhysical: false }, encodeCompactionRequest(revision));
      logger.log("info", "completed auto-compaction", { revision, mode: settings.mode });
      const periodMs = settings.mode === "periodic" ? periodOf(settings.retentionMs) : revisionModeIntervalMs;
      this.#dueMs = clock.nowMs() + periodMs;
    } catch (error) {
      if (this.#isClosed) return;
      logger.log("warn", "auto-compaction failed; retrying", { revision, error: String(error) });
    }
  }

  /** Idempotent. */
  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }
}

function periodOf(retentionMs: number): number {
  return Math.min(retentionMs, maxPeriodMs);
}

/** Encodes an `etcdserverpb.CompactionRequest`. KV commands are stored in the log in their wire format. */
export function encodeCompactionRequest(revision: number): Uint8Array {
  const writer = new WireWriter(16);
  writer.uintField(1, revision);
  return writer.finish();
}
