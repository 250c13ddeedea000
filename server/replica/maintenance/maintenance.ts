// What a member does to its store beside serving it: removes what compaction freed, hashes what is there, compares itself
// with the others, and looks whether every row is still what was written.
import type { Clock } from "../../lib/clock.ts";
import type { Logger } from "../../lib/logger.ts";
import type { Metrics } from "../../lib/metrics.ts";
import type { RoleState } from "../../raft/types.ts";
import type { Alarm } from "../../state/command.ts";
import type { CorruptRecordError } from "../../state/errors.ts";
import type { StateMachine } from "../../state/state-machine.ts";
import { type Backend, StorageError } from "../../storage/backend.ts";
import type { DiskSpace } from "../disk-space.ts";
import { fromLateFlush, ReplicaError } from "../errors.ts";
import type { Transport } from "../transport.ts";
import { CorruptionChecks } from "./corruption-checks.ts";
import { KeyHashes } from "./key-hashes.ts";
import type { UpkeepTimes } from "./maintenance-intervals.ts";
import { Sweeper } from "./physical-compactor.ts";
import { Scrubber } from "./scrubber.ts";

export interface UpkeepOptions {
  readonly memberId: bigint;
  readonly machine: StateMachine;
  readonly backend: Backend;
  readonly transport: Transport;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: Metrics;
  readonly times: UpkeepTimes;
  readonly roleState: () => RoleState;
  /** Bytes on disk that hold rows. */
  readonly storeBytes: () => number;
  /** Resolves between two commands, with nothing left to do for any; undefined when that is so now. */
  readonly untilWhole: () => Promise<void> | undefined;
  /** Whether the store must not be touched now; it is looked at again soon. */
  readonly isPaused: () => boolean;
  /** Called after rows were removed. */
  readonly onWrites: () => void;
  /** Puts what was removed on disk. */
  readonly flush: () => Promise<void>;
  readonly diskSpace: Pick<DiskSpace, "isFull" | "withReserve">;
  readonly raiseAlarm: (alarm: Alarm) => Promise<unknown>;
  /** Gives leadership away, if this member has it. */
  readonly handOver: () => Promise<void>;
  /** The store is damaged; the process must stop. */
  readonly onFailed: (error: unknown) => void;
}

/** This member's copy of the data is damaged, and the others have it whole. */
export class DamagedCopyError extends Error {
  override readonly name = "DamagedCopyError";
}

export class Upkeep {
  readonly keyHashes: KeyHashes;
  readonly checks: CorruptionChecks;
  readonly #options: UpkeepOptions;
  readonly #sweeper: Sweeper;
  readonly #scrubber: Scrubber;
  /** Damage is being dealt with. */
  #isReporting = false;
  readonly #closing = new AbortController();
  #defragmenting: Promise<void> | undefined;

  constructor(options: UpkeepOptions) {
    const { memberId, machine, clock, logger, times, onWrites, onFailed, isPaused, roleState } = options;
    const { mvcc, alarms } = machine;
    this.#options = options;
    const onDamaged = (error: CorruptRecordError): void => this.reportDamage(error);
    this.keyHashes = new KeyHashes({ ...options, mvcc, onDamaged });
    this.#sweeper = new Sweeper(mvcc, clock, onWrites, onFailed, isPaused, (revision, tookMs) => {
      logger.child("replica/upkeep").log("info", "finished scheduled compaction", {
        "compact-revision": revision,
        took: `${Math.round(tookMs)}ms`,
      });
    });
    this.checks = new CorruptionChecks({
      ...options,
      mvcc,
      keyHashes: this.keyHashes,
      logger: logger.child("replica/corruption-checks"),
      others: () => this.#others,
      isLeader: () => roleState().role === "leader",
      raiseAlarm: async (id) => {
        const alarm = { memberId: id, type: "corrupt" } as const;
        if (!alarms.has(alarm)) await options.raiseAlarm(alarm);
      },
    });
    this.#scrubber = new Scrubber({
      ...options,
      mvcc,
      periodMs: times.scrubPeriodMs,
      onDamaged,
      onDone: () => logger.log("debug", "every row of the store was looked at", { "local-member-id": hex(memberId) }),
    });
  }

  get #others(): readonly bigint[] {
    const { machine, memberId } = this.#options;
    return machine.members.list().flatMap(({ id, name }) => (id === memberId || name === "" ? [] : [id]));
  }

  start(): void {
    this.#sweeper.start();
    this.checks.start();
    this.#scrubber.start();
  }

  /**
   * To be told of every damaged row that anybody meets. It is refused to whoever reads it, and stops the process where a
   * command needs it. Once it is known, a member that others can do without stops before that: as leader it would send its
   * damage to whoever falls behind. One that cannot be done without goes on answering, and raises the alarm: nothing more
   * is to be entrusted to this disk until somebody has looked.
   */
  reportDamage(error: CorruptRecordError): void {
    const { machine, memberId, onFailed } = this.#options;
    if (this.#isReporting || machine.alarms.has({ memberId, type: "corrupt" })) return;
    this.#isReporting = true;
    this.#dealWith(error)
      .catch(onFailed)
      .finally(() => {
        this.#isReporting = false;
      });
  }

  async #dealWith(error: CorruptRecordError): Promise<void> {
    const { logger, memberId, raiseAlarm, handOver, onFailed } = this.#options;
    const canGoOnWithout = this.#canGoOnWithout();
    logger.log("error", "a damaged record was found in the store", {
      "local-member-id": hex(memberId),
      error: error.message,
      "others-can-go-on": canGoOnWithout,
    });
    if (!canGoOnWithout) {
      await raiseAlarm({ memberId, type: "corrupt" }).catch((cause: unknown) => {
        // It is found again with the next round.
        logger.log("warn", "the alarm for a damaged record was not raised", { error: String(cause) });
      });
      return;
    }
    await handOver();
    onFailed(
      new DamagedCopyError(
        `${error.message}: this member's copy of the data is damaged, and the others have it whole. Remove this member ` +
          `(quorate member remove ${hex(memberId)}), add it again, and start it with an empty --data-dir and ` +
          "--initial-cluster-state existing.",
        { cause: error },
      ),
    );
  }

  /** Whether the other voters that are connected are a quorum. */
  #canGoOnWithout(): boolean {
    const { machine, memberId, transport } = this.#options;
    const voters = machine.members.list().filter(({ isLearner }) => !isLearner);
    const working = voters.filter(({ id }) => id !== memberId && transport.connectedMs(id) !== undefined);
    return working.length > voters.length / 2;
  }

  /**
   * Gives the disk back what the store does not use any more, while everything goes on.
   * @throws ReplicaError `no-room` or `defragment-failed` if the store is unchanged; `stopped-waiting` if the member is
   *   stopping, which includes any failure after the commit point.
   */
  async defragment(): Promise<void> {
    const { diskSpace, machine } = this.#options;
    this.#defragmenting ??= diskSpace
      .withReserve(async () => {
        // The copy must not include what a compaction is still removing, or it may not fit.
        if (diskSpace.isFull) await this.waitForSweep(machine.mvcc.compactRevision).catch(ignoreFullDisk);
        await this.#defragment();
      })
      .finally(() => {
        this.#defragmenting = undefined;
      });
    await this.#defragmenting;
  }

  async #defragment(): Promise<void> {
    const { backend, clock, logger, metrics } = this.#options;
    const inFlight = metrics.gauge("etcd_disk_defrag_inflight");
    const before = backend.sizeBytes().total;
    const startedMs = clock.nowMs();
    logger.log("info", "defragmenting", { "current-db-size-bytes": before });
    inFlight.set(1);
    try {
      await backend.defragment(this.#closing.signal);
    } catch (cause) {
      const { message } = cause as Error;
      const code = cause instanceof StorageError ? cause.code : undefined;
      logger.log("warn", "failed to defragment", { error: message });
      if (code !== "no-space" && code !== "rolled-back") this.#options.onFailed(cause);
      if (this.#closing.signal.aborted) throw new ReplicaError("stopped-waiting", message, { cause });
      throw new ReplicaError(code === "no-space" ? "no-room" : "defragment-failed", message, { cause });
    } finally {
      inFlight.set(0);
    }
    const tookMs = clock.nowMs() - startedMs;
    metrics.histogram("etcd_disk_backend_defrag_duration_seconds").observe(tookMs / 1000);
    const after = backend.sizeBytes().total;
    logger.log("info", "finished defragmenting directory", {
      "current-db-size-bytes-diff": after - before,
      "current-db-size-bytes": after,
      took: `${Math.round(tookMs)}ms`,
    });
  }

  /** To be called when a compaction was applied. */
  onCompacted(): void {
    this.keyHashes.onCompacted();
    this.#sweeper.start();
  }

  /** To be called when a snapshot has taken the place of the state. */
  onStateReplaced(): void {
    this.keyHashes.onStateReplaced();
    // The snapshot may hold what its sender had compacted and not swept yet.
    this.#sweeper.start();
  }

  /**
   * Resolves once nothing is left on disk of what a compaction to `revision` removed.
   * @throws ReplicaError `stopped`, `timed-out` when the disk is full: it is compacted, and will go when there is room.
   */
  async waitForSweep(revision: number): Promise<void> {
    await this.keyHashes.waitForCompaction(revision);
    await this.#sweeper.waitFor(revision);
    await this.#options.flush().catch((error: unknown) => {
      throw fromLateFlush(error);
    });
  }

  close(): void {
    this.#closing.abort();
    this.checks.close();
    this.keyHashes.close();
    this.#scrubber.close();
    this.#sweeper.close();
  }
}

/** Defragmentation goes ahead after a flush that found no space, and reports how much it needs. */
function ignoreFullDisk(error: unknown): void {
  if (!(error instanceof ReplicaError && error.code === "timed-out")) throw error;
}

const hex = (id: bigint): string => id.toString(16);
