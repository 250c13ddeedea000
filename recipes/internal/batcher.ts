// Combines concurrent calls into one write, while each call keeps its own timeout and signal.

import { onAbort } from "../../lib/async/abort.ts";
import { bindContext } from "../../lib/async/bind-context.ts";
import type { Timer } from "../../lib/time/clock.ts";
import { keepAliveDuring } from "../../lib/time/keep-process-alive.ts";
import { maxTimerMs, sleep } from "../../lib/time/timers.ts";
import { toMs } from "../../sdk/for-recipes.ts";
import { AbortError, type CallOptions, type Client } from "../../sdk/index.ts";
import { runDetached } from "../../sdk/internal/async-context.ts";
import { sharedState } from "../../sdk/internal/copies.ts";
import { waitTimeoutError } from "../errors.ts";
import { cleanupTimeoutMs, connectionError, pendingWriteError, WaitDeadline, withDefaultTimeout } from "./waiting.ts";

/** The pending items, as seen by the function that writes them. */
export interface Batch<Item> {
  /** Expires when no caller is waiting any more. */
  readonly deadline: WaitDeadline;
  /** Returns the first pending item without taking it. */
  peek(): Item | undefined;
  /**
   * Returns the pending items in call order, up to the first one that `fits` rejects. Call it immediately before
   * sending them: from then on, a caller that times out gets an unknown outcome. The result may be empty.
   */
  take(fits?: (item: Item) => boolean): readonly Item[];
  /** Reports that the items taken were not written and never will be. They become pending again. */
  putBack(): void;
}

interface Call<Item, Result> {
  readonly item: Item;
  /** The write function, in the caller's async context. */
  readonly write: (batch: Batch<Item>) => Promise<readonly Result[]>;
  readonly resolve: (result: Result) => void;
  readonly reject: (error: unknown) => void;
  stopListening: () => void;
  timer: Timer | undefined;
  /** Set if the call timed out or was aborted while its item was being written. */
  expiry: Error | undefined;
}

/**
 * A process that writes back to back wins every compare-and-swap, because it alone knows the latest value. It therefore
 * pauses at random, for the duration of two writes, so that other processes get a turn. This costs an eighth of its time.
 */
const yielding = { probability: 1 / 16, writes: 2, maxMs: 100 } as const;

export class Batcher<Item, Result> {
  readonly #client: Client;
  readonly #subject: string;
  readonly #write: (batch: Batch<Item>) => Promise<readonly Result[]>;
  /** The unsettled calls, in call order. */
  readonly #calls = new Set<Call<Item, Result>>();
  #lastWrite = { endMs: 0, durationMs: 0 };
  #taken = new Set<Call<Item, Result>>();
  #current: { readonly deadline: WaitDeadline; readonly abandoned: AbortController } | undefined;

  /**
   * `write` takes and writes one batch, and returns a result for each item that it took. If it throws, the calls that it
   * took are rejected, or all calls if it took none. `subject` completes the phrase "waiting for ...".
   */
  constructor(client: Client, subject: string, write: (batch: Batch<Item>) => Promise<readonly Result[]>) {
    this.#client = client;
    this.#subject = subject;
    this.#write = write;
  }

  /**
   * Resolves with the item's result once it is written.
   *
   * @throws {TimeoutError} `timeout` elapsed. `AbortError` if `signal` aborted. Unless `outcome` is `unknown`, the item
   *   will not be written.
   */
  add(item: Item, options: CallOptions): Promise<Result> {
    return new Promise((resolve, reject) => {
      const { signal, timeout } = withDefaultTimeout(options);
      const timeoutMs = toMs(timeout, "timeout");
      const abortError = (): Error => new AbortError("aborted by the caller", { cause: signal?.reason });
      if (signal?.aborted) throw abortError();
      const onTimeout = (): void => {
        const cause = this.#current?.deadline.lastError ?? new Error("no response from the cluster");
        this.#expire(call, waitTimeoutError(this.#subject, timeoutMs, cause));
      };
      const call: Call<Item, Result> = {
        item,
        write: bindContext(this.#write),
        resolve,
        reject,
        stopListening: onAbort(signal, () => this.#expire(call, abortError())),
        timer: timeoutMs > maxTimerMs ? undefined : this.#client.clock.setTimer(timeoutMs, onTimeout, { ref: true }),
        expiry: undefined,
      };
      this.#calls.add(call);
      if (this.#current === undefined) void keepAliveDuring(runDetached(() => this.#run()));
    });
  }

  async #run(): Promise<void> {
    while (this.#calls.size > 0) {
      const abandoned = new AbortController();
      const { signal } = abandoned;
      const deadline = new WaitDeadline(this.#client, this.#subject, { signal }, () => connectionError(this.#client));
      this.#current = { deadline, abandoned };
      const { endMs, durationMs } = this.#lastWrite;
      if (this.#client.clock.nowMs() - endMs < durationMs && this.#client.random.next() < yielding.probability) {
        await sleep(this.#client.clock, Math.min(durationMs * yielding.writes, yielding.maxMs), signal);
      }
      // A write belongs to a caller only if no other call is pending, including those of the same tick.
      await Promise.resolve();
      const write = this.#calls.size === 1 ? [...this.#calls][0]!.write : this.#write;
      const startMs = this.#client.clock.nowMs();
      try {
        const results = await write({
          deadline,
          peek: () => this.#calls.values().next().value?.item,
          take: (fits) => this.#take(fits),
          putBack: () => this.#putBack(),
        });
        for (const [index, call] of [...this.#taken].entries()) this.#remove(call).resolve(results[index]!);
      } catch (error) {
        // Calls made after the write was abandoned are not affected by its failure.
        const failed = this.#taken.size > 0 || signal.aborted ? this.#taken : this.#calls;
        for (const call of failed) this.#remove(call).reject(error);
      } finally {
        this.#taken = new Set();
        this.#lastWrite = { endMs: this.#client.clock.nowMs(), durationMs: this.#client.clock.nowMs() - startMs };
        deadline.dispose();
      }
    }
    this.#current = undefined;
  }

  #take(fits: (item: Item) => boolean = () => true): readonly Item[] {
    this.#putBack();
    for (const call of this.#current?.abandoned.signal.aborted ? [] : this.#calls) {
      if (!fits(call.item)) break;
      this.#taken.add(call);
    }
    return [...this.#taken].map(({ item }) => item);
  }

  #putBack(): void {
    for (const call of this.#taken) if (call.expiry !== undefined) this.#giveUp(call, call.expiry);
    this.#taken = new Set();
  }

  #expire(call: Call<Item, Result>, error: Error): void {
    if (!this.#taken.has(call)) {
      this.#giveUp(call, error);
      return;
    }
    // The write continues for the other calls. Its outcome is usually known within the cleanup time.
    call.stopListening();
    call.timer?.cancel();
    call.expiry = error;
    call.timer = this.#client.clock.setTimer(cleanupTimeoutMs, () => this.#giveUp(call, pendingWriteError(error)), {
      ref: true,
    });
  }

  #giveUp(call: Call<Item, Result>, error: Error): void {
    this.#remove(call).reject(error);
    if (this.#calls.size === 0) this.#current?.abandoned.abort();
  }

  #remove(call: Call<Item, Result>): Call<Item, Result> {
    call.stopListening();
    call.timer?.cancel();
    this.#calls.delete(call);
    return call;
  }
}

/**
 * Lets concurrent calls on different objects with one name share a writer. Objects that are created per request would
 * otherwise fail each other's compare-and-swap, and some would never succeed.
 */
export class SharedWriters<Writer> {
  readonly #kind: string;

  /** `kind` is unique to the type of writer. */
  constructor(kind: string) {
    this.#kind = kind;
  }

  /** Calls `work` with the writer that is in use for `name` in `scope`, or with `own` if there is none. */
  async use<T>(scope: object, name: string, own: Writer, work: (writer: Writer) => Promise<T>): Promise<T> {
    const byName = sharedState(scope, this.#kind, () => new Map<string, { readonly writer: Writer; calls: number }>());
    const entry = byName.getOrInsertComputed(name, () => ({ writer: own, calls: 0 }));
    entry.calls += 1;
    try {
      return await work(entry.writer);
    } finally {
      if (--entry.calls === 0) byName.delete(name);
    }
  }
}
