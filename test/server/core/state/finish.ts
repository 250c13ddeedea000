// Helpers that run incremental operations to completion.
import type { Event, EventBatch } from "../../../../server/core/state/mvcc/events.ts";
import type { MvccStore } from "../../../../server/core/state/mvcc/mvcc-store.ts";
import { type Steps, WorkBudget } from "../../../../server/core/state/work-budget.ts";

export function finish<Result>(work: (budget: WorkBudget) => Steps<Result>): Result {
  const steps = work(new WorkBudget());
  for (;;) {
    const { done, value } = steps.next();
    if (done === true) return value;
  }
}

/** Runs an incremental read to completion. */
export function readAll<Result>(read: { step(maxRows: number): Result | undefined }): Result {
  for (;;) {
    const result = read.step(1000);
    if (result !== undefined) return result;
  }
}

/** Returns the events of a revision, reading them from history if they are not in the batch. */
export function eventsOf(mvcc: MvccStore, { revision, events }: EventBatch): readonly Event[] {
  if (events !== undefined) return events;
  const all: Event[] = [];
  for (let from: number | undefined = 0; from !== undefined;) {
    const chunk = mvcc.readEventsOf(revision, from, 100);
    all.push(...chunk.events);
    from = chunk.nextSub;
  }
  return all;
}
