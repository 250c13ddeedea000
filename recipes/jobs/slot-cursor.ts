// Decides which slot of a schedule runs next, and reports the slots that are skipped or late.

import { Cron } from "croner";
import type { Clock } from "../../lib/time/clock.ts";
import { InvalidArgumentError, QuorateError } from "../../sdk/index.ts";
import { checkType } from "../../sdk/internal/options.ts";
import type { Warn } from "../../sdk/internal/warn.ts";
import { reasonOf } from "../errors.ts";
import { publishJobEvent, slowRunMs } from "../internal/run-monitor.ts";
import { checkTimeZone } from "./time-zone.ts";

export type MissedPolicy = "latest" | "all" | "none";

/** A pause of a schedule, by the clocks of those who gave the orders. */
export interface PausePeriod {
  /** `undefined` if the pause was written by hand. */
  readonly pausedAt: Date | undefined;
  readonly resumedAt: Date;
}

/** Evaluating a pattern is slow, and an outage can span millions of slots. */
const maxCountedSlots = 100;
/** A frequent job that always overruns would otherwise warn after every run. The metric counts every slot. */
const minWarningIntervalMs = 60_000;

/**
 * When the clocks change, a pattern that lists its times repeats none, and those in the missing hour are merged. Croner's
 * default would treat a list or a range as an interval, which loses a run in the missing hour and repeats one in the other.
 */
export const createCron = (pattern: string, timezone: string): Cron =>
  new Cron(pattern.replace(/\b(\d\d?)-(\d\d?)\/([1-9]\d?)\b/g, toList), { timezone, fixedTimeRule: "no-wildcard" });

/** Spells out a range with a step, which Croner would treat as an interval under either rule. */
function toList(range: string, first: string, last: string, step: string): string {
  const length = Math.floor((Number(last) - Number(first)) / Number(step)) + 1;
  return length > 0 ? Array.from({ length }, (_, index) => Number(first) + index * Number(step)).join() : range;
}

/** Rejects the patterns of other schedulers that Croner would accept with another meaning. */
function checkDialect(pattern: string): void {
  const fields = pattern.trim().split(/\s+/);
  // AWS requires a `?` for one of its two day fields. In a pattern with seconds, these are the hour and the month.
  if (/^\s*(cron|rate)\(/.test(pattern) || (fields.length === 6 && [fields[2], fields[4]].includes("?"))) {
    throw new Error("this is the dialect of AWS; write five fields without the year, * for ?, and weekdays by name");
  }
  if (fields.length > 5 && fields[3] === "?" && /(^|[,-])\d/.test(fields[5]!)) {
    throw new Error("day 1 of the week is Sunday in the dialect of Quartz, and Monday here; write weekdays by name");
  }
}

export function parseCron(pattern: string, timeZone: string, now: Date): Cron {
  checkType(pattern, "string", "cron pattern");
  checkType(timeZone, "string", "timeZone");
  try {
    checkTimeZone(timeZone);
    checkDialect(pattern);
    const cron = createCron(pattern, timeZone);
    if (cron.nextRun(now) === null) throw new Error("it matches no future time");
    return cron;
  } catch (cause) {
    const text = `expected a pattern such as "0 3 * * *", got "${pattern}" in ${timeZone}: ${reasonOf(cause)}`;
    throw new InvalidArgumentError(`invalid cron pattern or time zone: ${text}`, { cause });
  }
}

export class SlotCursor {
  readonly #clock: Clock;
  readonly #name: string;
  readonly #cron: Cron;
  readonly #missed: MissedPolicy;
  readonly #warn: Warn;
  #position = new Date(0);
  #catchUpUntil: Date | undefined;
  #warnedMs = Number.NEGATIVE_INFINITY;
  /** The skipped slots that no warning has reported yet. */
  #unreported: { readonly first: Date; count: number; isExact: boolean } | undefined;

  constructor(clock: Clock, name: string, cron: Cron, missed: MissedPolicy, warn: Warn) {
    this.#clock = clock;
    this.#name = name;
    this.#cron = cron;
    this.#missed = missed;
    this.#warn = warn;
  }

  /** Every slot up to this time has been started or skipped. */
  get position(): Date {
    return this.#position;
  }

  /** Starts a term as the leader. No slot is skipped until the schedule has caught up, or until `catchUpUntil`. */
  reset(position: Date, catchUpUntil: Date | undefined): void {
    this.#position = position;
    this.#catchUpUntil = catchUpUntil;
  }

  onStarted(slot: Date): void {
    if (slot > this.#position) this.#position = slot;
  }

  /**
   * Skips the slots up to the end of a pause, or up to now if that is earlier, unless the policy is `all`. Those that were
   * due before the pause began were missed, and are reported. A beginning in the future is of a wrong clock, and says nothing.
   */
  skipPause({ pausedAt, resumedAt }: PausePeriod): void {
    if (this.#missed === "all") return;
    const end = new Date(Math.min(resumedAt.getTime(), this.#clock.wallMs()));
    if (pausedAt !== undefined && pausedAt <= end) this.#skipWhile((slot) => slot < pausedAt, pausedAt);
    const slot = this.#slotAfter(this.#position);
    if (slot !== undefined && slot <= end) this.#position = end;
  }

  /** Reports the slots from `first` on that were due under an earlier pattern, and that nothing runs any more. */
  onPatternReplaced(first: Date): void {
    this.#unreported ??= { first, count: 1, isExact: false };
    publishJobEvent({ kind: "schedule", name: this.#name, event: "skipped", count: 1 });
  }

  /** Gives the warning that the minimum interval has held back, because there will be no later one. */
  flush(): void {
    this.#warnedMs = Number.NEGATIVE_INFINITY;
    this.#warnIfBehind(undefined, new Date(this.#clock.wallMs()));
  }

  /** Skips the slots that the policy no longer runs. Returns the next one, which may be due or in the future. */
  next(): Date | undefined {
    const now = new Date(this.#clock.wallMs());
    const slot = this.#skipWhile((each) => this.#isSkipped(each, now), now);
    if (slot === undefined || slot > now) this.#catchUpUntil = undefined;
    this.#warnIfBehind(slot, now);
    return slot;
  }

  /** Skips and counts slots, all of which are before `limit`. Returns the first that remains. */
  #skipWhile(isSkipped: (slot: Date) => boolean, limit: Date): Date | undefined {
    let slot = this.#slotAfter(this.#position);
    let count = 0;
    while (slot !== undefined && isSkipped(slot)) {
      this.#unreported ??= { first: slot, count: 0, isExact: true };
      this.#unreported.count += 1;
      this.#position = slot;
      count += 1;
      if (count === maxCountedSlots) {
        this.#unreported.isExact = false;
        const recent = this.#cron.previousRuns(2, limit).at(-1);
        if (recent !== undefined && recent > slot) this.#position = recent;
      }
      slot = this.#slotAfter(this.#position);
    }
    if (count > 0) publishJobEvent({ kind: "schedule", name: this.#name, event: "skipped", count });
    return slot;
  }

  #slotAfter(time: Date): Date | undefined {
    return this.#cron.nextRun(time) ?? undefined;
  }

  #isSkipped(slot: Date, now: Date): boolean {
    if (slot > now || this.#missed === "all") return false;
    if (this.#catchUpUntil !== undefined && now < this.#catchUpUntil) return false;
    if (this.#missed === "none") return true;
    const following = this.#slotAfter(slot);
    return following !== undefined && following <= now;
  }

  #warnIfBehind(slot: Date | undefined, now: Date): void {
    if (this.#clock.nowMs() - this.#warnedMs < minWarningIntervalMs) return;
    let text: string;
    if (this.#unreported !== undefined) {
      const { first, count, isExact } = this.#unreported;
      const slots = `${isExact ? "" : "at least "}${count} ${count === 1 ? "slot" : "slots"}`;
      text = `job ${this.#name} skipped ${slots} since ${first.toISOString()}`;
    } else if (this.#missed === "all" && slot !== undefined && now.getTime() - slot.getTime() > slowRunMs) {
      text = `job ${this.#name} is behind schedule and has not started its slot ${slot.toISOString()}`;
    } else return;
    this.#unreported = undefined;
    this.#warnedMs = this.#clock.nowMs();
    const message = `${text}: an earlier run took too long, no instance was available, or the job is paused`;
    this.#warn(message, new QuorateError("RUN_OVERDUE", message));
  }
}
