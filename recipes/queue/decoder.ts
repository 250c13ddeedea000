// Decodes claimed items. A consumer cannot tell an invalid item from one that a newer version has added, so it leaves the
// item to other consumers for a while. That uses no attempts: they last for seconds, and a deploy takes minutes.

import { createDeferred, raceAbort } from "../../lib/async/abort.ts";
import { isPromiseLike } from "../../sdk/for-recipes.ts";
import { type Codec, CodecError } from "../../sdk/index.ts";
import { reasonOf } from "../errors.ts";
import { RunMonitor } from "../internal/run-monitor.ts";
import { pendingWriteError, type WaitDeadline } from "../internal/waiting.ts";
import type { QueueContext } from "./context.ts";
import { type Claim, QueueItem, whileSessionLives } from "./item.ts";

/** Bounds of the delay before the next delivery, which is half the time since the first failure. */
const retryDelay = { minMs: 1000, maxMs: 60_000 } as const;
/** Minimum interval between the warnings about postponed items, of which a deploy can produce thousands. */
const warningIntervalMs = 60_000;

export class Decoder<T> {
  readonly #context: QueueContext;
  readonly #codec: Codec<T>;
  readonly #timeoutMs: number;
  #warnedAtMs = Number.NEGATIVE_INFINITY;

  constructor(context: QueueContext, codec: Codec<T>, timeoutMs: number) {
    this.#context = context;
    this.#codec = codec;
    this.#timeoutMs = timeoutMs;
  }

  /**
   * Returns `undefined` if the item cannot be decoded. It is then postponed or dead-lettered.
   *
   * @param runTimeoutMs A consumer's `runTimeout`, which also limits an asynchronous codec, or `Infinity`.
   */
  async decode(claim: Claim, deadline: WaitDeadline, runTimeoutMs: number): Promise<QueueItem<T> | undefined> {
    try {
      const decoded = this.#codec.decode(claim.value);
      const value = isPromiseLike(decoded) ? await this.#awaitCodec(claim, decoded, deadline, runTimeoutMs) : decoded;
      return new QueueItem(this.#context, claim, value);
    } catch (error) {
      if (deadline.cleanupSignal.aborted) {
        this.#release(claim);
        throw pendingWriteError(deadline.error);
      }
      await raceAbort(this.#reject(claim, error), deadline.cleanupSignal);
      return undefined;
    }
  }

  /** The codec may use the cleanup time of the call, so that `timeout: 0` still returns an available item. */
  async #awaitCodec(claim: Claim, decoded: PromiseLike<T>, deadline: WaitDeadline, runTimeoutMs: number): Promise<T> {
    const { client, name } = this.#context;
    const timedOut = createDeferred<never>();
    using _monitor = new RunMonitor({
      clock: client.clock,
      kind: "queue",
      name,
      subject: `the decoding of item ${claim.record.id} of queue ${name}`,
      timeoutMs: runTimeoutMs,
      abort: timedOut.reject,
      warn: this.#context.warn,
    });
    return await raceAbort(Promise.race([decoded, timedOut.promise]), deadline.cleanupSignal);
  }

  /** Releases an item whose caller has left. At the head of the queue, it would hold up every later call too. */
  #release(claim: Claim): void {
    const item = new QueueItem(this.#context, claim, undefined);
    const text = `failed to decode item ${item.id} of queue ${this.#context.name} before the call ended; releasing it`;
    this.#context.warn(text, new CodecError(text));
    void item.requeue(() => item.release(whileSessionLives));
  }

  #reject(claim: Claim, error: unknown): Promise<void> {
    const { client, name } = this.#context;
    const item = new QueueItem(this.#context, claim, undefined);
    const report = (action: string): void => {
      const text = `failed to decode item ${item.id} of queue ${name}; ${action}: ${reasonOf(error)}`;
      this.#context.warn(text, new CodecError(text, { cause: error }));
    };
    const nowMs = Math.floor(client.clock.wallMs());
    const sinceMs = claim.record.undecodableSinceMs ?? nowMs;
    const remainingMs = sinceMs + this.#timeoutMs - nowMs;
    if (remainingMs <= 0) {
      report("moving it to the dead-letter queue");
      return item.requeue(() => item.deadLetter(error, whileSessionLives));
    }
    if (client.clock.nowMs() - this.#warnedAtMs >= warningIntervalMs) {
      this.#warnedAtMs = client.clock.nowMs();
      report("leaving it to other workers until decodeTimeout elapses");
    }
    const backoffMs = Math.min(Math.max((nowMs - sinceMs) / 2, retryDelay.minMs), retryDelay.maxMs);
    return item.requeue(() => item.postponeUndecodable(sinceMs, Math.min(backoffMs, remainingMs)));
  }
}
