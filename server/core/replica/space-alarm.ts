// The replicated NOSPACE alarm that a member raises for its full disk or its exceeded quota, and clears automatically.
//
// The alarm does not record its cause, and an operator can activate it too. An empty marker file for each cause, which
// needs no free block, tells them apart across restarts.
import type { Disk } from "../../../lib/files/disk.ts";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import type { AlarmTable } from "../state/cluster/alarm-table.ts";
import type { Alarm } from "../state/command.ts";

export interface SpaceAlarmOptions {
  readonly memberId: bigint;
  readonly alarms: Pick<AlarmTable, "has">;
  readonly disk: Disk;
  readonly dir: string;
  readonly logger: StructuredLogger;
  readonly proposeAlarm: (alarm: Alarm, isRaised: boolean) => Promise<unknown>;
}

const causes = {
  disk: { markerName: "nospace-alarm", text: "no quorum of members has free disk space" },
  quota: {
    markerName: "quota-alarm",
    text: "the store exceeds --quota-backend-bytes; delete keys and compact, or raise the quota",
  },
} as const;

export class SpaceAlarm {
  readonly alarm: Alarm;
  readonly #options: SpaceAlarmOptions;
  readonly #cause: (typeof causes)[keyof typeof causes];
  #mayBeRaised: boolean;

  constructor(options: SpaceAlarmOptions, cause: keyof typeof causes = "disk") {
    this.#cause = causes[cause];
    this.#options = options;
    this.alarm = { memberId: options.memberId, type: "no-space" };
    this.#mayBeRaised = options.disk.list(options.dir).includes(this.#cause.markerName);
  }

  /**
   * Whether the alarm was proposed and has not been cleared since. A proposal that timed out may have been committed.
   */
  get mayBeRaised(): boolean {
    return this.#mayBeRaised;
  }

  /** @throws ReplicaError */
  async raise(): Promise<void> {
    const { alarms, logger, proposeAlarm } = this.#options;
    if (alarms.has(this.alarm)) return;
    if (!this.#mayBeRaised) logger.log("error", `raising the NOSPACE alarm for the whole cluster: ${this.#cause.text}`);
    const marking = this.mark();
    // After a crash, an alarm without its marker would never be cleared. That of the quota is proposed at once, because
    // clients expect it after their rejected write; it is marked again at startup (maintenance/quota-alarm.ts).
    if (this.#cause === causes.disk) await marking;
    await Promise.all([marking, proposeAlarm(this.alarm, true)]);
  }

  /** Records that the alarm has this cause, so that {@link SpaceAlarm.clear} clears it. Never rejects. */
  async mark(): Promise<void> {
    const { disk, dir } = this.#options;
    if (this.#mayBeRaised) return;
    this.#mayBeRaised = true;
    await this.#updateMarker(() => disk.open(`${dir}/${this.#cause.markerName}`, "create").close());
  }

  /** @throws ReplicaError */
  async clear(): Promise<void> {
    const { alarms, disk, dir, logger, proposeAlarm } = this.#options;
    if (!this.#mayBeRaised) return;
    await proposeAlarm(this.alarm, false);
    // The proposal is rejected if auth was enabled while it was in flight. The caller retries while `mayBeRaised`.
    if (alarms.has(this.alarm)) return;
    this.#mayBeRaised = false;
    logger.log("info", "cleared this member's NOSPACE alarm for the whole cluster");
    await this.#updateMarker(() => disk.remove(`${dir}/${this.#cause.markerName}`));
  }

  /** Logs errors instead of throwing, so that a failure to write the marker does not block the alarm. */
  async #updateMarker(update: () => Promise<void> | void): Promise<void> {
    const { disk, dir, logger } = this.#options;
    try {
      await update();
      await disk.syncDir(dir);
    } catch (error) {
      const message = "failed to update the alarm marker; after a restart, the alarm may need `quorate alarm disarm`";
      logger.log("warn", message, { error: String(error) });
    }
  }
}
