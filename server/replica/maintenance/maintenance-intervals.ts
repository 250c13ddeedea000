// When a member compares its data with the others' and looks through its store.

export interface CorruptionCheckTimes {
  /** Between two comparisons that have a hash made, in milliseconds; 0 for none, neither after a start. */
  readonly compareEveryMs: number;
  /** From the start of a member until it is compared for the first time. */
  readonly firstAfterMs: number;
  /** Between two looks whether there was a compaction; 0 for none. */
  readonly compactionsEveryMs: number;
}

export interface UpkeepTimes extends CorruptionCheckTimes {
  /** Within this time every row is looked at once, in milliseconds; 0 for never. */
  readonly scrubPeriodMs: number;
}

export const upkeepTimes: UpkeepTimes = {
  compareEveryMs: 60 * 60 * 1000,
  firstAfterMs: 30 * 1000,
  compactionsEveryMs: 60 * 1000,
  scrubPeriodMs: 50 * 60 * 1000,
};
