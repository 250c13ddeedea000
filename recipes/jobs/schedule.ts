// Jobs by the clock, each slot once in the whole cluster. One instance is elected and runs them; what it began and finished
// is written down, so that the next one knows where to go on.
//   <name>         JSON: the last slot that was begun, and how it ended
//   <name>/<lease> the instances that are ready to run it
import { EventEmitter } from "node:events";
import { hostname } from "node:os";
import { Cron } from "croner";
import { type Client, op } from "../../sdk/index.ts";
import type { Leadership } from "../election/election.ts";
import { RecipeError, reasonOf } from "../errors.ts";
import { lenientText } from "../internal/ownership/contenders.ts";
import { surface, tellOrWarn } from "../internal/safe-emit.ts";
import { Patience, sleep, untilAnswered, untilRead } from "../internal/waiting.ts";
import { Singleton, type SingletonContext, type SingletonOptions, type SingletonState } from "./singleton.ts";

export interface ScheduleOptions extends SingletonOptions {
  /** Time zone that the pattern means, `Europe/Berlin` for instance. Default: UTC, so that all instances mean the same. */
  readonly timeZone?: string;
  /**
   * What becomes of slots that passed while nobody was there to run them, or while the run before took too long.
   * - `latest` (default): the last one of them is run, late, and the others are not;
   * - `all`: each is run, one after the other;
   * - `none`: the next slot is waited for.
   */
  readonly missed?: "latest" | "all" | "none";
  /**
   * Whether a slot is begun again whose instance died or was cut off at it. Default `false`: it may have done its work, or
   * still be at it.
   */
  readonly retryInterrupted?: boolean;
}

/** What a body is given. */
export interface ScheduleContext extends SingletonContext {
  /** The time that this run is for. It tells the run from all others, so it is a good id for what it produces. */
  readonly slot: Date;
}

/** A run, as it is written down. */
export interface ScheduleRun {
  readonly slot: Date;
  /** `running` also where the instance died at it. */
  readonly outcome: "running" | "done" | "failed";
  readonly startedAt: Date;
  readonly finishedAt: Date | undefined;
  /** Host and process that ran it. */
  readonly by: string;
}

export interface ScheduleEvents {
  state: [state: SingletonState, previous: SingletonState];
  run: [run: ScheduleRun];
  /** A run threw. The next slot is run all the same. */
  failure: [error: unknown, slot: Date | undefined];
}

/** Longest sleep in one piece: a clock that was set, or a machine that was suspended, is noticed after it. */
const napMs = 10_000;
/** How far a slot may lie ahead before somebody is told that a clock is wrong. */
const clockDifferenceMaxMs = 60_000;

/** A job that runs by the clock, from {@link schedule}. */
export class Schedule extends EventEmitter<ScheduleEvents> implements AsyncDisposable {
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
    const { timeZone = "UTC", missed = "latest", retryInterrupted = false, ...singletonOptions } = options;
    this.name = name;
    this.#client = client;
    this.#cron = parsed(pattern, timeZone);
    this.#body = body;
    this.#missed = missed;
    this.#isRepeated = retryInterrupted;
    this.#singleton = new Singleton(client, name, (context) => this.#lead(context), singletonOptions);
    this.#singleton.on("state", (state, previous) => surface(() => this.emit("state", state, previous)));
    this.#singleton.on("failure", (error) => this.#tellFailure(error, undefined));
  }

  /** Whether this instance runs the job when it is due. */
  get state(): SingletonState {
    return this.#singleton.state;
  }

  /** The next slot from now on; `undefined` if there is none any more. */
  get next(): Date | undefined {
    return this.#cron.nextRun() ?? undefined;
  }

  /** The last run in the cluster; `undefined` before the first. */
  async last(options: { readonly signal?: AbortSignal } = {}): Promise<ScheduleRun | undefined> {
    return parseRun((await this.#client.kv.get(this.name, { codec: lenientText, signal: options.signal }))?.value);
  }

  /** Ends it here. A run under way is told to stop and waited for; others go on with the next slot. */
  async close(): Promise<void> {
    await this.#singleton.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /** Runs slots for as long as this instance is the one to do so. */
  async #lead(context: SingletonContext): Promise<void> {
    const { signal } = context;
    const patience = new Patience(this.name, { signal });
    try {
      const read = (timely: AbortSignal) => this.#client.kv.get(this.name, { codec: lenientText, signal: timely });
      const last = parseRun((await untilRead(patience, read))?.value);
      if (last?.outcome === "running" && this.#isRepeated) await this.#run(last.slot, context);
      const aheadMs = (last?.slot.getTime() ?? 0) - Date.now();
      if (last !== undefined && aheadMs > clockDifferenceMaxMs) {
        const text = `the last run, on ${last.by}, was for ${last.slot.toISOString()}: a clock is wrong, there or here`;
        this.#tellFailure(new RecipeError("CONFLICT", `${text}. Nothing is run before that time`), last.slot);
      }
      // Without a run before this one there is nothing that could have been missed.
      for (let after = last?.slot ?? new Date(); !signal.aborted; ) {
        const slot = this.#nextSlot(after);
        if (slot === undefined) return await untilAbort(signal);
        for (
          let leftMs = slot.getTime() - Date.now();
          leftMs > 0 && !signal.aborted;
          leftMs = slot.getTime() - Date.now()
        ) {
          await sleep(Math.min(leftMs, napMs), signal, false);
        }
        if (signal.aborted) return;
        await this.#run(slot, context);
        after = slot;
      }
    } finally {
      patience.dispose();
    }
  }

  /** The slot to run after the one at `after`: in the future, or one that was missed. */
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
    surface(() => this.emit("run", end));
    if (failure !== undefined) this.#tellFailure(failure.error, slot);
  }

  /** Writes a run down, as the one who leads. Writing it twice is the same as once. */
  async #record(run: ScheduleRun, leadership: Leadership): Promise<void> {
    const patience = new Patience(this.name, { signal: leadership.signal });
    const txn = this.#client.txn().then(op.put(this.name, JSON.stringify(run)));
    try {
      await untilAnswered(patience, (signal) => leadership.commit(txn, { signal }));
    } finally {
      patience.dispose();
    }
  }

  #tellFailure(error: unknown, slot: Date | undefined): void {
    const when = slot === undefined ? "" : ` at ${slot.toISOString()}`;
    tellOrWarn(this, "failure", [error, slot], `${this.name} failed${when}: ${reasonOf(error)}`);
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
      `"${pattern}" in ${timeZone}: expected a cron pattern such as "0 3 * * *": ${reasonOf(cause)}`,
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
    // Somebody else's data under the name. The first run replaces it.
    return undefined;
  }
}

/**
 * Runs `body` by a cron pattern, each slot once in the whole cluster, on one of the instances that call this. The pattern has
 * five fields (minute, hour, day, month, weekday), or six with seconds in front.
 *
 * Runs never overlap: a slot that comes while the one before is still at work counts as missed. When an instance dies at its
 * work, another goes on with the slots after it.
 *
 * @throws {RecipeError} `CONFLICT` for a pattern or time zone that cannot be understood.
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
