// Reports a schedule that does not make progress.

import type { ScheduleState } from "../../../recipes/internal.ts";
import { shellQuotePositional } from "../../../server/lib/shell-quote.ts";
import { type Finding, finding } from "../finding.ts";

/** How long a run may block the next slot. It allows for a small difference between the clocks. */
const blockedSlotMs = 10_000;
/** How late a slot may be without a run in progress. It outlasts the failover after a crash. */
const lateSlotMs = 60_000;

export function checkSchedule(
  { name, nextSlot, hasTimedOut, running }: ScheduleState,
  nowMs: number,
): readonly Finding[] {
  const advice = `quorate explain election ${shellQuotePositional(name)}`;
  const lateMs = nowMs - (nextSlot?.getTime() ?? Number.POSITIVE_INFINITY);
  if (running !== undefined) {
    const runningMs = nowMs - running.startedAt.getTime();
    const values = { name, who: running.by, runningSeconds: runningMs / 1000 };
    if (lateMs > blockedSlotMs) return [finding("warning", "schedule.blocked", values, advice)];
    if (runningMs > running.overdueAfterMs) return [finding("warning", "schedule.slow", values, advice)];
  } else if (lateMs > lateSlotMs) {
    return [finding("warning", "schedule.late", { name, lateSeconds: lateMs / 1000 }, advice)];
  }
  return hasTimedOut ? [finding("warning", "schedule.timedOut", { name }, advice)] : [];
}
