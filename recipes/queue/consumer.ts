// A pool of workers that process queue items.

import { setMaxListeners } from "node:events";
import { createDeferred, onAbort, raceAbort } from "../../lib/async/abort.ts";
import { safeEmit } from "../../lib/async/safe-emit.ts";
import { keepAliveDuring } from "../../lib/time/keep-process-alive.ts";
import { sleep } from "../../lib/time/timers.ts";
import { toMs } from "../../sdk/for-recipes.ts";
import { type CallOptions, ClosedError, type Duration } from "../../sdk/index.ts";
import { ContextEmitter, runDetached } from "../../sdk/internal/async-context.ts";
import type { Job } from "../../sdk/internal/guarded-work.ts";
import { callOptionNames, checkOptions, checkPositiveInteger } from "../../sdk/internal/options.ts";
import { throttle, type Warn, warnFor } from "../../sdk/internal/warn.ts";
import { reasonOf, SessionLostError } from "../errors.ts";
import { keepTrying } from "../internal/background.ts";
import { emitFailure } from "../internal/callbacks.ts";
import { describeCauses } from "../internal/describe-failure.ts";
import { runCallback } from "../internal/run-callback.ts";
import { toRunTimeoutMs } from "../internal/run-monitor.ts";
import { WaitDeadline } from "../internal/waiting.ts";
import { BacklogMonitor, checkIntervalMs } from "./backlog-monitor.ts";
import type { QueueContext } from "./context.ts";
import { type QueueItem, type Successor, type SuccessorSource, whileSessionLives } from "./item.ts";

/** Handlers that may continue after their worker has moved on. Beyond this, a stuck handler keeps its worker. */
const maxStuckHandlers = 100;

/** Options of {@link Queue.consume}. */
export interface ConsumerOptions {
  /** Number of items processed concurrently, a positive integer. Default: 1. */
  readonly concurrency?: number;
  /**
   * Time limit of one call of the handler. When it elapses, `item.signal` aborts with a `TimeoutError`, and the attempt
   * fails once the handler has settled. If it has not after 30 s, the consumer emits a `warning`, fails the attempt and
   * takes the next item; the handler may then overlap with later ones. Beyond 100 such handlers, each keeps its worker until
   * it returns. An asynchronous codec has the same limit, after
   * which its item counts as undecodable. Default: no limit, but a `warning` after 5 minutes.
   */
  readonly runTimeout?: Duration | undefined;
  /**
   * How long {@link Consumer.close} waits for handlers before it releases their items. Default: `"15s"`; during the
   * shutdown of a service, as long as its grace period allows.
   */
  readonly gracePeriod?: Duration | undefined;
  /** Closes the consumer when aborted. */
  readonly signal?: AbortSignal | undefined;
}

export interface ItemSource<T> {
  /** The call is pending as soon as it returns. */
  take(options: CallOptions): Promise<QueueItem<T>>;
  readonly successor: SuccessorSource;
  /** Rejects pending takes with `ClosedError`. Resolves once the items claimed for them are released. */
  close(): Promise<void>;
}

/** Delivers the items of a queue to a handler. Returned by {@link Queue.consume}. */
export class Consumer<T = string>
  extends ContextEmitter<{
    /** The state has changed. */
    state: [state: Consumer["state"], previous: Consumer["state"]];
    /** The consumer has stopped: with the error if its fixed session was lost, and otherwise with `undefined`. Emitted once. */
    close: [error: SessionLostError | undefined];
    /**
     * The handler threw or exceeded `runTimeout`, or the item was lost while it ran. The item is redelivered or dead-lettered. Without a listener,
     * this becomes a warning.
     */
    failure: [error: unknown, item: QueueItem<T>];
    /**
     * Taking, decoding or requeuing an item failed, or closing interrupted handlers. Failed requests are retried unless
     * the queue's fixed session was lost. The code `RUN_OVERDUE` reports a handler that takes long or ignores its signal,
     * or an item that has waited for 5 minutes.
     */
    warning: [error: unknown];
  }>
  implements AsyncDisposable
{
  /** The queue name. */
  readonly name: string;
  readonly #context: QueueContext;
  readonly #source: ItemSource<T>;
  readonly #body: (item: QueueItem<T>) => unknown;
  readonly #gracePeriodMs: number;
  readonly #runTimeoutMs: number;
  readonly #closing = new AbortController();
  readonly #items = new Set<QueueItem<T>>();
  /** Resolves when all workers have returned, or their items were released. */
  readonly #stopped: Promise<void>;
  readonly #onStopped: () => void;
  #isInterrupted = false;
  #state: Consumer["state"] = "running";
  #lostSession: SessionLostError | undefined;
  #hasCutOffItems = false;
  #stuckHandlers = 0;

  /** @internal */
  constructor(
    context: QueueContext,
    openSource: (context: QueueContext) => ItemSource<T>,
    body: (item: QueueItem<T>) => unknown,
    options: ConsumerOptions,
  ) {
    super();
    checkOptions(options, ["concurrency", "runTimeout", "gracePeriod", "signal"], "consume");
    const { concurrency = 1, gracePeriod = "15s", signal } = options;
    checkPositiveInteger(concurrency, "concurrency");
    this.#gracePeriodMs = toMs(gracePeriod, "gracePeriod");
    this.#runTimeoutMs = toRunTimeoutMs(options.runTimeout);
    // Every worker adds a listener to this signal.
    setMaxListeners(0, this.#closing.signal);
    const { name, client } = context;
    this.name = name;
    this.#context = { ...context, warn: warnFor(client, "QuorateJobWarning", this) };
    this.#source = openSource(this.#context);
    this.#body = body;
    const job: Job = {
      label: `the consumer of queue ${name}`,
      stop: async (limit) => {
        await this.close({ signal: limit, timeout: options.gracePeriod ?? Number.POSITIVE_INFINITY });
        return !this.#hasCutOffItems;
      },
    };
    client.work.jobs.add(job);
    const stopped = createDeferred<void>();
    this.#onStopped = stopped.resolve;
    this.#stopped = stopped.promise.then(() => {
      stopListening();
      this.#closing.abort();
      client.work.jobs.delete(job);
      this.#report("closed");
      safeEmit(() => this.emit("close", this.#lostSession));
    });
    const stopListening = onAbort(signal, () => void this.close());
    void this.#monitorBacklog();
    // All workers fail for the same reason.
    const warnOfTake = throttle(client.clock, this.#context.warn);
    const workers = Array.from({ length: concurrency }, () => this.#work(warnOfTake));
    void Promise.all(workers)
      .then(() => this.#source.close())
      .then(this.#onStopped);
  }

  /** `closing` while `close()` waits for the handlers in flight. `closed` is final. */
  get state(): "running" | "closing" | "closed" {
    return this.#state;
  }

  /** Number of items currently being processed. */
  get inFlight(): number {
    return this.#items.size;
  }

  /**
   * Stops taking items and waits for the handlers in flight. Idempotent.
   *
   * If `timeout` (default: `gracePeriod`) elapses or `signal` aborts first, the signals of the unfinished items abort
   * and the items are released for immediate redelivery, without counting an attempt. The call then waits up to 3 s for
   * the release, but not for the handlers, and resolves.
   */
  async close(options: CallOptions = {}): Promise<void> {
    checkOptions(options, callOptionNames, "close");
    const { signal, timeout = this.#gracePeriodMs } = options;
    using deadline = new WaitDeadline(this.#context.client, `the handlers of queue ${this.name}`, { signal, timeout });
    this.#closing.abort();
    if (this.#state === "running") this.#report("closing");
    void this.#source.close();
    const hasStopped = (limit: AbortSignal): Promise<boolean> =>
      keepAliveDuring(raceAbort(this.#stopped, limit)).then(
        () => true,
        () => false,
      );
    if (!(await hasStopped(deadline.signal))) {
      void this.#interrupt();
      await hasStopped(deadline.cleanupSignal);
      this.#onStopped();
    }
  }

  /** Calls `close()` at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  #report(state: Consumer["state"]): void {
    const previous = this.#state;
    this.#state = state;
    safeEmit(() => this.emit("state", state, previous));
  }

  async #interrupt(): Promise<void> {
    if (this.#isInterrupted) return;
    this.#isInterrupted = true;
    const items = [...this.#items];
    const unfinished = items.filter(({ isSettled }) => !isSettled).map(({ id }) => id);
    // Start releasing first, so that a handler cannot react to its signal by failing the item.
    const releasing = items.map((item) => item.abandon());
    const reason = new ClosedError(`consumer of queue ${this.name} is closed`);
    for (const item of items) item.abort(reason);
    if (unfinished.length > 0) {
      this.#hasCutOffItems = true;
      const text = `${reason.message}: releasing the unfinished items ${unfinished.join(", ")}`;
      this.#context.warn(text, new ClosedError(text));
    }
    await Promise.all([...releasing, this.#source.close()]);
    this.#onStopped();
  }

  async #monitorBacklog(): Promise<void> {
    const { signal } = this.#closing;
    const monitor = new BacklogMonitor(this.#context);
    for (;;) {
      await sleep(this.#context.client.clock, checkIntervalMs, signal, { ref: false });
      if (signal.aborted) return;
      await runDetached(() => monitor.check(signal));
    }
  }

  async #work(warn: Warn): Promise<void> {
    const { signal } = this.#closing;
    const { client } = this.#context;
    const action = `take an item from queue ${this.name}`;
    // `take` retries outages itself, so any other error, such as a missing permission, lasts until an operator acts.
    const shouldRetry = (error: unknown): boolean =>
      !(error instanceof ClosedError || error instanceof SessionLostError);
    let successor: Successor | undefined;
    while (!signal.aborted) {
      let item: QueueItem<T>;
      try {
        const taking = keepTrying(client, () => this.#source.take({ signal }), {
          action,
          warn,
          signal,
          shouldRetry,
          ref: true,
        });
        successor?.deliver();
        item = await taking;
      } catch (error) {
        // The consumer or the client was closed.
        if (signal.aborted || !(error instanceof SessionLostError)) return;
        // The queue was given a fixed session, which cannot be replaced.
        this.#lostSession = error;
        return this.#context.warn(`failed to ${action}: ${error.message}`, error);
      }
      if (signal.aborted) return item.abandon();
      this.#items.add(item);
      successor = await this.#handle(item);
      this.#items.delete(item);
    }
    successor?.deliver();
  }

  /** Returns the claim that was sent with the acknowledgement, if any. */
  async #handle(item: QueueItem<T>): Promise<Successor | undefined> {
    let successor: Successor | undefined;
    try {
      await this.#run(item);
      await item.awaitSettlement();
      if (item.isSettled || this.#isInterrupted) return undefined;
      await item.acknowledge((session) => (successor = this.#source.successor(session)));
      return successor;
    } catch (error) {
      // This worker is not free until the item is requeued.
      successor?.deliver();
      if (this.#isInterrupted) return undefined;
      const text = `failed to process item ${item.id} of queue ${this.name}: ${reasonOf(error)}${describeCauses(error)}`;
      emitFailure(this, this.#context.warn, text, error, item);
      await item.requeue(() => item.fail(error, whileSessionLives), this.#closing.signal);
      return undefined;
    }
  }

  /** Calls the handler. Rejects if it throws, exceeds the time limit, or is left behind because it ignores its signal. */
  async #run(item: QueueItem<T>): Promise<void> {
    const subject = `the handler of item ${item.id} of queue ${this.name}`;
    const { client, warn } = this.#context;
    let running: Promise<unknown>;
    const call = (): Promise<unknown> => (running = client.work.within(subject, () => this.#body(item)));
    const { settled, timeout } = await runCallback(call, {
      clock: client.clock,
      kind: "queue",
      name: this.name,
      subject,
      timeoutMs: this.#runTimeoutMs,
      abort: (error) => item.timeOut(error),
      warn,
      onStop: (listener) => item.onAbort(listener),
      // The item stays claimed until then, so a handler that heeds its signal never overlaps with the next attempt.
      onStuck: () => this.#leaveBehind(running),
    });
    if (settled === undefined) throw item.signal.reason;
    if (timeout !== undefined) throw timeout;
    if (settled.status !== "returned") throw settled.error;
  }

  /** Returns whether the worker of a stuck handler may take the next item. */
  #leaveBehind(handler: Promise<unknown>): boolean {
    if (!Number.isFinite(this.#runTimeoutMs) || this.#stuckHandlers >= maxStuckHandlers) return false;
    this.#stuckHandlers += 1;
    const onSettled = (): void => void (this.#stuckHandlers -= 1);
    handler.then(onSettled, onSettled);
    return true;
  }
}
