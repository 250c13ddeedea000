// What the parts of a schedule share on one instance.

import type { Client } from "../../sdk/index.ts";
import type { Warn } from "../../sdk/internal/warn.ts";
import type { RetryPolicy } from "../internal/retry-policy.ts";
import type { JobControls } from "./job-controls.ts";
import type { PausedSlots } from "./paused-slots.ts";
import type { ScheduleContext } from "./schedule-options.ts";
import type { ScheduleRun } from "./schedule-record.ts";
import type { ScheduleStore } from "./schedule-store.ts";
import type { SingletonContext } from "./singleton.ts";
import type { SlotCursor } from "./slot-cursor.ts";
import type { Retry } from "./unfinished-runs.ts";

export interface ScheduledJob {
  readonly client: Client;
  readonly name: string;
  /** The pattern and its time zone, as stored. */
  readonly pattern: string;
  readonly slots: SlotCursor;
  readonly body: (context: ScheduleContext) => unknown;
  readonly runTimeoutMs: number;
  readonly retry: RetryPolicy;
  readonly retriesInterrupted: boolean;
  /** Aborts when closing begins. A run in progress has its grace period from then on. */
  readonly closing: AbortSignal;
  readonly warn: Warn;
  now(): Date;
  /** Publishes the time of the next slot for metrics. */
  publishNext(): void;
  reportRun(run: ScheduleRun): void;
  reportFailure(error: unknown, slot: Date | undefined): void;
}

/** The state of one leadership. */
export interface Term {
  readonly context: SingletonContext;
  readonly store: ScheduleStore;
  readonly controls: JobControls;
  readonly pauses: PausedSlots;
  /** A slot that has failed, or that the previous leader did not finish. No later slot starts before it. */
  retry: Retry | undefined;
  mustResign: boolean;
}

/** Longest single sleep. Bounds the time to notice a clock change or a system suspend. */
export const sleepMs = 10_000;
