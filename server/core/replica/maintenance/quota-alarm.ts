// The NOSPACE alarm that a member raises for its exceeded quota, and disarms once the store is smaller again. An alarm
// that an operator has activated stays.
import type { Clock, Timer } from "../../../../lib/time/clock.ts";
import type { StateMachine } from "../../state/state-machine.ts";
import { ReplicaError } from "../errors.ts";
import type { SpaceAlarm, SpaceAlarmOptions } from "../space-alarm.ts";

export interface QuotaAlarmOptions extends Pick<SpaceAlarmOptions, "logger" | "proposeAlarm"> {
  readonly alarm: SpaceAlarm;
  readonly machine: Pick<StateMachine, "alarms" | "members">;
  readonly clock: Clock;
  /** Infinite if there is no quota. */
  readonly quotaBytes: number;
  readonly autoDisarm: boolean;
  /** Returns the size that counts toward the quota. */
  readonly storeBytes: () => number;
  readonly isDiskFull: () => boolean;
  readonly isLeader: () => boolean;
  readonly onFailed: (error: unknown) => void;
}

/** The alarm is disarmed below this fraction of the quota, so that it is not raised again by the next few writes. */
export const clearRatio = 0.9;
const checkIntervalMs = 1000;

export class QuotaAlarm {
  readonly #options: QuotaAlarmOptions;
  readonly #alarm: SpaceAlarm;
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(options: QuotaAlarmOptions) {
    this.#options = options;
    this.#alarm = options.alarm;
  }

  /** @throws ReplicaError */
  raise(): Promise<void> {
    return this.#alarm.raise();
  }

  /** Call at startup and whenever the alarms may have changed. Polls for as long as a NOSPACE alarm may be raised. */
  watch(): void {
    const { machine, clock, autoDisarm, storeBytes, quotaBytes, onFailed } = this.#options;
    if (!autoDisarm || this.#isClosed) return;
    // A crash can leave the alarm without its marker.
    if (machine.alarms.has(this.#alarm.alarm) && storeBytes() >= quotaBytes) void this.#alarm.mark();
    if (this.#timer !== undefined || !(this.#alarm.mayBeRaised || machine.alarms.isRaised("no-space"))) return;
    this.#timer = clock.setTimer(checkIntervalMs, () => {
      this.#disarm().then(() => {
        this.#timer = undefined;
        this.watch();
      }, onFailed);
    });
  }

  async #disarm(): Promise<void> {
    const { machine, logger, storeBytes, quotaBytes, isDiskFull, isLeader, proposeAlarm } = this.#options;
    try {
      if (storeBytes() < quotaBytes * clearRatio && !isDiskFull()) await this.#alarm.clear();
      // A removed member cannot disarm its alarm, and its store no longer matters.
      for (const alarm of machine.alarms.list()) {
        if (isLeader() && alarm.type === "no-space" && machine.members.wasRemoved(alarm.memberId))
          await proposeAlarm(alarm, false);
      }
    } catch (error) {
      if (!(error instanceof ReplicaError)) throw error;
      if (!this.#isClosed) logger.log("warn", "failed to disarm the NOSPACE alarm; retrying", { error: error.message });
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }
}
