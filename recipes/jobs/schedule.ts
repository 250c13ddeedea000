// Distributed cron: each slot runs once per cluster. An elected instance runs the job and records each start and
// finish, so that its successor knows where to continue.
//   <name>           the last run and the pattern in effect; see schedule-record.ts
//   <name>/<lease>   election candidates

import { EventEmitter } from "node:events";
import { hostname } from "node:os";
import { Cron } from "croner";
import {
  type CallOptions,
  type Client,
  compare,
  type Duration,
  InvalidArgumentError,
  op,
  QuorateError,
} from "../../sdk/index.ts";
import { onAbort } from "../../sdk/internal/abort.ts";
import { sleep } from "../../sdk/internal/clock.ts";
import { checkChoice, checkOptions } from "../../sdk/internal/options.ts";
import { toMs } from "../../sdk/internal.ts";
import type { Leadership } from "../election/election.ts";
import { reasonOf } from "../errors.ts";
import { emitOrWarn, safeEmit } from "../internal/safe-emit.ts";
import { readFromCluster, retry, WaitDeadline, waitForCompletion } from "../internal/waiting.ts";
import { lenientText } from "../ownership/contenders.ts";
import { decodeRecord, encodeRecord, type ScheduleRecord, type ScheduleRun } from "./schedule-record.ts";
import {
  isCausedByAbort,
  Singleton,
  type SingletonContext,
  type SingletonOptions,
  type SingletonState,
} from "./singleton.ts";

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
   */
  readonly missed?: "latest" | "all" | "none";
  /**
   * Whether to rerun a slot whose instance crashed, was partitioned or exceeded `gracePeriod` during the run. After three
   * crashes the slot is recorded as failed. Default: `false`, because that run may have completed or may still be in
   * progress.
   */
  readonly retryInterrupted?: boolean;
  /** How long a run in progress may continue after `close()` before its signal aborts. Default: `"10s"`; during the shutdown of a service, as long as its grace period allows. */
  readonly gracePeriod?: Duration;
}

/**
 * The argument of the job passed to {@link startSchedule}.
 *
 * @experimental
 */
export interface ScheduleContext extends SingletonContext {
  /** The scheduled time of this run. It is unique per slot, so it can serve as an idempotency key. */
  readonly scheduledAt: Date;
}

const defaultGracePeriodMs = 10_000;
/** Longest single sleep. Bounds the time to notice a clock change or a system suspend. */
const sleepMs = 10_000;
/** How far in the future the last recorded slot may be before clock skew is reported. */
const maxClockDifferenceMs = 60_000;
/** Crashes after which a slot is abandoned. A job that kills its process would otherwise kill every instance in turn. */
const maxCrashes = 3;

/**
 * A scheduled job, returned by {@link startSchedule}.
 *
 * @experimental
 */
export class Schedule
  extends EventEmitter<{
    /** Emitted on every state transition. */
    state: [state: SingletonState, previous: SingletonState];
    /** This instance has stopped: with the error if its fixed session was lost, and otherwise with `undefined`. Emitted once. */
    close: [error: unknown];
    /** Emitted after a run on this instance has finished and was recorded. */
    run: [run: ScheduleRun];
    /**
     * A run threw, or the scheduler failed (`scheduledAt` is then `undefined`). Later slots still run. Without a listener, this
     * becomes a process warning.
     */
    failure: [error: unknown, scheduledAt: Date | undefined];
  }>
  implements AsyncDisposable
{
  /** The name given at creation, from which the keys in the store are derived. */
  readonly name: string;
  readonly #client: Client;
  readonly #cron: Cron;
  /** The pattern and its time zone, as stored. */
  readonly #pattern: string;
  readonly #body: (context: ScheduleContext) => unknown;
  readonly #missed: "latest" | "all" | "none";
  readonly #retriesInterrupted: boolean;
  readonly #gracePeriodMs: number | undefined;
  readonly #singleton: Singleton;
  /** Settles when the run in progress has been recorded. */
  #running: Promise<unknown> = Promise.resolve();
  #closing: Promise<boolean> | undefined;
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
      ["timeZone", "missed", "retryInterrupted", "gracePeriod", "session", "label", "restartDelay"],
      "startSchedule",
    );
    const { timeZone = "UTC", missed = "latest", retryInterrupted = false, gracePeriod, ...singletonOptions } = options;
    checkChoice(missed, ["latest", "all", "none"], "missed");
    this.name = name;
    this.#client = client;
    this.#cron = parsed(pattern, timeZone);
    this.#pattern = `${pattern.trim().replace(/\s+/g, " ")} ${timeZone}`;
    this.#body = body;
    this.#missed = missed;
    this.#retriesInterrupted = retryInterrupted;
    this.#gracePeriodMs = gracePeriod === undefined ? undefined : toMs(gracePeriod, "gracePeriod");
    this.#singleton = new Singleton(client, name, (context) => this.#lead(context), singletonOptions, {
      label: `job ${name}`,
      // The shutdown interrupts the run when its own time is up.
      stop: () => (this.#closing ??= this.#close(this.#gracePeriodMs ?? Number.POSITIVE_INFINITY)),
    });
    this.#singleton.on("state", (state, previous) => safeEmit(() => this.emit("state", state, previous)));
    this.#singleton.on("close", (error) => safeEmit(() => this.emit("close", error)));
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
    this.#closing ??= this.#close(this.#gracePeriodMs ?? defaultGracePeriodMs);
    await waitForCompletion(this.#client, `job ${this.name} to stop`, options, this.#closing);
  }

  /** Calls `close()` at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /** Resolves with whether the run in progress finished within `gracePeriodMs`. */
  async #close(gracePeriodMs: number): Promise<boolean> {
    const finished = new AbortController();
    const hasFinished = await Promise.race([
      this.#running.then(() => true),
      sleep(this.#client.clock, gracePeriodMs, finished.signal).then(() => false),
    ]);
    finished.abort();
    await this.#singleton.close();
    return hasFinished;
  }

  #read(options: CallOptions): Promise<ScheduleRecord> {
    return readFromCluster(this.#client, `the last run of ${this.name}`, options, async (signal) =>
      decodeRecord((await this.#client.kv.get(this.name, { codec: lenientText, signal }))?.value),
    );
  }

  /** Runs slots while this instance is the leader. */
  async #lead(context: SingletonContext): Promise<void> {
    const { signal, leadership } = context;
    const stored = await this.#read({ signal, timeout: Number.POSITIVE_INFINITY });
    const since = this.#effectiveSince(stored);
    const record = { ...stored, pattern: this.#pattern, since };
    if (stored.pattern !== this.#pattern) await this.#write(record, leadership);
    const last = stored.run;
    if (last !== undefined) {
      await this.#retryIfInterrupted(last, record, context);
      if (last.scheduledAt.getTime() - this.#client.clock.wallMs() > maxClockDifferenceMs) {
        const text = `clock skew detected: the last run, on ${last.by}, was for ${last.scheduledAt.toISOString()}, which is in the future`;
        this.#reportFailure(
          new QuorateError("FAILED_PRECONDITION", `${text}. No slot will run before that time`),
          last.scheduledAt,
        );
      }
    }
    for (let after = last !== undefined && last.scheduledAt > since ? last.scheduledAt : since; !signal.aborted; ) {
      const slot = this.#nextSlot(after);
      if (slot === undefined || this.#closing !== undefined) return new Promise((resolve) => onAbort(signal, resolve));
      while (slot.getTime() > this.#client.clock.wallMs() && !signal.aborted) {
        await sleep(this.#client.clock, Math.min(slot.getTime() - this.#client.clock.wallMs(), sleepMs), signal, {
          ref: false,
        });
      }
      await this.#start(slot, { ...record, crashes: 0 }, context);
      after = slot;
    }
  }

  /** Returns when this instance's pattern took effect. Its earlier slots were never scheduled, so they were not missed. */
  #effectiveSince({ pattern, since }: ScheduleRecord): Date {
    const now = this.#now();
    return pattern === this.#pattern && since !== undefined && since < now ? since : now;
  }

  async #retryIfInterrupted(last: ScheduleRun, record: ScheduleRecord, context: SingletonContext): Promise<void> {
    if (!this.#retriesInterrupted || last.state === "done" || last.state === "failed") return;
    const crashes = record.crashes + (last.state === "running" ? 1 : 0);
    if (crashes < maxCrashes) return this.#start(last.scheduledAt, { ...record, crashes }, context);
    await this.#write(
      { ...record, crashes, run: { ...last, state: "failed", finishedAt: this.#now() } },
      context.leadership,
    );
    const text = `failed to finish the run: its instance crashed or lost leadership ${crashes} times. The slot is skipped`;
    this.#reportFailure(new QuorateError("RUN_INTERRUPTED", text, { outcome: "unknown" }), last.scheduledAt);
  }

  /** Returns the slot to run after `after`: a future one, or a missed one according to the `missed` option. */
  #nextSlot(after: Date): Date | undefined {
    const now = this.#now();
    const following = this.#cron.nextRun(after) ?? undefined;
    if (this.#missed === "all" || following === undefined || following > now) return following;
    const [latest] = this.#cron.previousRuns(1, new Date(now.getTime() + 1));
    if (this.#missed === "latest" && latest !== undefined && latest > after) return latest;
    return this.#cron.nextRun(now) ?? undefined;
  }

  /** Runs the slot, unless this instance is stopping. It then stays due for the next leader. */
  async #start(slot: Date, record: ScheduleRecord, context: SingletonContext): Promise<void> {
    if (context.signal.aborted || this.#closing !== undefined) return;
    const running = this.#run(slot, record, context);
    this.#running = Promise.allSettled([running]);
    await running;
  }

  async #run(slot: Date, record: ScheduleRecord, context: SingletonContext): Promise<void> {
    const by = `${hostname()} ${process.pid}`;
    const run: ScheduleRun = {
      scheduledAt: slot,
      state: "running",
      startedAt: this.#now(),
      finishedAt: undefined,
      by,
    };
    await this.#write({ ...record, run }, context.leadership);
    let failure: { readonly error: unknown } | undefined;
    try {
      await this.#body({ ...context, scheduledAt: slot });
    } catch (error) {
      failure = { error };
    }
    // A job may react to its signal by returning, so a normal return does not show that it has finished.
    const state = context.signal.aborted ? "interrupted" : failure === undefined ? "done" : "failed";
    const end: ScheduleRun = { ...run, state, finishedAt: this.#now() };
    await this.#write({ ...record, run: end }, context.leadership);
    safeEmit(() => this.emit("run", end));
    if (failure !== undefined && !isCausedByAbort(context.signal, failure.error))
      this.#reportFailure(failure.error, slot);
  }

  /**
   * Stores the record, guarded by the leadership. The write also compares the record's revision: otherwise an attempt
   * that arrives late would restore an earlier run, and the next leader would repeat the slots since then.
   */
  async #write(record: ScheduleRecord, leadership: Leadership): Promise<void> {
    const deadline = new WaitDeadline(this.#client, this.name, { signal: leadership.signal });
    const write = this.#client
      .txn()
      .then(op.put(this.name, encodeRecord(record)))
      .else(op.keys(this.name));
    try {
      for (let isWritten = false; !isWritten; ) {
        const txn = write.if(compare(this.name).modRevision("==", this.#revision));
        const result = await retry(deadline, (signal) => leadership.commit(txn, { signal }));
        isWritten = result.succeeded;
        this.#revision = result.succeeded ? result.revision : (result.responses[0][0]?.modRevision ?? 0n);
      }
    } finally {
      deadline.dispose();
    }
  }

  #reportFailure(error: unknown, slot: Date | undefined): void {
    const when = slot === undefined ? "" : ` at ${slot.toISOString()}`;
    emitOrWarn(this, "failure", [error, slot], `job ${this.name} failed${when}: ${reasonOf(error)}`);
  }
}

function parsed(pattern: string, timeZone: string): Cron {
  try {
    const cron = new Cron(pattern, { timezone: timeZone });
    cron.nextRun();
    return cron;
  } catch (cause) {
    throw new InvalidArgumentError(
      `invalid cron pattern or time zone: expected a pattern such as "0 3 * * *", got "${pattern}" in ${timeZone}: ${reasonOf(cause)}`,
      {
        cause,
      },
    );
  }
}

/**
 * Runs `body` on a cron schedule, once per slot, on one of the instances that call this function. The pattern has five
 * fields (minute, hour, day, month, weekday), or six with a leading seconds field.
 *
 * Runs do not overlap: a slot that becomes due during a run counts as missed. If an instance crashes during a run,
 * another instance continues with the following slots.
 *
 * @throws {InvalidArgumentError} The pattern or time zone is invalid.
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
