// Decides which slots a request means, and whether they may run.

import { InvalidArgumentError, QuorateError } from "../../sdk/index.ts";
import type { StoredJob } from "./job-info.ts";
import { slotsAfter } from "./schedule-record.ts";

/** Selects past slots of a schedule: either `at`, or both `from` and `to`. */
export interface SlotSelection {
  /** The exact time of one slot. */
  readonly at?: Date | undefined;
  /** The start of a range of at most 1,000 slots, inclusive. It need not be the time of a slot. */
  readonly from?: Date | undefined;
  /** The end of that range, inclusive. */
  readonly to?: Date | undefined;
}

export interface SlotRange {
  readonly from: Date;
  readonly to: Date;
}

const maxSlots = 1000;

/** Returns `undefined` if nothing is selected. */
export function toSlotRange({ at, from, to }: SlotSelection): SlotRange | undefined {
  for (const [option, time] of Object.entries({ at, from, to })) {
    if (time !== undefined && !(time instanceof Date && time.getTime() > 0))
      throw new InvalidArgumentError(`invalid ${option}: expected a Date after 1970`);
  }
  if (from === undefined && to === undefined) return at && { from: at, to: at };
  if (at !== undefined || from === undefined || to === undefined)
    throw new InvalidArgumentError("invalid selection of slots: expected either at, or both from and to");
  if (from > to) throw new InvalidArgumentError("invalid selection of slots: from is later than to");
  return { from, to };
}

/** Returns the slots in a range. Throws if there are none or too many, or if the schedule may still run one by itself. */
export function pastSlotsOf(job: StoredJob, { from, to }: SlotRange, nowMs: number): readonly Date[] {
  const { name, pattern, timeZone } = job.info;
  const failure = `failed to run past slots of job ${name}`;
  if (pattern === undefined)
    throw new QuorateError("FAILED_PRECONDITION", `${failure}: no instance has led it yet; try again`);
  const candidates = (): Generator<Date, undefined> => slotsAfter(job.pattern, new Date(from.getTime() - 1));
  const slots: Date[] = [];
  for (const slot of candidates()) {
    if (slot > to) break;
    if (slots.push(slot) > maxSlots)
      throw new InvalidArgumentError(`${failure}: the range has more than ${maxSlots} slots; split it`);
    if (slot.getTime() > nowMs)
      throw new InvalidArgumentError(`${failure}: its slot ${slot.toISOString()} is in the future`);
    const cause = whyPending(job, slot);
    if (cause !== undefined)
      throw new QuorateError("FAILED_PRECONDITION", `${failure}: its slot ${slot.toISOString()} ${cause}`);
  }
  if (slots.length > 0) return slots;
  const when = from < to ? `from ${from.toISOString()} to ${to.toISOString()}` : `at ${from.toISOString()}`;
  const next = candidates().next().value?.toISOString() ?? "none";
  throw new InvalidArgumentError(`${failure}: "${pattern}" (${timeZone}) has no slot ${when}; the next one is ${next}`);
}

/** A request for a slot that the schedule is still to run would make it run twice. */
function whyPending({ info: { retry, pause }, pendingFrom }: StoredJob, slot: Date): string | undefined {
  const remedy = pause === undefined ? "wait for that" : "resume the job instead";
  if (retry?.scheduledAt.getTime() === slot.getTime()) return `is still to be retried; ${remedy}`;
  return pendingFrom !== undefined && slot >= pendingFrom
    ? `is still to be run or skipped by the schedule; ${remedy}`
    : undefined;
}
