// A member of a set of shards: its sessions, the loops that plan and write, and its shutdown.

import { keepAliveDuring } from "../../lib/time/keep-process-alive.ts";
import { waitAtMost } from "../../lib/time/time-limit.ts";
import { sleep } from "../../lib/time/timers.ts";
import { toMs } from "../../sdk/for-recipes.ts";
import { type CallOptions, type Client, type Duration, InvalidArgumentError, QuorateError } from "../../sdk/index.ts";
import { checkCallOptions, checkOptions, checkPositiveInteger, checkType } from "../../sdk/internal/options.ts";
import { throttle, type Warn, warnFor } from "../../sdk/internal/warn.ts";
import { reasonOf, SessionLostError } from "../errors.ts";
import { BackgroundTask } from "../internal/background.ts";
import { emitFailure } from "../internal/callbacks.ts";
import { noteUse } from "../internal/denial-advice.ts";
import {
  anySignal,
  type CombinedSignal,
  cleanupTimeoutMs,
  isRetryable,
  WaitDeadline,
  waitForCluster,
  waitForCompletion,
  waitForOthers,
  withDefaultTimeout,
} from "../internal/waiting.ts";
import type { RecipeOptions } from "../options.ts";
import { advertisedAddress } from "../registry/records/address.ts";
import { Session } from "../session/session.ts";
import { sessionsOf } from "../session/session-source.ts";
import { checkId, countKey, maxShards, maxWritesPerTxn, namedCount } from "./layout.ts";
import { Member } from "./member.ts";
import { ShardMap, type ShardMapOptions } from "./shard-map.ts";
import type { ShardContext, ShardRun } from "./shard-run.ts";
import { TaskPool } from "./task-pool.ts";

/**
 * Options of {@link startShards}.
 *
 * @experimental
 */
export interface ShardsOptions extends RecipeOptions, ShardMapOptions {
  /**
   * A fixed count, on which all members must agree, or IDs. Each member adds its IDs when it starts, and a shard exists
   * until {@link ShardMap.remove} is called. At most 10,000.
   */
  readonly shards: number | readonly string[];
  /** Where other processes reach this member: `host:port` or `unix:PATH`. No other member may have it. Default: none, so they cannot call it. */
  readonly address?: string | undefined;
  /**
   * How long the members and the number of shards must be unchanged before running tasks move, so that a deploy moves each shard once. Shards
   * without an owner never wait for it. Default: `"5s"`.
   */
  readonly rebalanceDelay?: Duration | undefined;
  /** How many tasks this member starts per second, and at once. Moves are paced to match. Default: 100. */
  readonly startsPerSecond?: number | undefined;
  /**
   * Upper bound of the delay before a task that has failed starts again. Doubles with each consecutive failure, up to 1
   * minute. Default: `"1s"`.
   */
  readonly restartDelay?: Duration | undefined;
}

type Task<State> = (shard: ShardContext<State>) => unknown;

/** A plan visits every shard, so the events of this period share one. */
const planIntervalMs = (shards: number): number => Math.max(10, shards / 100);

/** How long a member whose session was closed waits before it joins again. Otherwise it would take back what it just handed over. */
const handoverMs = 250;

/** Validates the options before the base class starts its watch. */
function readOptions(client: Client, options: ShardsOptions, task: unknown) {
  const names = ["shards", "address", "rebalanceDelay", "startsPerSecond", "restartDelay", "session", "fetch"];
  checkOptions(options, names, "startShards");
  checkType(task, "function", "callback");
  const { shards, address, rebalanceDelay = "5s", startsPerSecond = 100, restartDelay = "1s" } = options ?? {};
  const size = Array.isArray(shards) ? Math.max(1, shards.length) : Number.isInteger(shards) ? Number(shards) : 0;
  if (size < 1 || size > maxShards) {
    throw new InvalidArgumentError(
      `invalid shards: expected a count or an array of IDs, with 1 to ${maxShards} shards`,
    );
  }
  const initialIds = typeof shards === "number" ? [] : [...new Set(shards)];
  for (const id of initialIds) checkId(id);
  if (address !== undefined) checkType(address, "string", "address");
  checkPositiveInteger(startsPerSecond, "startsPerSecond");
  return {
    count: typeof shards === "number" ? String(shards) : namedCount,
    initialIds,
    address: address === undefined ? undefined : advertisedAddress(address, undefined),
    sessions: sessionsOf(client, options.session),
    fixedSession: options.session instanceof Session ? options.session : undefined,
    rebalanceDelayMs: toMs(rebalanceDelay, "rebalanceDelay"),
    restartDelayMs: toMs(restartDelay, "restartDelay"),
    startsPerSecond,
  };
}

/**
 * A member that runs its share of the shards, returned by {@link startShards}.
 *
 * @experimental
 */
export class Shards<State = void> extends ShardMap {
  readonly #settings: ReturnType<typeof readOptions>;
  readonly #task: Task<State>;
  readonly #warn: Warn;
  /** One cause can make all tasks fail or hang. */
  readonly #warnOfFailure: Warn;
  readonly #warnOfStuck: Warn;
  readonly #warnOfUnready: Warn;
  readonly #pool: TaskPool<State>;
  readonly #leaving = new AbortController();
  /** Resolves when this member has no keys left. */
  readonly #left: Promise<void>;
  readonly #stopped: Promise<void>;
  /** The last failure of a request, until the view changes. */
  #lastError: unknown;
  /** The IDs of the option `shards` that are still to be added. */
  #unadded: string[];
  #member: Member | undefined;
  #planner: BackgroundTask | undefined;

  /** @internal Use {@link startShards}. */
  constructor(client: Client, name: string, options: ShardsOptions, task: Task<State>) {
    const settings = readOptions(client, options, task);
    super(client, name, options);
    noteUse(client, "shards", name);
    this.#settings = settings;
    this.#task = task;
    this.#unadded = [...settings.initialIds];
    this.#warn = warnFor(client, "QuorateJobWarning", this);
    this.#warnOfFailure = throttle(client.clock, this.#warn);
    this.#warnOfStuck = throttle(client.clock, this.#warn);
    this.#warnOfUnready = throttle(client.clock, this.#warn);
    this.#pool = new TaskPool<State>(client, name, this.keys, {
      ...settings,
      execute: (run) => this.#execute(run),
      onReturn: () => this.#wake(),
      warn: this.#warn,
    });
    // A shutdown leaves the view open until the client closes, because requests in flight may still call other owners.
    const hasCallers = settings.address !== undefined;
    const job = { label: `shards ${name}`, hasCallers, stop: () => this.#leave().then(() => true) };
    client.work.jobs.add(job);
    const joining = { action: `join ${name}`, warn: this.#warn, signal: this.#leaving.signal };
    this.#left = new BackgroundTask(client, { ...joining, shouldRetry: this.#onError }).run(() => this.#join());
    this.#stopped = keepAliveDuring(this.#untilStopped().finally(() => client.work.jobs.delete(job)));
  }

  /** The IDs of the shards whose tasks run here, including those that are stopping. */
  get running(): readonly string[] {
    return [...this.#pool.runs.keys()].sort();
  }

  /**
   * Calls `callback` with the state and the context of a shard's task, if that runs here. It first waits until the task has
   * handed over its state with {@link ShardContext.serveUntilAborted}. The shard moves only after `callback` has settled
   * too, so its commits succeed. It must end when the task's signal aborts.
   *
   * @param options `timeout` (default: 30 s) and `signal` limit the wait for the task, but not `callback`.
   * @returns Whether `callback` was called. If not, a request handler responds with the status 421: the task does not run
   *   here, is stopping, or was not ready within `timeout`, which is also reported as a warning.
   * @throws The error of `callback`, which does not end the task.
   * @throws {AbortError} `signal` aborted before `callback` was called.
   */
  async runLocal(
    id: string,
    callback: (state: State, shard: ShardContext<State>) => unknown,
    options: CallOptions = {},
  ): Promise<boolean> {
    checkType(id, "string", "shard ID");
    checkType(callback, "function", "callback");
    const { signal, timeout } = withDefaultTimeout(options);
    const limits = { signal, timeout: toMs(timeout, "timeout") };
    const run = this.#pool.runs.get(id);
    if (run === undefined) return false;
    if (run.ready === undefined || signal?.aborted) await this.#untilReady(run, limits);
    return run.join(callback);
  }

  /**
   * Waits until this process is a member. Without this call, failures are reported as warnings.
   *
   * @throws {QuorateError} `CONFLICT` if the stored count differs; the member has then closed. Other permanent errors, such
   *   as permission denied, are retried in the background.
   * @throws {TimeoutError} `timeout` (default: 30 s) elapsed. The member keeps trying.
   */
  async waitForJoin(options: CallOptions = {}): Promise<void> {
    const hasJoined = (): boolean => !this.#leaving.signal.aborted && this.#member?.entry !== undefined;
    const failure = (): unknown =>
      this.endError ?? this.closedError ?? (isRetryable(this.#lastError) ? undefined : this.#lastError);
    await waitForCluster(this.client, `the membership in ${this.name}`, options, async ({ signal }) => {
      if (this.keys.revision === 0n) await this.watch.untilFirst(`the shards of ${this.name}`, options);
      await this.changed.until(hasJoined, signal, failure);
    });
  }

  /**
   * Leaves: aborts the signals of the tasks, and hands each shard over when its task has returned. Called from one of
   * the tasks, it resolves at once. Idempotent.
   *
   * @throws {TimeoutError} `timeout` (default: no limit) elapsed before the tasks returned. Closing continues.
   */
  override async close(options: CallOptions = {}): Promise<void> {
    checkCallOptions(options, []);
    const closing = this.#leave().then(() => super.close());
    const labels = [...this.#pool.runs.values()].map(({ label }) => label);
    if (this.client.work.group.enclosingScope((scope) => labels.some((label) => scope.label.endsWith(label)))) return;
    await waitForCompletion(this.client, `the shards of ${this.name} to stop`, options, closing);
  }

  /** @internal */
  protected override get count(): string {
    return this.#settings.count;
  }

  /** @internal */
  protected override get memberId(): string | null {
    return this.#member?.id ?? null;
  }

  /** @internal */
  protected override onBatch(): void {
    const stored = this.keys.count;
    this.#lastError = undefined;
    // The store was emptied, or replaced by a new one.
    if (stored === undefined && this.keys.ids.size === 0) this.#unadded = [...this.#settings.initialIds];
    this.#wake();
    if (stored === undefined || stored === this.count) return;
    const describe = (count: string): string => (count === namedCount ? "a list of IDs" : `a count of ${count}`);
    const text =
      `failed to join ${this.name}: this member has ${describe(this.count)}, but the cluster has ${describe(stored)}. ` +
      `To change it, stop all members, migrate their data, and delete the key ${countKey(this.name)}`;
    this.#fail(new QuorateError("CONFLICT", text));
  }

  /** @internal Releases that are still unconfirmed need the view. */
  protected override async closeWatch(): Promise<void> {
    void this.#left.then(() => this.watch.close());
  }

  readonly #onError = (error: unknown): boolean => {
    const lost = this.#settings.fixedSession?.lost;
    if (lost !== undefined) this.#fail(lost);
    else if (!(error instanceof SessionLostError)) this.#lastError = error;
    this.changed.notifyAll();
    return !this.client.isClosing;
  };

  /** Also resolves when the task's signal aborts or the timeout elapses. */
  async #untilReady(run: ShardRun<State>, options: CallOptions): Promise<void> {
    using deadline = new WaitDeadline(this.client, `the task of ${run.label}`, options);
    await run.untilReady(deadline.signal);
    if (deadline.isCanceled) throw deadline.error;
    if (!deadline.isOver || options.timeout === 0) return;
    const text = `failed to call ${run.label}: its task is not ready; it must call serveUntilAborted(state) once it has loaded`;
    this.#warnOfUnready(text, new QuorateError("RUN_OVERDUE", text));
  }

  #wake(): void {
    this.#planner?.wake();
    this.changed.notifyAll();
  }

  #fail(error: QuorateError): void {
    if (this.#leaving.signal.aborted) return;
    this.endError = error;
    this.#warn(error.message, error);
    void this.close();
  }

  #leave(): Promise<void> {
    this.#leaving.abort();
    for (const run of this.#pool.runs.values()) run.stop("closing");
    this.#wake();
    return this.#stopped;
  }

  /** Resolves when the tasks have returned. Keys whose deletion is not confirmed by then are deleted in the background. */
  async #untilStopped(): Promise<void> {
    await this.changed.until(() => this.#leaving.signal.aborted && this.#pool.runs.size === 0, undefined);
    // Thousands of releases take longer than the timeout, so it limits only the time without progress.
    for (let owned = Number.POSITIVE_INFINITY; this.#pool.ownedCount < owned;) {
      owned = this.#pool.ownedCount;
      if (await waitAtMost(this.client.clock, this.#left, cleanupTimeoutMs)) return;
    }
    this.#warn(`failed to confirm the release of the shards of ${this.name}; retrying until the session expires`);
  }

  /** Joins, and resolves when the session is lost or the member has left. */
  async #join(): Promise<void> {
    const { sessions, fixedSession, count, address } = this.#settings;
    const { signal } = this.#leaving;
    await this.changed.until(() => this.keys.revision > 0n, signal);
    const session = await waitForOthers(this.client, `a session for ${this.name}`, { signal }, ({ onError }) =>
      sessions.get(signal, onError),
    );
    await session.untilBound(signal);
    using member = new Member(this, session, count, address);
    this.#member = member;
    await this.#serve(member);
    this.#member = undefined;
    if (fixedSession?.isClosing) void this.close();
    else if (session.isClosing) await sleep(this.client.clock, handoverMs, signal);
    else if (!signal.aborted) fixedSession?.throwIfLost();
  }

  async #addInitialIds(ended: CombinedSignal): Promise<void> {
    using stop = anySignal(ended, this.#leaving.signal);
    using deadline = new WaitDeadline(this.client, `the shards of ${this.name}`, { signal: stop.signal });
    const missing = this.#unadded.splice(0).filter((id) => !this.keys.ids.has(id));
    try {
      for (; missing.length > 0; missing.splice(0, maxWritesPerTxn)) {
        await this.edit("add", missing.slice(0, maxWritesPerTxn), deadline);
      }
    } catch (error) {
      this.#unadded.push(...missing);
      if (!stop.aborted) throw error;
    }
  }

  /** Resolves when the session is lost or the member has no keys left. Slow writes must not delay the tasks. */
  async #serve(member: Member): Promise<void> {
    const { client } = this;
    using ended = anySignal(member.session.ended);
    const options = { action: `update the shards of ${this.name}`, warn: this.#warn, signal: ended.signal };
    const planner = new BackgroundTask(client, options);
    const writer = new BackgroundTask(client, { ...options, shouldRetry: this.#onError });
    const plan = () => this.#pool.plan(member, this.#leaving.signal.aborted || member.session.isClosing);
    this.#planner = planner;
    void planner.run(async () => {
      const { isLeaving } = plan();
      member.checkAddress(isLeaving, this.#warn);
      writer.wake();
      await sleep(client.clock, planIntervalMs(this.keys.ids.size), ended, { ref: false });
      await planner.idle({ timeoutMs: Math.max(0, this.#pool.replanAtMs - client.clock.nowMs()) });
    });
    await writer.run(async () => {
      // The first addition also stores the count. A call that saw the count alone would not find its shard.
      const isFirst = this.keys.count === undefined && this.keys.owners.size === 0;
      const mayAdd = (isFirst || this.keys.count === namedCount) && !this.#leaving.signal.aborted;
      if (mayAdd && this.#unadded.length > 0) await this.#addInitialIds(ended);
      // The last plan of the planner may be older than the previous write, whose requests it would repeat.
      const next = plan();
      if (await member.write(next, ended.signal)) return;
      if (next.isLeaving && this.#pool.ownedCount === 0) writer.close();
      else await writer.idle();
    });
    ended.abort();
  }

  async #execute(run: ShardRun<State>): Promise<boolean> {
    const { id } = run.context;
    // An earlier task of the same plan may have called `close()`.
    if (this.#leaving.signal.aborted) return false;
    let hasFailed = false;
    const onFailure = (error: unknown): void => {
      hasFailed = true;
      const message = `the task of shard ${this.name}/${id} failed; restarting: ${reasonOf(error)}`;
      emitFailure(this, this.#warnOfFailure, message, error, id);
    };
    const task = async (shard: ShardContext<State>): Promise<void> => {
      await this.#task(shard);
      if (shard.signal.aborted || !this.keys.ids.has(id)) return;
      // Whatever it has started may still run, and each restart would start more.
      throw new QuorateError(
        "FAILED_PRECONDITION",
        "it returned before its signal aborted; keep it pending until then",
      );
    };
    const listeners = { warn: this.#warnOfStuck, onStuck: () => this.#wake(), onFailure };
    // It rejects only if the service or the client is closing.
    await run.run(task, listeners).catch(() => void this.#leave());
    return hasFailed;
  }
}

/**
 * Runs `task` for each shard on exactly one of the processes that call this function, and spreads the shards evenly over
 * them. A task runs until its signal aborts. One that returns or throws earlier has failed, and is restarted here, after `restartDelay`.
 * If every task of a process has failed three times in a row, other members take its shards for a minute, which doubles up to 15.
 *
 * A shard moves only after its task has returned. On a partitioned or paused member, the signals abort before other members
 * start, provided that its clock keeps running; use `commit` or `token` for writes that must not overlap.
 * **If the cluster is unavailable for three quarters of the session's TTL, all tasks stop.**
 *
 * @typeParam State What a task passes to `serveUntilAborted`, and the callbacks of {@link Shards.runLocal} receive.
 * @throws {InvalidArgumentError} An option is invalid.
 *
 * @experimental
 * @example
 * await using accounts = startShards<{ plan: string }>(client, "accounts", { shards: ["acme"] }, async (shard) => {
 *   const stored = await client.kv.get(`plans/${shard.id}`);
 *   await shard.serveUntilAborted({ plan: stored?.value ?? "free" });
 * });
 * await accounts.waitForJoin();
 * const isOwner = await accounts.runLocal("acme", ({ plan }) => console.log(plan));
 */
export const startShards = <State = void>(
  client: Client,
  name: string,
  options: ShardsOptions,
  task: (shard: ShardContext<State>) => unknown,
): Shards<State> => new Shards(client, name, options, task);
