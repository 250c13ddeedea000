// Admission control: rejects commands before they are proposed if this member or the cluster cannot handle them.
import type { StructuredLogger } from "../../../../lib/log/logger.ts";
import type { AlarmTable } from "../../state/cluster/alarm-table.ts";
import type { Alarm, Command } from "../../state/command.ts";
import { requiredFeatureVersions } from "../../state/feature-version.ts";
import { addsToStore } from "../../state/guards.ts";
import type { Wal } from "../../wal/wal.ts";
import { ReplicaError } from "../errors.ts";
import type { MemberHealth } from "../member-health.ts";

export interface AdmissionOptions {
  readonly memberId: bigint;
  readonly wal: Pick<Wal, "freeBytes">;
  readonly alarms: AlarmTable;
  /** The cluster feature version that this member has applied. */
  readonly featureVersion: () => number;
  readonly logger: StructuredLogger;
  readonly maxRequestBytes: number;
  /** Maximum size of the store, in bytes; 0 or less for no limit. */
  readonly quotaBytes: number;
  /** Returns the size of the store, including unflushed writes. */
  readonly storeBytes: () => number;
  /** Returns the number of committed entries that have not been applied. */
  readonly backlog: () => number;
  readonly isDiskFull: () => boolean;
  readonly health: Pick<MemberHealth, "isStalledFollower" | "canOthersWrite">;
  /** Starts discarding history to get below the quota. Returns false if there is none, or if that is disabled. */
  readonly reclaim?: () => boolean;
  readonly raiseAlarm: (alarm: Alarm) => Promise<unknown>;
}

/** Proposals are rejected when more committed entries than this are unapplied, as in etcd. */
const maxBacklog = 5000;
/** WAL space reserved for commands that do not add data, and the part of it that is reserved for alarms. */
const reserveBytes = 4 * 1024 * 1024;
const lastReserveBytes = 2 * 1024 * 1024;

export class Admission {
  readonly #options: AdmissionOptions;
  #isRaisingAlarm = false;

  constructor(options: AdmissionOptions) {
    this.#options = options;
  }

  /**
   * @param sizeBytes The encoded size of the command.
   * @throws ReplicaError `feature-unavailable`, `too-large`, `too-many-requests`, `stalled`, `disk-full`, `no-space`
   */
  check(command: Command, sizeBytes: number): void {
    const { maxRequestBytes, backlog, wal, isDiskFull, health } = this.#options;
    // The applied version is enough: the entry that raised it is committed, so it precedes this command in the log.
    if ((requiredFeatureVersions[command.kind] ?? 0) > this.#options.featureVersion())
      throw new ReplicaError("feature-unavailable");
    if (sizeBytes > maxRequestBytes) throw new ReplicaError("too-large");
    // An unhealthy member must still be able to raise and clear its alarm.
    if (command.kind === "alarm") return;
    if (health.isStalledFollower) throw new ReplicaError("stalled");
    if (backlog() > maxBacklog) throw new ReplicaError("too-many-requests");
    const room = wal.freeBytes - sizeBytes;
    if (room < lastReserveBytes || ((room < reserveBytes || isDiskFull()) && addsToStore(command)))
      throw new ReplicaError(health.canOthersWrite ? "disk-full" : "no-space");
  }

  /**
   * Rejects a command that adds data if the quota is exceeded, and raises the NOSPACE alarm. As in etcd, services call
   * this before validating the request.
   *
   * @throws ReplicaError `no-space`
   */
  checkQuota(command: Command): void {
    if (!addsToStore(command)) return;
    const { alarms, quotaBytes, storeBytes } = this.#options;
    if (alarms.isRaised("no-space")) throw new ReplicaError("no-space");
    if (quotaBytes <= 0 || storeBytes() < quotaBytes) return;
    // The write is delayed until there is space; see Replica.submit.
    if (this.#options.reclaim?.()) return;
    void this.#raiseAlarm();
    throw new ReplicaError("no-space");
  }

  /** Proposes the alarm, unless such a proposal is already in flight. */
  async #raiseAlarm(): Promise<void> {
    if (this.#isRaisingAlarm) return;
    this.#isRaisingAlarm = true;
    const { memberId, logger } = this.#options;
    try {
      await this.#options.raiseAlarm({ memberId, type: "no-space" });
    } catch (error) {
      // The next request that exceeds the quota retries.
      logger.log("warn", "failed to raise the NOSPACE alarm for the exceeded quota", { error: String(error) });
    }
    this.#isRaisingAlarm = false;
  }
}
