// Distributed cron: each slot runs once per cluster. An elected instance runs the job and records each start and
// finish, so that its successor knows where to continue.
//   <name>           the last run and the pattern in effect; see schedule-record.ts
//   <name>/<lease>   election candidates; see placement.ts for which of them leads

import { hostname } from "node:os";
import type { Cron } from "croner";
import { type CallOptions, type Client, compare, type Duration, op, QuorateError } from "../../sdk/index.ts";
import { onAbort } from "../../sdk/internal/abort.ts";
import { ContextEmitter } from "../../sdk/internal/async-context.ts";
import { repeat, sleep, waitAtMost } from "../../sdk/internal/clock.ts";
import { checkCallOptions, checkChoice, checkOptions, checkType } from "../../sdk/internal/options.ts";
import { safeEmit } from "../../sdk/internal/safe-emit.ts";
import { type Warn, warnFor } from "../../sdk/internal/warn.ts";
import { createDeadlineSignal, toMs } from "../../sdk/internal.ts";
import type { Leadership } from "../election/election.ts";
import { reasonOf } from "../errors.ts";
import { emitFailure } from "../internal/callbacks.ts";
import { checkClient } from "../internal/check-client.ts";
import { RunMonitor, toRunTimeoutMs } from "../internal/run-monitor.ts";
import { anySignal, readFromCluster, retry, WaitDeadline, waitForCompletion } from "../internal/waiting.ts";
import { checkedName, lenientText } from "../ownership/contenders.ts";
import { Placement, takeOrdinal } from "./placement.ts";
import {
  type CandidateRecord,
  decodeRecord,
  encodeRecord,
  positionOf,
  type ScheduleRecord,
  type ScheduleRun,
} from "./schedule-record.ts";
import {
  isCausedByAbort,
  Singleton,
  type SingletonContext,
  type SingletonOptions,
  type SingletonState,
} from "./singleton.ts";
import { parseCron, SlotCursor } from "./slot-cursor.ts";

/**
 * Options of {@link startSchedule}.
 *
 * @experimental
 */
export interface ScheduleOptions extends SingletonOptions {
  /** IANA time zone of the pattern, such as `Europe/Berlin`. Default: `UTC`, so that all instances agree. */
  readonly timeZone?: string;
  /**
   * How to handle slots that passed while no instance was available or the previous run was still in progress.
   * - `latest` (default): run only the most recent missed slot.
   * - `all`: run every missed slot, in order.
   * - `none`: skip them and wait for the next slot.
   *
   * Slots from before the schedule was first deployed, or before its pattern or time zone changed, are never run.
   * Skipped slots are reported as a `warning`.
   */
  readonly missed?: "latest" | "all" | "none";
  /**
   * Whether to rerun a slot whose instance crashed, was partitioned or exceeded `gracePeriod` during the run. After three
   * crashes the slot is recorded as failed. Default: `false`, because that run may have completed or may still be in
   * progress. The next leader then records a crashed run as failed, and emits `failure` with the code `RUN_INTERRUPTED`.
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

/**
 * The argument of the job passed to {@link startSchedule}.
 *
 * @experimental
 */
export interface ScheduleContext extends SingletonContext {
  /** The scheduled time of this run. It is unique per slot, so it can serve as an idempotency key. */
  readonly scheduledAt: Date;
  /** Aborts when the run must stop: it exceeded `runTimeout`, leadership was lost, or the grace period of `close()` ended. */
  readonly signal: AbortSignal;
}

const defaultGracePeriodMs = 10_000;
/** Longest single sleep. Bounds the time to notice a clock change or a system suspend. */
const sleepMs = 10_000;
/** How far in the future the last recorded slot may be before clock skew is reported. */
const maxClockDifferenceMs = 60_000;
/** Crashes after which a slot is abandoned. A job that kills its process would otherwise kill every instance in turn. */
const maxCrashes = 3;
/** How long a handover may take without losing slots. It outlasts the session of a successor that has just crashed. */
const maxHandoverMs = 60_000;

/**
 * A scheduled job, returned by {@link startSchedule}.
 *
 * @experimental
 */
export class Schedule
  extends ContextEmitter<{
    /** Emitted on every state transition. */
    state: [state: SingletonState, previous: SingletonState];
    /** This instance has stopped: with the error if its fixed session was lost, and otherwise with `undefined`. Emitted once. */
    close: [error: unknown];
    /** Emitted after a run on this instance has finished and was recorded. */
    run: [run: ScheduleRun];
    /**
     * A run threw, timed out or was ended by a crash, or the scheduler failed (`scheduledAt` is then `undefined`). Later slots still run. Without a listener, this
     * becomes a warning.
     */
    failure: [error: unknown, scheduledAt: Date | undefined];
    /**
     * Slots were skipped, or a run takes long or ignores its signal (`RUN_OVERDUE`).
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
  /** Keeps reporting the last run that was abandoned. Earlier ones are dropped, so that their timers do not accumulate. */
  #abandoned: RunMonitor | undefined;
  /** The mod revision of the record when this instance last wrote it or found it changed. */
  #revision = 0n;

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
        details: { schedule: { pattern: this.#pattern, ordinal, runTimeoutMs } satisfies CandidateRecord },
      });
    } catch (error) {
      release();
      throw error;
    }
    this.#singleton.on("state", (state, previous) => safeEmit(() => this.emit("state", state, previous)));
    this.#singleton.on("close", (error) => {
      release();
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
   * Returns the most recent run in the cluster, or `undefined` if there has been none.
   *
   * @throws {TimeoutError} `timeout` (default: `"30s"`) elapsed.
   */
  async lastRun(options: CallOptions = {}): Promise<ScheduleRun | undefined> {
    return (await this.#read(options)).run;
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
    // The singleton keeps the process alive meanwhile.
    const finished = await waitAtMost(this.#client.clock, this.#running, gracePeriodMs, undefined);
    await this.#singleton.close();
    return finished !== undefined;
  }

  #read(options: CallOptions): Promise<ScheduleRecord> {
    return readFromCluster(this.#client, `the last run of ${this.name}`, options, async (signal) =>
      decodeRecord((await this.#client.kv.get(this.name, { codec: lenientText, signal }))?.value),
    );
  }

  /** Runs slots while this instance is the leader. Returning resigns. */
  async #lead(context: SingletonContext): Promise<void> {
    const { signal, leadership } = context;
    let record = await this.#takeOver(leadership, signal);
    using placement = new Placement(this.#client, leadership, this.#pattern, this.#warn);
    let mustResign = false;
    if (record.run !== undefined) {
      this.#checkClockSkew(record.run);
      const retried = await this.#recover(record.run, record, context);
      mustResign = retried?.timedOut === true;
      record = retried ?? record;
    }
    while (!signal.aborted) {
      const slot = this.#closing === undefined ? this.#slots.next() : undefined;
      if (slot === undefined) return await new Promise((resolve) => onAbort(signal, resolve));
      const { position } = this.#slots;
      if (position > positionOf(record)) {
        // Otherwise the next leader would report these skipped slots again, or run them.
        record = { ...record, since: position };
        await this.#write(record, leadership);
      }
      if (!mustResign) await this.#waitForSlot(slot, signal, placement.misplaced);
      if (signal.aborted) return;
      if (mustResign || placement.misplaced.aborted) {
        return await this.#write({ ...record, handedOverAt: this.#now() }, leadership);
      }
      if (slot > this.#now()) continue;
      const ended = await this.#start(slot, { ...record, crashes: 0 }, context);
      // A run that timed out may have left work behind. Only a new leadership, with a new token, fences that work.
      mustResign = ended?.timedOut === true;
      record = ended ?? record;
    }
  }

  /** Reads the record, stores this instance's pattern, and continues where the previous leader stopped. */
  async #takeOver(leadership: Leadership, signal: AbortSignal): Promise<ScheduleRecord> {
    const stored = await this.#read({ signal, timeout: Number.POSITIVE_INFINITY });
    const record = { ...stored, pattern: this.#pattern, since: this.#effectiveSince(stored) };
    if (stored.pattern !== this.#pattern) await this.#write(record, leadership);
    // The previous leader was available during a handover, so the slots that passed meanwhile do not count as missed.
    const { handedOverAt } = stored;
    this.#slots.reset(positionOf(record), handedOverAt && new Date(handedOverAt.getTime() + maxHandoverMs));
    return record;
  }

  #checkClockSkew({ scheduledAt, by }: ScheduleRun): void {
    if (scheduledAt.getTime() - this.#client.clock.wallMs() <= maxClockDifferenceMs) return;
    const text = `clock skew detected: the last run, on ${by}, was for ${scheduledAt.toISOString()}, which is in the future`;
    this.#reportFailure(
      new QuorateError("FAILED_PRECONDITION", `${text}. No slot will run before that time`),
      scheduledAt,
    );
  }

  /** Returns when the slot is due or one of the signals has aborted. */
  async #waitForSlot(slot: Date, ...signals: readonly AbortSignal[]): Promise<void> {
    const { clock } = this.#client;
    using scope = anySignal(...signals);
    while (slot.getTime() > clock.wallMs() && !scope.signal.aborted) {
      await sleep(clock, Math.min(slot.getTime() - clock.wallMs(), sleepMs), scope.signal, { ref: false });
    }
  }

  /** Returns when this instance's pattern took effect. Its earlier slots were never scheduled, so they were not missed. */
  #effectiveSince({ pattern, since }: ScheduleRecord): Date {
    const now = this.#now();
    return pattern === this.#pattern && since !== undefined && since < now ? since : now;
  }

  /** Repeats a run that the previous leader did not finish, or records its failure. Returns the new record, if any. */
  async #recover(
    last: ScheduleRun,
    record: ScheduleRecord,
    context: SingletonContext,
  ): Promise<ScheduleRecord | undefined> {
    const mayRetry = this.#retriesInterrupted;
    if (last.state !== "running" && !(last.state === "interrupted" && mayRetry)) return undefined;
    const crashes = record.crashes + (last.state === "running" ? 1 : 0);
    if (mayRetry && crashes < maxCrashes) return this.#start(last.scheduledAt, { ...record, crashes }, context);
    const failed: ScheduleRecord = {
      ...record,
      crashes,
      timedOut: undefined,
      run: { ...last, state: "failed", finishedAt: this.#now() },
    };
    await this.#write(failed, context.leadership);
    const text = mayRetry
      ? `failed to finish the run: its instance crashed or lost leadership ${crashes} times. The slot is skipped`
      : `failed to finish the run: its instance (${last.by}) crashed or lost leadership. Check whether its work ` +
        "was done, and set retryInterrupted if such a run can be repeated safely";
    this.#reportFailure(new QuorateError("RUN_INTERRUPTED", text, { outcome: "unknown" }), last.scheduledAt);
    return failed;
  }

  /** Runs the slot and returns the new record, unless this instance is stopping. The slot then stays due for the next leader. */
  async #start(slot: Date, record: ScheduleRecord, context: SingletonContext): Promise<ScheduleRecord | undefined> {
    if (context.signal.aborted || this.#closing !== undefined) return undefined;
    this.#slots.onStarted(slot);
    const running = this.#run(slot, { ...record, handedOverAt: undefined }, context);
    this.#running = Promise.allSettled([running]);
    return running;
  }

  async #run(slot: Date, record: ScheduleRecord, context: SingletonContext): Promise<ScheduleRecord> {
    const by = `${hostname()} ${process.pid}`;
    const run: ScheduleRun = {
      scheduledAt: slot,
      state: "running",
      startedAt: this.#now(),
      finishedAt: undefined,
      by,
    };
    await this.#write({ ...record, run }, context.leadership);
    const { failure, isTimedOut } = await this.#callBody(slot, context);
    // A job may react to its signal by returning, so a normal return does not show that it has finished.
    let state: ScheduleRun["state"] = failure === undefined ? "done" : "failed";
    if (context.signal.aborted) state = "interrupted";
    if (isTimedOut) state = "failed";
    const end: ScheduleRun = { ...run, state, finishedAt: this.#now() };
    const ended: ScheduleRecord = { ...record, run: end, timedOut: isTimedOut || undefined };
    await this.#write(ended, context.leadership);
    safeEmit(() => this.emit("run", end));
    if (failure !== undefined) this.#reportFailure(failure.error, slot);
    return ended;
  }

  /**
   * Calls the job and waits until it has settled or is abandoned. `failure` is what it threw, unless that was caused by
   * its signal. A timeout is reported at once, because the job may never settle.
   */
  async #callBody(slot: Date, { signal, leadership }: SingletonContext) {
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
    // Slots are reported as they are skipped, not only when the run ends.
    const skipping = repeat(clock, sleepMs, () => signal.aborted || this.#slots.next());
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
    return { failure, isTimedOut: monitor.timeout !== undefined };
  }

  /**
   * Stores the record, guarded by the leadership. The write also compares the record's revision: otherwise an attempt
   * that arrives late would restore an earlier run, and the next leader would repeat the slots since then.
   */
  async #write(record: ScheduleRecord, leadership: Leadership): Promise<void> {
    using deadline = new WaitDeadline(this.#client, this.name, { signal: leadership.signal });
    const write = this.#client
      .txn()
      .then(op.put(this.name, encodeRecord(record)))
      .else(op.keys(this.name));
    for (let isWritten = false; !isWritten;) {
      const txn = write.if(compare(this.name).modRevision("==", this.#revision));
      const result = await retry(deadline, (signal) => leadership.commit(txn, { signal }));
      isWritten = result.succeeded;
      this.#revision = result.succeeded ? result.revision : (result.responses[0][0]?.modRevision ?? 0n);
    }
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
 * @throws {InvalidArgumentError} The pattern or time zone is invalid, or the pattern matches no future time.
 *
 * @experimental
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
