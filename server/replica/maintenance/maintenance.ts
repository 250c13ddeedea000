// Background maintenance of the store: physical compaction, hashing, corruption checks, scrubbing and defragmentation.
import type { Clock, Timer } from "../../lib/clock.ts";
import { createDeferred } from "../../lib/deferred.ts";
import type { Logger } from "../../lib/logger.ts";
import type { Metrics } from "../../lib/metrics.ts";
import type { RoleState } from "../../raft/types.ts";
import type { Alarm } from "../../state/command.ts";
import type { CorruptRecordError } from "../../state/errors.ts";
import type { MvccStore } from "../../state/mvcc/mvcc-store.ts";
import type { StateMachine } from "../../state/state-machine.ts";
import { type Backend, StorageError } from "../../storage/backend.ts";
import type { DiskSpace } from "../disk-space.ts";
import { fromLateFlush, ReplicaError } from "../errors.ts";
import type { Transport } from "../transport.ts";
import { CorruptionChecks } from "./corruption-checks.ts";
import { KeyHashes } from "./key-hashes.ts";
import type { MaintenanceIntervals } from "./maintenance-intervals.ts";
import { Scrubber } from "./scrubber.ts";

export interface MaintenanceOptions {
  readonly memberId: bigint;
  readonly machine: StateMachine;
  readonly backend: Backend;
  readonly transport: Transport;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: Metrics;
  readonly times: MaintenanceIntervals;
  readonly roleState: () => RoleState;
  /** Returns the bytes in use in the store's file. */
  readonly storeBytes: () => number;
  /** Resolves at the next command boundary; undefined if the state is at one now. */
  readonly waitForCommandBoundary: () => Promise<void> | undefined;
  /** Whether the store must not be accessed now. Polled. */
  readonly isPaused: () => boolean;
  /** Called after rows were removed. */
  readonly onWrites: () => void;
  /** Flushes the store. */
  readonly flush: () => Promise<void>;
  readonly diskSpace: Pick<DiskSpace, "isFull" | "withReserve">;
  readonly raiseAlarm: (alarm: Alarm) => Promise<unknown>;
  /** Transfers leadership away if this member is the leader. */
  readonly handOver: () => Promise<void>;
  /** Called on corruption or a storage failure. The process must exit. */
  readonly onFailed: (error: unknown) => void;
}

/** This member's store is corrupt, and the other members can continue without it. */
export class CorruptStoreError extends Error {
  override readonly name = "CorruptStoreError";
}

export class Maintenance {
  readonly keyHashes: KeyHashes;
  readonly checks: CorruptionChecks;
  readonly #options: MaintenanceOptions;
  readonly #physicalCompactor: PhysicalCompactor;
  readonly #scrubber: Scrubber;
  /** Whether a corruption report is being handled. */
  #isReporting = false;
  readonly #closing = new AbortController();
  #defragmenting: Promise<void> | undefined;

  constructor(options: MaintenanceOptions) {
    const { memberId, machine, logger, times, roleState } = options;
    const { mvcc, alarms } = machine;
    this.#options = options;
    const onDamaged = (error: CorruptRecordError): void => this.reportDamage(error);
    this.keyHashes = new KeyHashes({ ...options, mvcc, onDamaged });
    this.#physicalCompactor = new PhysicalCompactor({ ...options, mvcc, logger: logger.child("replica/maintenance") });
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
      onDone: () => logger.log("debug", "finished scrubbing the store", { "local-member-id": hex(memberId) }),
    });
  }

  get #others(): readonly bigint[] {
    const { machine, memberId } = this.#options;
    return machine.members.list().flatMap(({ id, name }) => (id === memberId || name === "" ? [] : [id]));
  }

  start(): void {
    this.#physicalCompactor.start();
    this.checks.start();
    this.#scrubber.start();
  }

  /**
   * Call for every corrupt row that is found. Reads of such a row fail, and a command that needs it stops the process.
   *
   * If the other members have a quorum, this member stops now, because as leader it could send the corrupt data to
   * followers in a snapshot. Otherwise it keeps serving and raises the CORRUPT alarm, which blocks writes until an
   * operator has intervened.
   */
  reportDamage(error: CorruptRecordError): void {
    const { machine, memberId, onFailed } = this.#options;
    if (this.#isReporting || machine.alarms.has({ memberId, type: "corrupt" })) return;
    this.#isReporting = true;
    this.#handleCorruption(error)
      .catch(onFailed)
      .finally(() => {
        this.#isReporting = false;
      });
  }

  async #handleCorruption(error: CorruptRecordError): Promise<void> {
    const { logger, memberId, raiseAlarm, handOver, onFailed } = this.#options;
    const othersHaveQuorum = this.#othersHaveQuorum();
    logger.log("error", "found a corrupt record in the store", {
      "local-member-id": hex(memberId),
      error: error.message,
      "others-can-go-on": othersHaveQuorum,
    });
    if (!othersHaveQuorum) {
      await raiseAlarm({ memberId, type: "corrupt" }).catch((cause: unknown) => {
        // The next scrub finds the row again and retries.
        logger.log("warn", "failed to raise the CORRUPT alarm", { error: String(cause) });
      });
      return;
    }
    await handOver();
    onFailed(
      new CorruptStoreError(
        `${error.message}: this member's store is corrupt; the other members continue without it. Remove this member ` +
          `(quorate member remove ${hex(memberId)}), add it again, and start it with an empty --data-dir and ` +
          "--initial-cluster-state existing.",
        { cause: error },
      ),
    );
  }

  /** Whether the other connected voters form a quorum. */
  #othersHaveQuorum(): boolean {
    const { machine, memberId, transport } = this.#options;
    const voters = machine.members.list().filter(({ isLearner }) => !isLearner);
    const working = voters.filter(({ id }) => id !== memberId && transport.connectedMs(id) !== undefined);
    return working.length > voters.length / 2;
  }

  /**
   * Returns the store's unused space to the file system. Requests are served meanwhile.
   *
   * @throws ReplicaError `no-room` or `defragment-failed` if the store is unchanged; `stopped-waiting` if the member is
   *   stopping, which includes any failure after the commit point.
   */
  async defragment(): Promise<void> {
    const { diskSpace, machine } = this.#options;
    this.#defragmenting ??= diskSpace
      .withReserve(async () => {
        // Finish the physical compaction first, or the copy may not fit on the disk.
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

  /** Call when a compaction has been applied. */
  onCompacted(): void {
    this.keyHashes.onCompacted();
    this.#physicalCompactor.start();
  }

  /** Call when a snapshot has replaced the state. */
  onStateReplaced(): void {
    this.keyHashes.onStateReplaced();
    // The snapshot may contain rows that its sender had compacted but not yet removed.
    this.#physicalCompactor.start();
  }

  /**
   * Resolves once the rows compacted up to `revision` have been removed from disk.
   *
   * @throws ReplicaError `stopped`, or `timed-out` if the disk is full. The rows are then removed once there is space.
   */
  async waitForSweep(revision: number): Promise<void> {
    await this.keyHashes.waitForCompaction(revision);
    await this.#physicalCompactor.waitFor(revision);
    await this.#options.flush().catch((error: unknown) => {
      throw fromLateFlush(error);
    });
  }

  close(): void {
    this.#closing.abort();
    this.checks.close();
    this.keyHashes.close();
    this.#scrubber.close();
    this.#physicalCompactor.close();
  }
}

/** Defragmentation proceeds after a flush that found the disk full, and reports how much space it needs. */
function ignoreFullDisk(error: unknown): void {
  if (!(error instanceof ReplicaError && error.code === "timed-out")) throw error;
}

const hex = (id: bigint): string => id.toString(16);

// Removes compacted rows from the store in small batches, to keep request latency low.

/** Rows scanned per step. */
const stepRows = 250;
/** Time and step limits of one batch, and the delay between batches, which is shorter while a client is waiting. */
const workMs = 3;
const maxSteps = 8;
const pauseMs = 10;
const waitedPauseMs = 1;
/** Delay while all remaining rows are pinned by reads. */
const heldPauseMs = 100;

interface PhysicalCompactorOptions {
  readonly mvcc: MvccStore;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Called after rows were removed. */
  readonly onWrites: () => void;
  /** Called on a storage failure. The process must exit. */
  readonly onFailed: (error: unknown) => void;
  /** Whether the store must not be accessed now. Polled. */
  readonly isPaused: () => boolean;
}

class PhysicalCompactor {
  readonly #options: PhysicalCompactorOptions;
  #waiting: { readonly revision: number; resolve(): void; reject(error: unknown): void }[] = [];
  #reportedRevision: number;
  #beganMs: number | undefined;
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(options: PhysicalCompactorOptions) {
    this.#options = options;
    this.#reportedRevision = options.mvcc.position.sweptRevision;
  }

  /** Schedules a batch, unless one is already scheduled. */
  start(): void {
    this.#startIn(this.#waiting.length > 0 ? waitedPauseMs : pauseMs);
  }

  #startIn(delayMs: number): void {
    if (this.#timer !== undefined || this.#isClosed) return;
    this.#timer = this.#options.clock.setTimer(delayMs, () => this.#step());
  }

  #step(): void {
    const { mvcc, clock, logger, isPaused, onWrites, onFailed } = this.#options;
    this.#timer = undefined;
    if (this.#isClosed) return;
    if (isPaused()) {
      this.start();
      return;
    }
    let isDone = false;
    this.#beganMs ??= clock.nowMs();
    const endMs = clock.nowMs() + workMs;
    try {
      for (let steps = 0; !isDone && steps < maxSteps && clock.nowMs() < endMs; steps++) isDone = mvcc.sweep(stepRows);
    } catch (error) {
      onFailed(error);
      return;
    }
    onWrites();
    const swept = mvcc.position.sweptRevision;
    const ready = this.#waiting.filter(({ revision }) => revision <= swept);
    this.#waiting = this.#waiting.filter(({ revision }) => revision > swept);
    for (const waiter of ready) waiter.resolve();
    if (isDone && swept > this.#reportedRevision && swept >= mvcc.compactRevision) {
      const took = `${Math.round(clock.nowMs() - this.#beganMs)}ms`;
      logger.log("info", "finished scheduled compaction", { "compact-revision": swept, took });
      this.#reportedRevision = swept;
    }
    if (isDone) this.#beganMs = undefined;
    if (!isDone) this.start();
    else if (swept < mvcc.compactRevision) this.#startIn(heldPauseMs);
  }

  /** Resolves once all rows compacted up to `revision` have been removed. */
  async waitFor(revision: number): Promise<void> {
    if (this.#isClosed) throw new ReplicaError("stopped");
    if (this.#options.mvcc.position.sweptRevision >= revision) return;
    const deferred = createDeferred<void>();
    this.#waiting.push({ revision, resolve: () => deferred.resolve(), reject: deferred.reject });
    this.start();
    await deferred.promise;
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    for (const waiter of this.#waiting) waiter.reject(new ReplicaError("stopped"));
    this.#waiting = [];
  }
}
