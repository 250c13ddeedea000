// What the elected instance of a schedule does: it continues where its predecessor stopped, and waits for each slot or request.

import { onAbort } from "../../lib/async/abort.ts";
import { sleep } from "../../lib/time/timers.ts";
import { QuorateError } from "../../sdk/index.ts";
import { scheduleChannel } from "../diagnostics.ts";
import type { Leadership } from "../election/election.ts";
import { anySignal } from "../internal/waiting.ts";
import { JobControls } from "./job-controls.ts";
import { emptyHistory, publishResult } from "./job-records.ts";
import { PausedSlots } from "./paused-slots.ts";
import { Placement } from "./placement.ts";
import { nextSlotOf, positionOf, type ScheduleRecord, type ScheduleRun } from "./schedule-record.ts";
import type { ScheduleRunner } from "./schedule-runner.ts";
import { readSchedule, ScheduleStore } from "./schedule-store.ts";
import { type ScheduledJob, sleepMs, type Term } from "./scheduled-job.ts";
import type { SingletonContext } from "./singleton.ts";
import { type LostRun, lostRequest, pendingRetry, type Retry, unfinishedSlot } from "./unfinished-runs.ts";

/** How far in the future the last recorded slot may be before clock skew is reported. */
const maxClockDifferenceMs = 60_000;
/** How long a handover may take without losing slots. It outlasts the session of a successor that has just crashed. */
const maxHandoverMs = 60_000;

export class ScheduleLeader {
  readonly #job: ScheduledJob;
  readonly #runner: ScheduleRunner;

  constructor(job: ScheduledJob, runner: ScheduleRunner) {
    this.#job = job;
    this.#runner = runner;
  }

  /** Runs slots and requests while this instance is the leader. Returning resigns. */
  async lead(context: SingletonContext): Promise<void> {
    const { client, name, pattern, slots, closing, warn } = this.#job;
    const { signal, leadership } = context;
    const store = await this.#takeOver(leadership, signal);
    using placement = new Placement(client, leadership, pattern, warn);
    using controls = new JobControls(client, name, warn);
    using _published = { [Symbol.dispose]: () => scheduleChannel.publish({ name, nextRunAt: undefined }) };
    const pauses = new PausedSlots(client, leadership, store, slots, controls);
    const term: Term = { context, store, controls, pauses, retry: await this.#recover(store), mustResign: false };
    await pauses.apply();
    // A requested run that times out or crashes ends its term, so the turns continue across terms.
    let isSlotsTurn = store.history.results[0]?.requestedBy !== undefined;
    while (!signal.aborted) {
      if (closing.aborted) return await new Promise<void>((resolve) => onAbort(signal, resolve));
      this.#job.publishNext();
      // A change during the requests below must end the wait too.
      const { changed } = controls;
      if (pauses.isOutdated) await pauses.apply();
      const next = slots.next();
      const slot = term.retry?.slot ?? next;
      const dueAt = term.retry?.at ?? slot;
      const { position } = slots;
      // Otherwise the next leader would report these skipped slots again, or run them.
      if (position > positionOf(store.record)) await store.write({ record: { ...store.record, since: position } });
      if (!term.mustResign && controls.request === undefined)
        await this.#waitUntil(this.#wakeTime(dueAt, next), signal, placement.misplaced, changed);
      if (signal.aborted) return;
      if (term.mustResign || placement.misplaced.aborted) {
        await store.write({ record: { ...store.record, handedOverAt: this.#job.now() } });
        return;
      }
      // While this instance is stopping, the slot or the request stays due for the next leader.
      if (closing.aborted) continue;
      const { request } = controls;
      const isDue = dueAt !== undefined && dueAt <= this.#job.now();
      // Requests and slots take turns, so that a long range of past slots does not make the schedule miss new ones.
      if (request !== undefined && !(isDue && isSlotsTurn && !controls.isPaused)) {
        isSlotsTurn = true;
        await this.#runner.runRequested(request, term);
      } else if (isDue && slot !== undefined) {
        isSlotsTurn = false;
        await this.#runUnlessPaused(slot, term);
      }
    }
  }

  /** The slots that pass during the backoff of a retry are skipped and reported as they do. */
  #wakeTime(dueAt: Date | undefined, next: Date | undefined): Date | undefined {
    if (dueAt === undefined || next === undefined || dueAt <= next) return dueAt;
    return new Date(Math.min(dueAt.getTime(), this.#job.client.clock.wallMs() + sleepMs));
  }

  /** Reads the record, stores this instance's pattern, and continues where the previous leader stopped. */
  async #takeOver(leadership: Leadership, signal: AbortSignal): Promise<ScheduleStore> {
    const { client, name, pattern, slots } = this.#job;
    const stored = await readSchedule(client, name, { signal, timeout: Number.POSITIVE_INFINITY });
    const record = { ...stored.record, pattern, since: this.#effectiveSince(stored.record) };
    const history = stored.history?.kind === "schedule" ? stored.history : emptyHistory("schedule");
    const store = new ScheduleStore(client, leadership, { ...stored, record, history });
    // Tools find a schedule without an instance by its history.
    if (stored.record.pattern !== pattern || stored.history !== history) await store.write({ history });
    // The previous leader was available during a handover, so the slots that passed meanwhile do not count as missed.
    const { handedOverAt } = record;
    slots.reset(positionOf(record), handedOverAt && new Date(handedOverAt.getTime() + maxHandoverMs));
    if (record.run !== undefined) this.#checkClockSkew(record.run);
    const dropped = stored.record.pattern === pattern ? undefined : nextSlotOf(stored.record);
    if (dropped !== undefined && dropped <= record.since) slots.onPatternReplaced(dropped);
    return store;
  }

  #checkClockSkew({ scheduledAt, by }: ScheduleRun): void {
    if (scheduledAt.getTime() - this.#job.client.clock.wallMs() <= maxClockDifferenceMs) return;
    const text = `clock skew detected: the last run, on ${by}, was for ${scheduledAt.toISOString()}, which is in the future`;
    this.#job.reportFailure(
      new QuorateError("FAILED_PRECONDITION", `${text}. No slot will run before that time`),
      scheduledAt,
    );
  }

  /** Returns at `time`, or when one of the signals has aborted. */
  async #waitUntil(time: Date | undefined, ...signals: readonly AbortSignal[]): Promise<void> {
    const { clock } = this.#job.client;
    const timeMs = time?.getTime() ?? Number.POSITIVE_INFINITY;
    using scope = anySignal(...signals);
    while (timeMs > clock.wallMs() && !scope.signal.aborted) {
      await sleep(clock, Math.min(timeMs - clock.wallMs(), sleepMs), scope.signal, { ref: false });
    }
  }

  /** Returns when this instance's pattern took effect. Its earlier slots were never scheduled, so they were not missed. */
  #effectiveSince({ pattern, since }: ScheduleRecord): Date {
    const now = this.#job.now();
    return pattern === this.#job.pattern && since !== undefined && since < now ? since : now;
  }

  /** Reports the runs that the previous leader did not finish, and returns the slot that is to be repeated instead. */
  async #recover(store: ScheduleStore): Promise<Retry | undefined> {
    const request = lostRequest(store, this.#job.now());
    if (request !== undefined) await this.#reportLost(store, request);
    const last = unfinishedSlot(store, this.#job.retriesInterrupted, this.#job.now());
    if (last === undefined) return this.#resumeRetry(store);
    if ("slot" in last) return last;
    await this.#reportLost(store, last);
    return undefined;
  }

  /** This instance may allow fewer attempts than its predecessor. The slot's failure has been reported already. */
  async #resumeRetry(store: ScheduleStore): Promise<Retry | undefined> {
    const retry = pendingRetry(store.record, this.#job.retry, this.#job.now());
    if (retry?.at?.getTime() !== store.record.retryAt?.getTime())
      await store.write({ record: { ...store.record, retryAt: retry?.at } });
    return retry;
  }

  async #reportLost(store: ScheduleStore, { record, history, error, scheduledAt }: LostRun): Promise<void> {
    await store.write({ record, history });
    publishResult(this.#job.name, history);
    this.#job.reportFailure(error, scheduledAt);
  }

  async #runUnlessPaused(slot: Date, term: Term): Promise<void> {
    const { changed } = term.controls;
    let isPaused = false;
    while (!isPaused) {
      if (await this.#runner.runSlot(slot, term)) return;
      isPaused = await term.pauses.apply();
      if (term.retry === undefined && this.#job.slots.position >= slot) return;
      if (this.#job.closing.aborted) return;
    }
    if (term.controls.request !== undefined) return;
    await this.#waitUntil(new Date(this.#job.client.clock.wallMs() + sleepMs), term.context.signal, changed);
  }
}
