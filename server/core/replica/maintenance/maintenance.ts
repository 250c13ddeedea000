// Background maintenance of the store: compaction, alarms, hashing, corruption checks, scrubbing and defragmentation.

import type { Disk } from "../../../../lib/files/disk.ts";
import type { StructuredLogger } from "../../../../lib/log/logger.ts";
import type { Metrics } from "../../../../lib/metrics.ts";
import type { SeededRandom } from "../../../../lib/seeded-random.ts";
import type { Clock } from "../../../../lib/time/clock.ts";
import type { RoleState } from "../../raft/types.ts";
import type { Alarm, CompactCommand } from "../../state/command.ts";
import type { ApplyOutcome } from "../../state/outcome.ts";
import { encodeCompaction } from "../../state/request-codec.ts";
import type { StateMachine } from "../../state/state-machine.ts";
import { type Backend, StorageError, type TableDump } from "../../storage/backend.ts";
import type { DiskSpace } from "../disk-space.ts";
import { ReplicaError, toFlushTimeout } from "../errors.ts";
import type { ReplicaConfig } from "../options.ts";
import { SpaceAlarm } from "../space-alarm.ts";
import type { Transport } from "../transport.ts";
import { CorruptAlarm } from "./corrupt-alarm.ts";
import { CorruptionChecks } from "./corruption-checks.ts";
import { CorruptionHandler } from "./corruption-handler.ts";
import { KeyHashes } from "./key-hashes.ts";
import { PhysicalCompactor } from "./physical-compactor.ts";
import { clearRatio, QuotaAlarm } from "./quota-alarm.ts";
import { QuotaCompactor } from "./quota-compactor.ts";
import { Scrubber } from "./scrubber.ts";

export interface MaintenanceOptions {
  readonly config: Pick<ReplicaConfig, "quotaBytes" | "autoCompaction" | "autoDisarm" | "maintenanceIntervals">;
  readonly memberId: bigint;
  readonly machine: StateMachine;
  readonly backend: Backend;
  readonly disk: Disk;
  /** The member's directory on the data volume. */
  readonly dir: string;
  readonly transport: Transport;
  readonly clock: Clock;
  readonly random: SeededRandom;
  readonly logger: StructuredLogger;
  readonly metrics: Metrics;
  readonly roleState: () => RoleState;
  /** Returns the bytes in use in the store's file. */
  readonly storeBytes: () => number;
  /** Resolves at the next command boundary; undefined if the state is at one now. */
  readonly waitForCommandBoundary: () => Promise<void> | undefined;
  /** Whether the store must not be accessed now. Polled. */
  readonly isPaused: () => boolean;
  /** Called after rows were removed. */
  readonly onWrites: () => void;
  /** Opens a view of all tables. */
  readonly openDump: () => Promise<TableDump>;
  /** Flushes the store. */
  readonly flush: () => Promise<void>;
  readonly diskSpace: Pick<DiskSpace, "isFull" | "totalBytes" | "withReserve">;
  readonly proposeAlarm: (alarm: Alarm, isRaised: boolean) => Promise<unknown>;
  readonly propose: (command: CompactCommand, request: Uint8Array) => Promise<ApplyOutcome>;
  /** Called when defragmentation has changed the store's size. */
  readonly onDefragmented: () => void;
  /** Transfers leadership away if this member is the leader. */
  readonly transferLeadership: () => Promise<void>;
  /** Called on corruption or a storage failure. The process must exit. */
  readonly onFailed: (error: unknown) => void;
}

export class Maintenance {
  readonly keyHashes: KeyHashes;
  readonly checks: CorruptionChecks;
  readonly corruption: CorruptionHandler;
  readonly scrubber: Scrubber;
  readonly quotaAlarm: QuotaAlarm;
  /** Undefined unless history is compacted early. */
  readonly quotaCompactor: QuotaCompactor | undefined;
  readonly #options: MaintenanceOptions;
  readonly #quotaBytes: number;
  readonly #physicalCompactor: PhysicalCompactor;
  readonly #corruptAlarm: CorruptAlarm;
  readonly #closing = new AbortController();
  #defragmenting: Promise<void> | undefined;
  /** Whether a client or the startup waits for the running defragmentation, which must then not be aborted. */
  #isDefragmentationRequired = false;
  #loggedAlarms: readonly Alarm[] = [];

  constructor(options: MaintenanceOptions) {
    const { config, memberId, machine, backend, disk, dir, diskSpace, transport, clock, logger, metrics } = options;
    const { waitForCommandBoundary, isPaused, proposeAlarm, onWrites, onFailed } = options;
    const { mvcc, alarms } = machine;
    this.#options = options;
    const isLeader = (): boolean => options.roleState().role === "leader";
    const { signal } = this.#closing;
    const { transferLeadership } = options;
    this.corruption = new CorruptionHandler({
      memberId,
      machine,
      transport,
      clock,
      logger,
      signal,
      proposeAlarm,
      transferLeadership,
      onFailed,
    });
    const onCorruption = (error: Error): void => void this.corruption.report(error);
    this.keyHashes = new KeyHashes({ mvcc, clock, metrics, waitForCommandBoundary, onCorruption });
    // On a small volume, the WAL and the copy that defragmentation writes need the other half.
    const capacityBytes = (): number => Math.min(this.#quotaBytes, diskSpace.totalBytes / 2);
    this.#physicalCompactor = new PhysicalCompactor({
      mvcc,
      clock,
      logger: logger.child("replica/maintenance"),
      isPaused,
      fillRatio: () => this.#storeBytes / capacityBytes(),
      onWrites,
      onFailed,
    });
    this.checks = new CorruptionChecks({
      memberId,
      times: config.maintenanceIntervals,
      mvcc,
      keyHashes: this.keyHashes,
      outcomes: machine.outcomes,
      transport,
      clock,
      logger: logger.child("replica/corruption-checks"),
      others: () => this.#others,
      learners: () => machine.members.list().flatMap(({ id, isLearner }) => (isLearner ? [id] : [])),
      isLeader,
      raiseAlarm: async (id) => {
        const alarm = { memberId: id, type: "corrupt" } as const;
        if (!alarms.has(alarm)) await proposeAlarm(alarm, true);
      },
      onOutvoted: () => this.corruption.onOutvoted(),
      scrub: () => this.scrubber.run(),
      corruptionCount: () => this.corruption.reportCount,
    });
    this.#corruptAlarm = this.#createCorruptAlarm(options);
    this.scrubber = new Scrubber({
      mvcc,
      clock,
      periodMs: config.maintenanceIntervals.scrubPeriodMs,
      signal,
      storeBytes: options.storeBytes,
      openDump: options.openDump,
      isPaused,
      onCorruption,
      onDone: () => logger.log("debug", "finished scrubbing the store", { "local-member-id": hex(memberId) }),
      onFailed,
    });
    this.#quotaBytes = config.quotaBytes > 0 ? config.quotaBytes : Number.POSITIVE_INFINITY;
    const quotaLogger = logger.child("replica/quota");
    this.quotaAlarm = new QuotaAlarm({
      alarm: new SpaceAlarm({ memberId, alarms, disk, dir, logger: quotaLogger, proposeAlarm }, "quota"),
      proposeAlarm,
      machine,
      clock,
      logger: quotaLogger,
      quotaBytes: this.#quotaBytes,
      autoDisarm: config.autoDisarm,
      storeBytes: () => this.#storeBytes,
      isDiskFull: () => diskSpace.isFull,
      isLeader,
      onFailed,
    });
    if (config.autoCompaction?.mode !== "adaptive") return;
    this.quotaCompactor = new QuotaCompactor({
      mvcc,
      backend,
      clock,
      logger: quotaLogger,
      quotaBytes: this.#quotaBytes,
      capacityBytes,
      storeBytes: () => this.#storeBytes,
      hasAlarm: () => alarms.has({ memberId, type: "no-space" }),
      compact: (revision) => this.compact(revision, "quota"),
      waitForFreedSpace: () => this.#waitForFreedSpace(),
      raiseAlarm: () => this.quotaAlarm.raise(),
      onFailed,
    });
  }

  #createCorruptAlarm({ memberId, machine, transport, clock, random, logger, roleState }: MaintenanceOptions) {
    return new CorruptAlarm({
      machine,
      clock,
      logger: logger.child("replica/corrupt-alarm"),
      signal: this.#closing.signal,
      roleState,
      isReachable: (id) => id === memberId || transport.connectedMs(id) !== undefined,
      findProblems: () => this.checks.findProblems(BigInt(random.below(2 ** 32))),
      disarm: (id) => this.disarmCorruptAlarm(id),
    });
  }

  /** The size that counts toward the quota, which includes unflushed writes. */
  get #storeBytes(): number {
    return this.#options.storeBytes() + this.#options.backend.memoryBytes;
  }

  get isNearQuota(): boolean {
    return this.#storeBytes >= this.#quotaBytes * clearRatio;
  }

  /**
   * Proposes a compaction. Also resolves if it is rejected, for example because another one came first.
   *
   * @throws ReplicaError
   */
  async compact(revision: number, reason: CompactCommand["reason"] = "schedule"): Promise<void> {
    const command: CompactCommand = { kind: "compact", revision, isPhysical: false, reason };
    await this.#options.propose(command, encodeCompaction(command));
  }

  /** Call when the alarms may have changed. Logs the changes, so that every member's log shows why writes fail. */
  onAlarms(): void {
    const { machine, logger } = this.#options;
    const [before, after] = [this.#loggedAlarms, machine.alarms.list()];
    const missingIn = (list: readonly Alarm[]) => (alarm: Alarm) =>
      !list.some(({ memberId, type }) => memberId === alarm.memberId && type === alarm.type);
    const fieldsOf = ({ memberId, type }: Alarm) => ({
      alarm: type === "no-space" ? "NOSPACE" : "CORRUPT",
      from: hex(memberId),
    });
    // The messages and fields are etcd's.
    for (const alarm of after.filter(missingIn(before))) logger.log("warn", "alarm raised", fieldsOf(alarm));
    for (const alarm of before.filter(missingIn(after))) logger.log("info", "alarm disarmed", fieldsOf(alarm));
    this.#loggedAlarms = after;
    this.quotaAlarm.watch();
    if (this.#options.config.autoDisarm) void this.#corruptAlarm.watch();
  }

  get #others(): readonly bigint[] {
    const { machine, memberId } = this.#options;
    return machine.members.list().flatMap(({ id, name }) => (id === memberId || name === "" ? [] : [id]));
  }

  start(): void {
    this.#physicalCompactor.start();
    this.checks.start();
    this.scrubber.start();
    this.onAlarms();
  }

  /** @throws ReplicaError */
  async disarmCorruptAlarm(memberId: bigint): Promise<void> {
    const alarm = { memberId, type: "corrupt" } as const;
    if (this.#options.machine.alarms.has(alarm)) await this.#options.proposeAlarm(alarm, false);
  }

  /**
   * Returns the store's unused space to the file system. Requests are served meanwhile.
   *
   * @param signal Rolls the defragmentation back, unless a call without a signal also waits for it.
   * @throws ReplicaError `no-room` or `defragment-failed` if the store is unchanged; `stopped-waiting` if the member is
   *   stopping, which includes any failure after the commit point.
   */
  async defragment(signal?: AbortSignal): Promise<void> {
    const { diskSpace } = this.#options;
    if (signal === undefined) this.#isDefragmentationRequired = true;
    const abort = new AbortController();
    signal?.addEventListener("abort", () => this.#isDefragmentationRequired || abort.abort(), { once: true });
    this.#defragmenting ??= diskSpace
      .withReserve(async () => {
        // Otherwise the copy would contain the compacted rows, and the store would still exceed its quota afterwards.
        await this.#waitForFreedSpace().catch(ignoreFullDisk);
        await this.#defragment(AbortSignal.any([this.#closing.signal, abort.signal]));
      })
      .finally(() => {
        this.#defragmenting = undefined;
        this.#isDefragmentationRequired = false;
      });
    await this.#defragmenting;
  }

  async #defragment(signal: AbortSignal): Promise<void> {
    const { backend, clock, logger, metrics } = this.#options;
    const inFlight = metrics.gauge("etcd_disk_defrag_inflight");
    const before = backend.sizeBytes().total;
    const startedMs = clock.nowMs();
    logger.log("info", "defragmenting", { "current-db-size-bytes": before });
    inFlight.set(1);
    try {
      await backend.defragment(signal);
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
    this.#options.onDefragmented();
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
    const { machine, logger, metrics } = this.#options;
    const { quotaBytes } = this.#options.config;
    const isEarly = machine.compactions.lastReason === "quota";
    this.keyHashes.onCompacted(isEarly);
    this.#physicalCompactor.start();
    if (!isEarly) return;
    metrics.counter("quorate_early_compactions_total").add(1);
    logger.log("warn", "compacted history early to stay within the storage quota", {
      "compact-revision": machine.mvcc.compactRevision,
      "current-revision": machine.mvcc.currentRevision,
      "db-size-in-use-bytes": this.#storeBytes,
      "quota-backend-bytes": quotaBytes,
    });
  }

  /** Call when a snapshot or a revision bump has replaced the state. */
  onStateReplaced(): void {
    this.keyHashes.onStateReplaced();
    this.onAlarms();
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
    await this.#flush();
  }

  /** Like {@link waitForSweep} for the compact revision, but does not wait while the store is paused. */
  async #waitForFreedSpace(): Promise<void> {
    const { machine, backend } = this.#options;
    const { compactRevision } = machine.mvcc;
    await this.keyHashes.waitForCompaction(compactRevision);
    await this.#physicalCompactor.waitWhileProgressing(compactRevision);
    if (backend.memoryBytes > 0) await this.#flush();
  }

  async #flush(): Promise<void> {
    await this.#options.flush().catch((error: unknown) => {
      throw toFlushTimeout(error);
    });
  }

  close(): void {
    this.#closing.abort();
    this.quotaAlarm.close();
    this.quotaCompactor?.close();
    this.checks.close();
    this.keyHashes.close();
    this.#physicalCompactor.close();
  }
}

/** Defragmentation proceeds after a flush that found the disk full, and reports how much space it needs. */
function ignoreFullDisk(error: unknown): void {
  if (!(error instanceof ReplicaError && error.code === "timed-out")) throw error;
}

const hex = (id: bigint): string => id.toString(16);
