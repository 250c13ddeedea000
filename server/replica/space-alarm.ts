// The replicated NOSPACE alarm that a member raises for its full disk and clears automatically.
//
// The alarm for an exceeded quota is identical, but stays until an operator disarms it. An empty marker file, which
// needs no free block, distinguishes the two across restarts.
import type { Disk } from "../lib/disk.ts";
import type { Logger } from "../lib/logger.ts";
import type { AlarmTable } from "../state/cluster/alarm-table.ts";
import type { Alarm } from "../state/command.ts";

export interface SpaceAlarmOptions {
  readonly memberId: bigint;
  readonly alarms: Pick<AlarmTable, "has">;
  readonly disk: Disk;
  readonly dir: string;
  readonly logger: Logger;
  readonly proposeAlarm: (alarm: Alarm, isRaised: boolean) => Promise<unknown>;
}

const markerName = "nospace-alarm";

export class SpaceAlarm {
  readonly alarm: Alarm;
  readonly #options: SpaceAlarmOptions;
  #mayBeRaised: boolean;

  constructor(options: SpaceAlarmOptions) {
    this.#options = options;
    this.alarm = { memberId: options.memberId, type: "no-space" };
    this.#mayBeRaised = options.disk.list(options.dir).includes(markerName);
  }

  /**
   * Whether the alarm was proposed and has not been cleared since. A proposal that timed out may have been committed.
   */
  get mayBeRaised(): boolean {
    return this.#mayBeRaised;
  }

  /** @throws ReplicaError */
  async raise(): Promise<void> {
    const { alarms, disk, dir, logger, proposeAlarm } = this.#options;
    if (alarms.has(this.alarm)) return;
    if (!this.#mayBeRaised) {
      this.#mayBeRaised = true;
      logger.log("error", "raising the NOSPACE alarm for the whole cluster: no quorum of members has free disk space");
      await this.#updateMarker(() => disk.open(`${dir}/${markerName}`, "create").close());
    }
    await proposeAlarm(this.alarm, true);
  }

  /** @throws ReplicaError */
  async clear(): Promise<void> {
    const { disk, dir, logger, proposeAlarm } = this.#options;
    if (!this.#mayBeRaised) return;
    await proposeAlarm(this.alarm, false);
    this.#mayBeRaised = false;
    logger.log("info", "cleared this member's NOSPACE alarm for the whole cluster");
    await this.#updateMarker(() => disk.remove(`${dir}/${markerName}`));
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
