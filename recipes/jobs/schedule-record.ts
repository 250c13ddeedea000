// The values of a schedule's keys. Its own key has one flat JSON object with the last run and the pattern in effect.

import { toDate } from "../../lib/text/json-fields.ts";
import { createCron } from "./slot-cursor.ts";

/** The stored record of a run. */
export interface ScheduleRun {
  /** The scheduled time of the run, or the start of a requested one. */
  readonly scheduledAt: Date;
  /**
   * `failed` if the run threw or exceeded `runTimeout`. `interrupted` if its signal aborted at the end of the grace period.
   * After that, and if the instance crashed or lost leadership during the run, the next leader records `failed` or repeats it.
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
  /** When `pattern` took effect, or the last slot that was skipped since. No slot up to this time is run any more. */
  readonly since: Date | undefined;
  /** How many earlier runs of the last slot ended without a record. */
  readonly crashes: number;
  /** The number of the last attempt at the last slot; `undefined` for the first. */
  readonly attempt: number | undefined;
  /** When that slot, which has failed, is to be attempted again. */
  readonly retryAt: Date | undefined;
  /** Whether the last run that ended exceeded `runTimeout`. */
  readonly timedOut: true | undefined;
  /** Whether the instance began to shut down during the run in progress. If the run never ends, that was no crash. */
  readonly isClosing: true | undefined;
  /** When the leader resigned although it could have continued. Cleared by the next run. */
  readonly handedOverAt: Date | undefined;
}

/** What a candidate's key holds in the field `schedule`, beside the description of its process. */
export interface CandidateRecord {
  /** As in {@link ScheduleRecord}. */
  readonly pattern: string;
  /** See placement.ts. */
  readonly ordinal: number;
  /** `undefined` if runs have no time limit. */
  readonly runTimeoutMs: number | undefined;
  /** Whether it has `missed: "all"`, and so runs the slots of a pause by itself. */
  readonly runsAllMissed: boolean;
}

/** Returns `undefined` for the value of any other contender. */
export function decodeCandidate(text: string): CandidateRecord | undefined {
  const { pattern, ordinal, runTimeoutMs, runsAllMissed } = (parseObject(text)["schedule"] ?? {}) as ReturnType<
    typeof parseObject
  >;
  if (typeof pattern !== "string" || typeof ordinal !== "number") return undefined;
  return {
    pattern,
    ordinal,
    runTimeoutMs: typeof runTimeoutMs === "number" ? runTimeoutMs : undefined,
    runsAllMissed: runsAllMissed === true,
  };
}

/** Returns the time up to which every slot has been started or skipped. */
export const positionOf = ({ run, since }: ScheduleRecord): Date =>
  new Date(Math.max(run?.scheduledAt.getTime() ?? 0, since?.getTime() ?? 0));

/** Splits {@link ScheduleRecord.pattern}. */
export function splitPattern(stored = ""): Record<"pattern" | "timeZone", string | undefined> {
  const [, pattern, timeZone] = /^(.*) (\S+)$/.exec(stored) ?? [];
  return { pattern, timeZone };
}

/** Returns the first slot that was neither started nor skipped, or `undefined` if there is none or the pattern is invalid. */
export const nextSlotOf = (record: ScheduleRecord): Date | undefined =>
  slotsAfter(record.pattern, positionOf(record)).next().value;

/** Yields the slots of a stored pattern that are later than `time`. An invalid pattern has none. */
export function* slotsAfter(stored: string | undefined, time: Date): Generator<Date, undefined> {
  const { pattern = "", timeZone = "" } = splitPattern(stored);
  try {
    const cron = createCron(pattern, timeZone);
    for (let slot = cron.nextRun(time); slot !== null; slot = cron.nextRun(slot)) yield slot;
  } catch {
    return undefined;
  }
}

export function encodeRecord({ run, ...rest }: ScheduleRecord): string {
  if (run === undefined) return JSON.stringify(rest);
  const { scheduledAt: slot, state: outcome, ...details } = run;
  return JSON.stringify({ slot, outcome, ...details, ...rest });
}

/** Decodes a stored value. Unrelated data counts as an empty record, which the first leader overwrites. */
export function decodeRecord(text: string | undefined): ScheduleRecord {
  const fields = parseObject(text);
  const { slot, outcome, startedAt, finishedAt, by, pattern, since, crashes, timedOut, isClosing, handedOverAt } =
    fields;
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
    attempt: toCount(fields["attempt"]),
    retryAt: toDate(fields["retryAt"]),
    timedOut: timedOut === true ? true : undefined,
    isClosing: isClosing === true ? true : undefined,
    handedOverAt: toDate(handedOverAt),
  };
}

function parseObject(text = "{}"): { readonly [field: string]: unknown } {
  try {
    return JSON.parse(text) ?? {};
  } catch {
    return {};
  }
}

export const toCount = (value: unknown): number | undefined =>
  typeof value === "number" && Number.isSafeInteger(value) && value > 0 ? value : undefined;
