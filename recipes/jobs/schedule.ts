// Distributed cron: each slot runs once per cluster. An elected instance runs the job and records each start and
// finish, so that its successor knows where to continue.
//   <name>           the last run and the pattern in effect; see schedule-record.ts
//   <name>/<lease>   election candidates; see placement.ts for which of them leads
//   <name>//job/     results, a pause and requested runs; see job-records.ts

import type { Cron } from "croner";
import { safeEmit } from "../../lib/async/safe-emit.ts";
import { waitAtMost } from "../../lib/time/time-limit.ts";
import { toMs } from "../../sdk/for-recipes.ts";
import type { CallOptions, Client, QuorateError } from "../../sdk/index.ts";
import { ContextEmitter } from "../../sdk/internal/async-context.ts";
import { checkCallOptions, checkChoice, checkOptions, checkType } from "../../sdk/internal/options.ts";
import { type Warn, warnFor } from "../../sdk/internal/warn.ts";
import { scheduleChannel } from "../diagnostics.ts";
import { reasonOf } from "../errors.ts";
import { emitFailure } from "../internal/callbacks.ts";
import { checkClient } from "../internal/check-client.ts";
import { noteUse } from "../internal/denial-advice.ts";
import { toRetryPolicy } from "../internal/retry-policy.ts";
import { toRunTimeoutMs } from "../internal/run-monitor.ts";
import { waitForCompletion } from "../internal/waiting.ts";
import { checkedName } from "../ownership/contenders.ts";
import { takeOrdinal } from "./placement.ts";
import { ScheduleLeader } from "./schedule-leader.ts";
import type { ScheduleContext, ScheduleOptions } from "./schedule-options.ts";
import type { CandidateRecord, ScheduleRun } from "./schedule-record.ts";
import { ScheduleRunner } from "./schedule-runner.ts";
import { readSchedule } from "./schedule-store.ts";
import type { ScheduledJob } from "./scheduled-job.ts";
import { Singleton, type SingletonState } from "./singleton.ts";
import { parseCron, SlotCursor } from "./slot-cursor.ts";

const defaultGracePeriodMs = 10_000;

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
  readonly #runner: ScheduleRunner;
  readonly #gracePeriodMs: number | undefined;
  readonly #singleton: Singleton;
  #closing: Promise<boolean> | undefined;
  readonly #closeCalled = new AbortController();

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
      [
        "timeZone",
        "missed",
        "retry",
        "retryInterrupted",
        "gracePeriod",
        "runTimeout",
        "session",
        "label",
        "restartDelay",
      ],
      "startSchedule",
    );
    const {
      timeZone = "UTC",
      missed = "latest",
      retry = { maxAttempts: 1 },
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
    noteUse(client, "schedules", name);
    this.#client = client;
    this.#warn = warnFor(client, "QuorateJobWarning", this);
    this.#cron = parseCron(pattern, timeZone, this.#now());
    const job: ScheduledJob = {
      client,
      name,
      pattern: `${pattern.trim().replace(/\s+/g, " ")} ${timeZone}`,
      slots: new SlotCursor(client.clock, name, this.#cron, missed, this.#warn),
      body,
      runTimeoutMs: toRunTimeoutMs(runTimeout),
      retry: toRetryPolicy(retry),
      retriesInterrupted: retryInterrupted,
      closing: this.#closeCalled.signal,
      warn: this.#warn,
      now: () => this.#now(),
      publishNext: () => scheduleChannel.publish({ name, nextRunAt: this.nextRunAt }),
      reportRun: (run) => safeEmit(() => this.emit("run", run)),
      reportFailure: (error, slot) => this.#reportFailure(error, slot),
    };
    this.#runner = new ScheduleRunner(job);
    const leader = new ScheduleLeader(job, this.#runner);
    this.#gracePeriodMs = gracePeriod === undefined ? undefined : toMs(gracePeriod, "gracePeriod");
    const { ordinal, release } = takeOrdinal(client, name);
    const runTimeoutMs = Number.isFinite(job.runTimeoutMs) ? job.runTimeoutMs : undefined;
    try {
      this.#singleton = new Singleton(client, name, (context) => leader.lead(context), singletonOptions, {
        job: {
          label: `job ${name}`,
          // The shutdown interrupts the run when its own time is up.
          stop: () => (this.#closing ??= this.#close(this.#gracePeriodMs ?? Number.POSITIVE_INFINITY)),
        },
        local: { pattern: job.pattern, isClosing: () => job.closing.aborted },
        details: {
          schedule: {
            pattern: job.pattern,
            ordinal,
            runTimeoutMs,
            runsAllMissed: missed === "all",
          } satisfies CandidateRecord,
        },
      });
    } catch (error) {
      release();
      throw error;
    }
    this.#singleton.on("state", (state, previous) => safeEmit(() => this.emit("state", state, previous)));
    this.#singleton.on("close", (error) => {
      release();
      job.slots.flush();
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
    const finished = await waitAtMost(this.#client.clock, this.#runner.running, gracePeriodMs);
    await this.#singleton.close();
    return finished !== undefined;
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
