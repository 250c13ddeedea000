// The value of a schedule's key: one flat JSON object with the last run and the pattern in effect.

/**
 * The stored record of a run.
 *
 * @experimental
 */
export interface ScheduleRun {
  /** The scheduled time of the run. */
  readonly scheduledAt: Date;
  /**
   * `interrupted` if the run's signal aborted at the end of the grace period. Stays `running` if the instance crashed or
   * lost leadership during the run.
   */
  readonly state: "running" | "done" | "failed" | "interrupted";
  readonly startedAt: Date;
  /** `undefined` while the state is `running`. */
  readonly finishedAt: Date | undefined;
  /** Host name and process ID of the instance, separated by a space. */
  readonly by: string;
}

export interface ScheduleRecord {
  /** `undefined` before the first run. */
  readonly run: ScheduleRun | undefined;
  /** The cron pattern and time zone of the last leader, separated by a space. */
  readonly pattern: string | undefined;
  /** When `pattern` took effect. */
  readonly since: Date | undefined;
  /** How many earlier runs of the last slot ended without a record. */
  readonly crashes: number;
}

export function encodeRecord({ run, ...rest }: ScheduleRecord): string {
  if (run === undefined) return JSON.stringify(rest);
  const { scheduledAt: slot, state: outcome, ...details } = run;
  return JSON.stringify({ slot, outcome, ...details, ...rest });
}

/** Decodes a stored value. Unrelated data counts as an empty record, which the first leader overwrites. */
export function decodeRecord(text: string | undefined): ScheduleRecord {
  const { slot, outcome, startedAt, finishedAt, by, pattern, since, crashes } = parseObject(text);
  const slotDate = toDate(slot);
  return {
    run: slotDate && {
      scheduledAt: slotDate,
      state: outcome === "done" || outcome === "failed" || outcome === "interrupted" ? outcome : "running",
      startedAt: toDate(startedAt) ?? slotDate,
      finishedAt: toDate(finishedAt),
      by: String(by),
    },
    pattern: typeof pattern === "string" ? pattern : undefined,
    since: toDate(since),
    crashes: typeof crashes === "number" ? crashes : 0,
  };
}

function parseObject(text = "{}"): { readonly [field: string]: unknown } {
  try {
    return JSON.parse(text) ?? {};
  } catch {
    return {};
  }
}

const toDate = (value: unknown): Date | undefined =>
  typeof value === "string" && !Number.isNaN(Date.parse(value)) ? new Date(value) : undefined;
