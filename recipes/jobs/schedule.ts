// Distributed cron: each slot runs once per cluster. An elected instance runs the job and records each start and
// finish, so that its successor knows where to continue.
//   <name>           the last run and the pattern in effect; see schedule-record.ts
//   <name>/<lease>   election candidates; see placement.ts for which of them leads
//   <name>//job/     results, a pause and a requested run; see job-records.ts

import type { Cron } from "croner";
import { onAbort } from "../../lib/async/abort.ts";
import { safeEmit } from "../../lib/async/safe-emit.ts";
import { waitAtMost } from "../../lib/time/time-limit.ts";
import { repeat, sleep } from "../../lib/time/timers.ts";
import { createDeadlineSignal, toMs } from "../../sdk/for-recipes.ts";
import {
  type CallOptions,
  type Client,
  compare,
  type Duration,
  type KeyValue,
  op,
  QuorateError,
} from "../../sdk/index.ts";
import { ContextEmitter } from "../../sdk/internal/async-context.ts";
import { checkCallOptions, checkChoice, checkOptions, checkType } from "../../sdk/internal/options.ts";
import { type Warn, warnFor } from "../../sdk/internal/warn.ts";
import { scheduleChannel } from "../diagnostics.ts";
import type { Leadership } from "../election/election.ts";
import { reasonOf } from "../errors.ts";
import { emitFailure } from "../internal/callbacks.ts";
import { checkClient } from "../internal/check-client.ts";
import { identifyError } from "../internal/describe-failure.ts";
import { RunMonitor, toRunTimeoutMs } from "../internal/run-monitor.ts";
import { anySignal, waitForCompletion } from "../internal/waiting.ts";
import { checkedName } from "../ownership/contenders.ts";
import { JobControls } from "./job-controls.ts";
import {
  decodeOrder,
  emptyHistory,
  type JobResult,
  pauseKey,
  processName,
  publishResult,
  type RunStart,
  resumedKey,
  withResult,
} from "./job-records.ts";
import { PausedSlots } from "./paused-slots.ts";
import { Placement, takeOrdinal } from "./placement.ts";
import {
  type CandidateRecord,
  nextSlotOf,
  positionOf,
  type ScheduleRecord,
  type ScheduleRun,
} from "./schedule-record.ts";
import { readSchedule, ScheduleStore } from "./schedule-store.ts";
import {
  isCausedByAbort,
  Singleton,
  type SingletonContext,
  type SingletonOptions,
  type SingletonState,
} from "./singleton.ts";
import { parseCron, SlotCursor } from "./slot-cursor.ts";
import { interruptionError, type LostRun, lostRequest, type Retry, unfinishedSlot } from "./unfinished-runs.ts";

/** Options of {@link startSchedule}. */
export interface ScheduleOptions extends SingletonOptions {
  /**
   * IANA time zone of the pattern, such as `Europe/Berlin`, or an offset. An abbreviation that the IANA database lacks, such as
   * `BST`, is refused. Default: `UTC`, so that all instances agree.
   */
  readonly timeZone?: string;
  /**
   * How to handle slots that passed while no instance was available or the previous run was still in progress.
   * - `latest` (default): run only the most recent missed slot.
   * - `all`: run every missed slot, in order.
   * - `none`: skip them and wait for the next slot.
   *
   * Slots from before the schedule was first deployed, or before its pattern or time zone changed, are never run.
   * Skipped slots are reported as a `warning`. The slots of a pause are skipped without one, except with `all`.
   */
  readonly missed?: "latest" | "all" | "none";
  /**
   * Whether to rerun a slot whose instance crashed, was partitioned or exceeded `gracePeriod` during the run. After three
   * crashes, among which a shutdown does not count, the slot is recorded as failed. Default: `false`, because that run may have
   * completed or may still be in progress. The next leader then records it as failed, and emits `failure` with the code `RUN_INTERRUPTED`.
   */
  readonly retryInterrupted?: boolean;
  /** How long a run in progress may continue after `close()` before its signal aborts. Default: `"10s"`; during the shutdown of a service, as long as its grace period allows. */
  readonly gracePeriod?: Duration;
  /**
   * Time limit of a run. When it elapses, the run's signal aborts with a `TimeoutError` and the run counts as failed. The
   * next run waits up to 30 s for it to return. It has a new leadership, so the late run cannot commit once it has begun.
   * Default: no limit; a run that takes 5 minutes is reported as a `warning`.
   */
  readonly runTimeout?: Duration;
}

/** The argument of the job passed to {@link startSchedule}. */
export interface ScheduleContext extends SingletonContext {
  /** The scheduled time of this run, or the start of a requested one. It is unique, so it can serve as an idempotency key. */
  readonly scheduledAt: Date;
  /** Aborts when the run must stop: it exceeded `runTimeout`, leadership was lost, or the grace period of `close()` ended. */
  readonly signal: AbortSignal;
}

/** The state of one leadership. */
interface Term {
  readonly context: SingletonContext;
  readonly store: ScheduleStore;
  readonly controls: JobControls;
  readonly pauses: PausedSlots;
  /** A slot that the previous leader did not finish. */
  retry: Retry | undefined;
  mustResign: boolean;
}

const defaultGracePeriodMs = 10_000;
/** Longest single sleep. Bounds the time to notice a clock change or a system suspend. */
const sleepMs = 10_000;
/** How far in the future the last recorded slot may be before clock skew is reported. */
const maxClockDifferenceMs = 60_000;
/** How long a handover may take without losing slots. It outlasts the session of a successor that has just crashed. */
const maxHandoverMs = 60_000;

/** A scheduled job, returned by {@link startSchedule}. */
export class Schedule
  extends ContextEmitter<{
    /** Emitted on every state transition. */
    state: [state: SingletonState, previous: SingletonState];
    /** This instance has stopped: with the error if its fixed session was lost, and otherwise with `undefined`. Emitted once. */
    close: [error: unknown];
    /** Emitted after a run on this instance has finished and was recorded. */
    run: [run: ScheduleRun];
    /**
     * A run threw, timed out or was ended by a crash or a shutdown, or the scheduler failed (`scheduledAt` is then `undefined`). Later slots still run. Without a listener, this
     * becomes a warning.
     */
    failure: [error: unknown, scheduledAt: Date | undefined];
    /**
     * Slots were skipped, or a run takes long or ignores its signal (`RUN_OVERDUE`). Or the shutdown of this instance has
     * cut a run short that will not be repeated (`RUN_INTERRUPTED`).
     */
    warning: [warning: QuorateError];
  }>
  implements AsyncDisposable
{
  /** The name given at creation, from which the keys in the store are derived. */
  readonly name: string;
  readonly #client: Client;
  readonly #warn: Warn;
  readonly #cron: Cron;
  /** The pattern and its time zone, as stored. */
  readonly #pattern: string;
  readonly #body: (context: ScheduleContext) => unknown;
  readonly #slots: SlotCursor;
  readonly #runTimeoutMs: number;
  readonly #retriesInterrupted: boolean;
  readonly #gracePeriodMs: number | undefined;
  readonly #singleton: Singleton;
  /** Settles when the run in progress has been recorded. */
  #running: Promise<unknown> = Promise.resolve();
  #closing: Promise<boolean> | undefined;
  readonly #closeCalled = new AbortController();
  /** Keeps reporting the last run that was abandoned. Earlier ones are dropped, so that their timers do not accumulate. */
  #abandoned: RunMonitor | undefined;

  /** @internal Use {@link startSchedule}. */
  constructor(
    client: Client,
    name: string,
    pattern: string,
    body: (context: ScheduleContext) => unknown,
    options: ScheduleOptions = {},
  ) {
    super();
    checkOptions(
      options,
      ["timeZone", "missed", "retryInterrupted", "gracePeriod", "runTimeout", "session", "label", "restartDelay"],
      "startSchedule",
    );
    const {
      timeZone = "UTC",
      missed = "latest",
      retryInterrupted = false,
      gracePeriod,
      runTimeout,
      ...singletonOptions
    } = options;
    checkChoice(missed, ["latest", "all", "none"], "missed");
    checkClient(client);
    checkType(body, "function", "callback");
    checkType(retryInterrupted, "boolean", "retryInterrupted");
    this.name = checkedName(name);
    this.#client = client;
    this.#warn = warnFor(client, "QuorateJobWarning", this);
    this.#cron = parseCron(pattern, timeZone, this.#now());
    this.#pattern = `${pattern.trim().replace(/\s+/g, " ")} ${timeZone}`;
    this.#body = body;
    this.#slots = new SlotCursor(client.clock, name, this.#cron, missed, this.#warn);
    this.#runTimeoutMs = toRunTimeoutMs(runTimeout);
    this.#retriesInterrupted = retryInterrupted;
    this.#gracePeriodMs = gracePeriod === undefined ? undefined : toMs(gracePeriod, "gracePeriod");
    const { ordinal, release } = takeOrdinal(client, name);
    const runTimeoutMs = Number.isFinite(this.#runTimeoutMs) ? this.#runTimeoutMs : undefined;
    try {
      this.#singleton = new Singleton(client, name, (context) => this.#lead(context), singletonOptions, {
        job: {
          label: `job ${name}`,
          // The shutdown interrupts the run when its own time is up.
          stop: () => (this.#closing ??= this.#close(this.#gracePeriodMs ?? Number.POSITIVE_INFINITY)),
        },
        local: { pattern: this.#pattern, isClosing: () => this.#closeCalled.signal.aborted },
        details: { schedule: { pattern: this.#pattern, ordinal, runTimeoutMs } satisfies CandidateRecord },
      });
    } catch (error) {
      release();
      throw error;
    }
    this.#singleton.on("state", (state, previous) => safeEmit(() => this.emit("state", state, previous)));
    this.#singleton.on("close", (error) => {
      release();
      this.#slots.flush();
      safeEmit(() => this.emit("close", error));
    });
    this.#singleton.on("failure", (error) => this.#reportFailure(error, undefined));
  }

  /** `running` if this instance is elected to run the job; see {@link SingletonState}. */
  get state(): SingletonState {
    return this.#singleton.state;
  }

  /** The time of the next slot; `undefined` if the pattern has no future match. */
  get nextRunAt(): Date | undefined {
    return this.#cron.nextRun(this.#now()) ?? undefined;
  }

  #now(): Date {
    return new Date(this.#client.clock.wallMs());
  }

  /**
   * Returns the run of the most recent slot in the cluster, or `undefined` if there has been none. {@link JobHandle.inspect} also
   * has requested runs.
   *
   * @throws {TimeoutError} `timeout` (default: `"30s"`) elapsed.
   */
  async lastRun(options: CallOptions = {}): Promise<ScheduleRun | undefined> {
    return (await readSchedule(this.#client, this.name, options)).record.run;
  }

  /**
   * Stops this instance, and another one takes over. No further slot is started. A run in progress may continue for
   * `gracePeriod`; then its signal aborts, and the call waits for it to return. Idempotent.
   *
   * @throws {TimeoutError} `timeout` (default: no limit) elapsed before the run returned. Closing continues.
   */
  async close(options: CallOptions = {}): Promise<void> {
    checkCallOptions(options, []);
    this.#closing ??= this.#close(this.#gracePeriodMs ?? defaultGracePeriodMs);
    await waitForCompletion(this.#client, `job ${this.name} to stop`, options, this.#closing);
  }

  /** Calls `close()` at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /** Resolves with whether the run in progress finished within `gracePeriodMs`. */
  async #close(gracePeriodMs: number): Promise<boolean> {
    this.#closeCalled.abort();
    // The singleton keeps the process alive meanwhile.
    const finished = await waitAtMost(this.#client.clock, this.#running, gracePeriodMs);
    await this.#singleton.close();
    return finished !== undefined;
  }

  /** Runs slots and requests while this instance is the leader. Returning resigns. */
  async #lead(context: SingletonContext): Promise<void> {
    const { signal, leadership } = context;
    const store = await this.#takeOver(leadership, signal);
    using placement = new Placement(this.#client, leadership, this.#pattern, this.#warn);
    using controls = new JobControls(this.#client, this.name, this.#warn);
    using _published = { [Symbol.dispose]: () => this.#publishNext(undefined) };
    const pauses = new PausedSlots(this.#client, leadership, store, this.#slots, controls);
    const term: Term = { context, store, controls, pauses, retry: await this.#recover(store), mustResign: false };
    await pauses.apply();
    while (!signal.aborted) {
      if (this.#closing !== undefined) return await new Promise<void>((resolve) => onAbort(signal, resolve));
      this.#publishNext(this.nextRunAt);
      // A change during the requests below must end the wait too.
      const { changed } = controls;
      if (pauses.isOutdated) await pauses.apply();
      const slot = term.retry?.slot ?? this.#slots.next();
      const { position } = this.#slots;
      // Otherwise the next leader would report these skipped slots again, or run them.
      if (position > positionOf(store.record)) await store.write({ record: { ...store.record, since: position } });
      if (!term.mustResign && controls.request === undefined)
        await this.#waitUntil(slot, signal, placement.misplaced, changed);
      if (signal.aborted) return;
      if (term.mustResign || placement.misplaced.aborted) {
        await store.write({ record: { ...store.record, handedOverAt: this.#now() } });
        return;
      }
      // While this instance is stopping, the slot or the request stays due for the next leader.
      if (this.#closing !== undefined) continue;
      const { request } = controls;
      if (request !== undefined) await this.#track(this.#runRequested(request, term));
      else if (slot !== undefined && slot <= this.#now()) await this.#runUnlessPaused(slot, term);
    }
  }

  /** Reads the record, stores this instance's pattern, and continues where the previous leader stopped. */
  async #takeOver(leadership: Leadership, signal: AbortSignal): Promise<ScheduleStore> {
    const stored = await readSchedule(this.#client, this.name, { signal, timeout: Number.POSITIVE_INFINITY });
    const record = { ...stored.record, pattern: this.#pattern, since: this.#effectiveSince(stored.record) };
    const history = stored.history?.kind === "schedule" ? stored.history : emptyHistory("schedule");
    const store = new ScheduleStore(this.#client, leadership, { ...stored, record, history });
    // Tools find a schedule without an instance by its history.
    if (stored.record.pattern !== this.#pattern || stored.history !== history) await store.write({ history });
    // The previous leader was available during a handover, so the slots that passed meanwhile do not count as missed.
    const { handedOverAt } = record;
    this.#slots.reset(positionOf(record), handedOverAt && new Date(handedOverAt.getTime() + maxHandoverMs));
    if (record.run !== undefined) this.#checkClockSkew(record.run);
    const dropped = stored.record.pattern === this.#pattern ? undefined : nextSlotOf(stored.record);
    if (dropped !== undefined && dropped <= record.since) this.#slots.onPatternReplaced(dropped);
    return store;
  }

  #publishNext(nextRunAt: Date | undefined): void {
    scheduleChannel.publish({ name: this.name, nextRunAt });
  }

  #checkClockSkew({ scheduledAt, by }: ScheduleRun): void {
    if (scheduledAt.getTime() - this.#client.clock.wallMs() <= maxClockDifferenceMs) return;
    const text = `clock skew detected: the last run, on ${by}, was for ${scheduledAt.toISOString()}, which is in the future`;
    this.#reportFailure(
      new QuorateError("FAILED_PRECONDITION", `${text}. No slot will run before that time`),
      scheduledAt,
    );
  }

  /** Returns at `time`, or when one of the signals has aborted. */
  async #waitUntil(time: Date | undefined, ...signals: readonly AbortSignal[]): Promise<void> {
    const { clock } = this.#client;
    const timeMs = time?.getTime() ?? Number.POSITIVE_INFINITY;
    using scope = anySignal(...signals);
    while (timeMs > clock.wallMs() && !scope.signal.aborted) {
      await sleep(clock, Math.min(timeMs - clock.wallMs(), sleepMs), scope.signal, { ref: false });
    }
  }

  /** Returns when this instance's pattern took effect. Its earlier slots were never scheduled, so they were not missed. */
  #effectiveSince({ pattern, since }: ScheduleRecord): Date {
    const now = this.#now();
    return pattern === this.#pattern && since !== undefined && since < now ? since : now;
  }

  /** Reports the runs that the previous leader did not finish, and returns the slot that is to be repeated instead. */
  async #recover(store: ScheduleStore): Promise<Retry | undefined> {
    const request = lostRequest(store, this.#now());
    if (request !== undefined) await this.#reportLost(store, request);
    const last = unfinishedSlot(store, this.#retriesInterrupted, this.#now());
    if (last === undefined || "slot" in last) return last;
    await this.#reportLost(store, last);
    return undefined;
  }

  async #reportLost(store: ScheduleStore, { record, history, error, scheduledAt }: LostRun): Promise<void> {
    await store.write({ record, history });
    publishResult(this.name, history);
    this.#reportFailure(error, scheduledAt);
  }

  /** Lets `close` wait for a run. */
  #track<T>(running: Promise<T>): Promise<T> {
    this.#running = Promise.allSettled([running]);
    return running;
  }

  async #runUnlessPaused(slot: Date, term: Term): Promise<void> {
    const { changed } = term.controls;
    let isPaused = false;
    while (!isPaused) {
      if (await this.#track(this.#runSlot(slot, term))) return;
      isPaused = await term.pauses.apply();
      if (term.retry === undefined && this.#slots.position >= slot) return;
      if (this.#closing !== undefined) return;
    }
    await this.#waitUntil(new Date(this.#client.clock.wallMs() + sleepMs), term.context.signal, changed);
  }

  /** Returns `false` if there is a pause, or the end of one, to apply first. The store decides that, because the watch may lag. */
  async #runSlot(slot: Date, term: Term): Promise<boolean> {
    const { store } = term;
    const start = this.#startNow(undefined);
    const run: ScheduleRun = {
      scheduledAt: slot,
      state: "running",
      startedAt: start.startedAt,
      finishedAt: undefined,
      by: start.by,
    };
    const crashes = term.retry?.crashes ?? 0;
    const record = { ...store.record, crashes, isClosing: undefined, handedOverAt: undefined, run };
    const conditions = [compare(pauseKey(this.name)).missing(), compare(resumedKey(this.name)).missing()];
    if (!(await store.write({ record, conditions }))) return false;
    term.retry = undefined;
    this.#slots.onStarted(slot);
    await this.#execute(slot, start, term);
    return true;
  }

  /**
   * The write that records the start consumes the request, so no leader runs it again. The schedule's position does not
   * change, so the run neither replaces a slot nor is repeated like one.
   */
  async #runRequested(request: KeyValue, term: Term): Promise<void> {
    const { store, controls } = term;
    const { by, reason } = decodeOrder(request.value);
    const start = { ...this.#startNow(by), reason };
    const isStarted = await store.write({
      history: { ...store.history, requested: start },
      conditions: [compare(request.key).modRevision("==", request.modRevision)],
      ops: [op.delete(request.key)],
    });
    controls.onHandled(request);
    // Slots are whole seconds, and this time must differ from each.
    const startMs = start.startedAt.getTime();
    if (isStarted) await this.#execute(new Date(startMs % 1000 === 0 ? startMs + 1 : startMs), start, term);
  }

  #startNow(requestedBy: string | undefined): RunStart {
    return { startedAt: this.#now(), by: processName(), requestedBy };
  }

  /** Calls the job after its start has been recorded, and records its end. */
  async #execute(slot: Date, start: RunStart, term: Term): Promise<void> {
    const { context, store } = term;
    const { clock } = this.#client;
    this.#publishNext(this.nextRunAt);
    const startMs = clock.nowMs();
    const isSlot = start.requestedBy === undefined;
    const untilNoted = isSlot ? this.#noteShutdown(term) : undefined;
    const { failure, timeout } = await this.#callBody(slot, term);
    await untilNoted?.();
    // A job may react to its signal by returning, so a normal return does not show that it has finished.
    let state: JobResult["state"] = failure === undefined ? "done" : "failed";
    if (context.signal.aborted) state = "interrupted";
    if (timeout !== undefined) state = "failed";
    const error = state === "failed" ? identifyError(timeout ?? failure?.error) : undefined;
    const result = { ...start, state, durationMs: Math.round(clock.nowMs() - startMs), error };
    const end: ScheduleRun = {
      scheduledAt: slot,
      state,
      startedAt: start.startedAt,
      finishedAt: this.#now(),
      by: start.by,
    };
    const slotFields = isSlot ? { run: end, isClosing: undefined } : {};
    const record = { ...store.record, ...slotFields, timedOut: timeout !== undefined || undefined };
    await store.write({ record, history: withResult(store.history, result) });
    // A run that timed out may have left work behind. Only a new leadership, with a new token, fences that work.
    term.mustResign = timeout !== undefined;
    publishResult(this.name, store.history);
    safeEmit(() => this.emit("run", end));
    if (failure !== undefined) this.#reportFailure(failure.error, slot);
    if (state !== "interrupted" || (isSlot && this.#retriesInterrupted)) return;
    // The next leader reports the failure, but there may be none for a long time.
    const warning = interruptionError(`job ${this.name} was shut down during its run for ${slot.toISOString()}`);
    this.#warn(warning.message, warning);
  }

  /**
   * Records that a shutdown has begun during a run, because the process may be killed before the run returns. The returned
   * function ends that, and waits for the write.
   */
  #noteShutdown({ context, store }: Term): () => Promise<unknown> {
    const closing = anySignal(this.#closeCalled.signal, context.signal);
    let noted: Promise<unknown> = Promise.resolve();
    const stopListening = onAbort(closing.signal, () => {
      // If this write fails, so does that of the result, which reports it.
      if (context.leadership.lost === undefined)
        noted = Promise.allSettled([store.write({ record: { ...store.record, isClosing: true } })]);
    });
    return () => {
      stopListening();
      closing[Symbol.dispose]();
      return noted;
    };
  }

  /**
   * Calls the job and waits until it has settled or is abandoned. `failure` is what it threw, unless that was caused by
   * its signal. A timeout is reported at once, because the job may never settle.
   */
  async #callBody(slot: Date, { context: { signal, leadership }, controls }: Term) {
    const { clock } = this.#client;
    // Reading the leader's signal checks the session deadline, and aborts this one through the listener below.
    const own = createDeadlineSignal(() => void signal.aborted);
    const monitor = new RunMonitor({
      clock,
      kind: "schedule",
      name: this.name,
      subject: `the run of job ${this.name} for ${slot.toISOString()}`,
      timeoutMs: this.#runTimeoutMs,
      abort: (error) => {
        own.abort(error);
        this.#reportFailure(error, slot);
      },
      warn: this.#warn,
    });
    const stopListening = onAbort(signal, () => {
      own.abort(signal.reason);
      // A closing instance keeps its leadership for the run, so a time limit must stay in force.
      if (leadership.lost !== undefined || !Number.isFinite(this.#runTimeoutMs)) monitor.onAborted();
    });
    // Slots are reported as they are skipped, not only when the run ends. Those of a pause are not reported at all.
    const hasPause = (): boolean => controls.isPaused || controls.resumedRevision > 0n;
    const skipping = repeat(clock, sleepMs, () => signal.aborted || hasPause() || this.#slots.next());
    let failure: { readonly error: unknown } | undefined;
    const call = async (): Promise<"settled"> => {
      try {
        await this.#body({ signal: own.signal, leadership, scheduledAt: slot });
      } catch (error) {
        if (!isCausedByAbort(own.signal, error)) failure = { error };
      }
      monitor[Symbol.dispose]();
      return "settled";
    };
    const abandon = async (): Promise<"abandoned"> => {
      await monitor.stuck;
      // Without a timeout, nothing has permitted an overlap for as long as this instance is the leader.
      if (monitor.timeout === undefined) await new Promise<void>((resolve) => onAbort(leadership.endSignal, resolve));
      return "abandoned";
    };
    if ((await Promise.race([call(), abandon()])) === "abandoned") {
      this.#abandoned?.[Symbol.dispose]();
      this.#abandoned = monitor;
    }
    skipping.cancel();
    stopListening();
    return { failure, timeout: monitor.timeout };
  }

  #reportFailure(error: unknown, slot: Date | undefined): void {
    const when = slot === undefined ? "" : ` at ${slot.toISOString()}`;
    emitFailure(this, this.#warn, `job ${this.name} failed${when}: ${reasonOf(error)}`, error, slot);
  }
}

/**
 * Runs `body` on a cron schedule, once per slot, on one of the instances that call this function. The pattern has five
 * fields (minute, hour, day, month, weekday), or six with a leading seconds field.
 *
 * A slot that becomes due during a run counts as missed. Runs overlap only if one ignores its signal, which is reported.
 * If an instance crashes during a run, another instance continues with the following slots. The schedules of a client are
 * spread evenly over the instances, and move only between runs.
 *
 * @throws {InvalidArgumentError} The pattern or time zone is invalid, or the pattern matches no future time. Or this client
 *   already runs the name with another pattern or as a singleton, and that job is not closing.
 *
 * @example
 * await using nightly = startSchedule(client, "jobs/report", "0 3 * * *", async ({ scheduledAt, signal }) => {
 *   await fetch(`https://reports.example/${scheduledAt.toISOString()}`, { method: "POST", signal });
 * }, { timeZone: "Europe/Berlin" });
 */
export const startSchedule = (
  client: Client,
  name: string,
  pattern: string,
  body: (context: ScheduleContext) => unknown,
  options: ScheduleOptions = {},
): Schedule => new Schedule(client, name, pattern, body, options);
