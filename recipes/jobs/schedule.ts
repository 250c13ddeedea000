// Distributed cron: each slot runs once per cluster. An elected instance runs the job and records each start and
// finish, so that its successor knows where to continue.
//   <name>           JSON: the last slot that was started, and its outcome
//   <name>/<lease>   election candidates

import { EventEmitter } from "node:events";
import { hostname } from "node:os";
import { Cron } from "croner";
import { type Client, op } from "../../sdk/index.ts";
import { checkOptions } from "../../sdk/internal/options.ts";
import { sleep } from "../../sdk/internal/sleep.ts";
import type { Leadership } from "../election/election.ts";
import { RecipeError, reasonOf } from "../errors.ts";
import { lenientText } from "../internal/ownership/contenders.ts";
import { emitOrWarn, safeEmit } from "../internal/safe-emit.ts";
import { retry, retryRead, WaitDeadline } from "../internal/waiting.ts";
import { Singleton, type SingletonContext, type SingletonOptions, type SingletonState } from "./singleton.ts";

/** Options of {@link schedule}. */
export interface ScheduleOptions extends SingletonOptions {
  /** IANA time zone of the pattern, such as `Europe/Berlin`. Default: `UTC`, so that all instances agree. */
  readonly timeZone?: string;
  /**
   * How to handle slots that passed while no instance was available or the previous run was still in progress.
   * - `latest` (default): run only the most recent missed slot.
   * - `all`: run every missed slot, in order.
   * - `none`: skip them and wait for the next slot.
   */
  readonly missed?: "latest" | "all" | "none";
  /**
   * Whether to rerun a slot whose instance crashed or was partitioned during the run. Default: `false`, because that
   * run may have completed or may still be in progress.
   */
  readonly retryInterrupted?: boolean;
}

/** The argument of the job passed to {@link schedule}. */
export interface ScheduleContext extends SingletonContext {
  /** The scheduled time of this run. It is unique per slot, so it can serve as an idempotency key. */
  readonly slot: Date;
}

/** The stored record of a run. */
export interface ScheduleRun {
  /** The scheduled time of the run. */
  readonly slot: Date;
  /** Stays `running` if the instance crashed during the run. */
  readonly outcome: "running" | "done" | "failed";
  readonly startedAt: Date;
  /** `undefined` while the outcome is `running`. */
  readonly finishedAt: Date | undefined;
  /** Host name and process ID of the instance, separated by a space. */
  readonly by: string;
}

/** Events of a {@link Schedule}. */
export interface ScheduleEvents {
  /** Emitted on every state transition. */
  state: [state: SingletonState, previous: SingletonState];
  /** Emitted after a run on this instance has finished and was recorded. */
  run: [run: ScheduleRun];
  /**
   * A run threw, or the scheduler failed (`slot` is then `undefined`). Later slots still run. Without a listener, this
   * becomes a process warning.
   */
  failure: [error: unknown, slot: Date | undefined];
}

/** Longest single sleep. Bounds the time to notice a clock change or a system suspend. */
const sleepMs = 10_000;
/** How far in the future the last recorded slot may be before clock skew is reported. */
const maxClockDifferenceMs = 60_000;

/** A scheduled job, returned by {@link schedule}. */
export class Schedule extends EventEmitter<ScheduleEvents> implements AsyncDisposable {
  /** The name given at creation, from which the keys in the store are derived. */
  readonly name: string;
  readonly #client: Client;
  readonly #cron: Cron;
  readonly #body: (context: ScheduleContext) => unknown;
  readonly #missed: "latest" | "all" | "none";
  readonly #isRepeated: boolean;
  readonly #singleton: Singleton;

  /** @internal Use {@link schedule}. */
  constructor(
    client: Client,
    name: string,
    pattern: string,
    body: (context: ScheduleContext) => unknown,
    options: ScheduleOptions = {},
  ) {
    super();
    checkOptions(options, ["timeZone", "missed", "retryInterrupted", "session", "label", "restartDelay"], "schedule");
    const { timeZone = "UTC", missed = "latest", retryInterrupted = false, ...singletonOptions } = options;
    this.name = name;
    this.#client = client;
    this.#cron = parsed(pattern, timeZone);
    this.#body = body;
    this.#missed = missed;
    this.#isRepeated = retryInterrupted;
    this.#singleton = new Singleton(client, name, (context) => this.#lead(context), singletonOptions);
    this.#singleton.on("state", (state, previous) => safeEmit(() => this.emit("state", state, previous)));
    this.#singleton.on("failure", (error) => this.#reportFailure(error, undefined));
  }

  /** `running` if this instance is elected to run the job; see {@link SingletonState}. */
  get state(): SingletonState {
    return this.#singleton.state;
  }

  /** The time of the next slot; `undefined` if the pattern has no future match. */
  get next(): Date | undefined {
    return this.#cron.nextRun() ?? undefined;
  }

  /** Returns the most recent run in the cluster, or `undefined` if there has been none. */
  async last(options: { readonly signal?: AbortSignal } = {}): Promise<ScheduleRun | undefined> {
    return parseRun((await this.#client.kv.get(this.name, { codec: lenientText, signal: options.signal }))?.value);
  }

  /** Stops this instance. Aborts the signal of a run in progress and waits for it. Another instance takes over. */
  async close(): Promise<void> {
    await this.#singleton.close();
  }

  /** Calls `close()` at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /** Runs slots while this instance is the leader. */
  async #lead(context: SingletonContext): Promise<void> {
    const { signal } = context;
    const deadline = new WaitDeadline(this.name, { signal });
    try {
      const read = (timely: AbortSignal) => this.#client.kv.get(this.name, { codec: lenientText, signal: timely });
      const last = parseRun((await retryRead(deadline, read))?.value);
      if (last?.outcome === "running" && this.#isRepeated) await this.#run(last.slot, context);
      const aheadMs = (last?.slot.getTime() ?? 0) - Date.now();
      if (last !== undefined && aheadMs > maxClockDifferenceMs) {
        const text = `clock skew detected: the last run, on ${last.by}, was for ${last.slot.toISOString()}, which is in the future`;
        this.#reportFailure(new RecipeError("CONFLICT", `${text}. No slot will run before that time`), last.slot);
      }
      // Without a previous run there are no missed slots.
      for (let after = last?.slot ?? new Date(); !signal.aborted; ) {
        const slot = this.#nextSlot(after);
        if (slot === undefined) return await untilAbort(signal);
        for (
          let leftMs = slot.getTime() - Date.now();
          leftMs > 0 && !signal.aborted;
          leftMs = slot.getTime() - Date.now()
        ) {
          await sleep(Math.min(leftMs, sleepMs), signal, { ref: false });
        }
        if (signal.aborted) return;
        await this.#run(slot, context);
        after = slot;
      }
    } finally {
      deadline.dispose();
    }
  }

  /** Returns the slot to run after `after`: a future one, or a missed one according to the `missed` option. */
  #nextSlot(after: Date): Date | undefined {
    const now = new Date();
    const following = this.#cron.nextRun(after) ?? undefined;
    if (this.#missed === "all" || following === undefined || following > now) return following;
    const [latest] = this.#cron.previousRuns(1, new Date(now.getTime() + 1));
    if (this.#missed === "latest" && latest !== undefined && latest > after) return latest;
    return this.#cron.nextRun(now) ?? undefined;
  }

  async #run(slot: Date, context: SingletonContext): Promise<void> {
    const startedAt = new Date();
    const by = `${hostname()} ${process.pid}`;
    const run: ScheduleRun = { slot, outcome: "running", startedAt, finishedAt: undefined, by };
    await this.#record(run, context.leadership);
    let failure: { readonly error: unknown } | undefined;
    try {
      await this.#body({ ...context, slot });
    } catch (error) {
      failure = { error };
    }
    const end: ScheduleRun = { ...run, outcome: failure === undefined ? "done" : "failed", finishedAt: new Date() };
    await this.#record(end, context.leadership);
    safeEmit(() => this.emit("run", end));
    if (failure !== undefined) this.#reportFailure(failure.error, slot);
  }

  /** Stores the run record, guarded by the leadership. Idempotent. */
  async #record(run: ScheduleRun, leadership: Leadership): Promise<void> {
    const deadline = new WaitDeadline(this.name, { signal: leadership.signal });
    const txn = this.#client.txn().then(op.put(this.name, JSON.stringify(run)));
    try {
      await retry(deadline, (signal) => leadership.commit(txn, { signal }));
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
    throw new RecipeError(
      "CONFLICT",
      `invalid cron pattern or time zone: expected a pattern such as "0 3 * * *", got "${pattern}" in ${timeZone}: ${reasonOf(cause)}`,
      {
        cause,
      },
    );
  }
}

const untilAbort = (signal: AbortSignal): Promise<void> =>
  new Promise((resolve) => {
    if (signal.aborted) resolve();
    else signal.addEventListener("abort", () => resolve(), { once: true });
  });

function parseRun(text: string | undefined): ScheduleRun | undefined {
  if (text === undefined) return undefined;
  try {
    const { slot, outcome, startedAt, finishedAt, by } = JSON.parse(text) as { readonly [field: string]: string };
    const run = { slot: new Date(slot!), startedAt: new Date(startedAt!), by: String(by) };
    if (Number.isNaN(run.slot.getTime())) return undefined;
    return {
      ...run,
      outcome: outcome === "done" || outcome === "failed" ? outcome : "running",
      finishedAt: finishedAt === undefined ? undefined : new Date(finishedAt),
    };
  } catch {
    // The key holds unrelated data. The first run overwrites it.
    return undefined;
  }
}

/**
 * Runs `body` on a cron schedule, once per slot, on one of the instances that call this function. The pattern has five
 * fields (minute, hour, day, month, weekday), or six with a leading seconds field.
 *
 * Runs do not overlap: a slot that becomes due during a run counts as missed. If an instance crashes during a run,
 * another instance continues with the following slots.
 *
 * @throws {RecipeError} `CONFLICT` if the pattern or time zone is invalid.
 *
 * @example
 * await using nightly = schedule(client, "jobs/report", "0 3 * * *", async ({ slot, signal }) => {
 *   await fetch(`https://reports.example/${slot.toISOString()}`, { method: "POST", signal });
 * }, { timeZone: "Europe/Berlin" });
 */
export const schedule = (
  client: Client,
  name: string,
  pattern: string,
  body: (context: ScheduleContext) => unknown,
  options: ScheduleOptions = {},
): Schedule => new Schedule(client, name, pattern, body, options);
