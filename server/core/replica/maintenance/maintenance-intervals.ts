// Intervals of the corruption checks and of scrubbing.

export interface CorruptionCheckIntervals {
  /** Interval of the full corruption check, in milliseconds; 0 also disables the first check. Default: 1 hour. */
  readonly corruptCheckIntervalMs: number;
  /** Delay between startup and the first full check, in milliseconds. Default: 30 seconds. */
  readonly corruptCheckDelayMs: number;
  /** Interval of the compaction hash check, in milliseconds; 0 disables it. Default: 1 minute. */
  readonly compactHashCheckIntervalMs: number;
}

export interface MaintenanceIntervals extends CorruptionCheckIntervals {
  /**
   * Time in which every row's checksum is verified once, in milliseconds; 0 disables scrubbing. Default: 50 minutes.
   */
  readonly scrubPeriodMs: number;
}

export const maintenanceIntervals: MaintenanceIntervals = {
  corruptCheckIntervalMs: 60 * 60 * 1000,
  corruptCheckDelayMs: 30 * 1000,
  compactHashCheckIntervalMs: 60 * 1000,
  scrubPeriodMs: 50 * 60 * 1000,
};
