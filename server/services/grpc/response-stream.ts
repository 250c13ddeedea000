// An event-driven response stream with backpressure. It pulls messages from the service only while the client is
// reading, so unsent messages stay in the service's own queue. Uses push mode if the transport supports it, which
// avoids a promise per message, and async iteration otherwise.

import { queueMicrotask } from "../../../lib/async/microtask.ts";
import { CancelledError } from "../../lib/abort.ts";
import { withoutStack } from "../../lib/without-stack.ts";
import { type MessageSink, type PushSource, pushTo } from "../../transport/grpc/push-source.ts";

export interface ResponseStreamOptions<Message> {
  /** Aborting this signal ends the stream. */
  readonly signal: AbortSignal;
  /** Returns the next message, or undefined if there is none yet. */
  readonly next: () => Message | undefined;
  /** Called after each message is sent. A service that paused its request stream can resume it here. */
  readonly onSent: () => void;
  /** Called once when the stream ends, for any reason. */
  readonly onEnd: () => void;
}

/** Streams that have been woken. A single microtask serves them all, because one event can wake thousands. */
let woken: { onWoken(): void }[] = [];

function pumpWoken(): void {
  const streams = woken;
  woken = [];
  for (const responseStream of streams) responseStream.onWoken();
}

export class ResponseStream<Message> implements PushSource<Message> {
  readonly #options: ResponseStreamOptions<Message>;
  readonly #onAbort = (): void => this.end(withoutStack(() => new CancelledError("the stream was cancelled")));
  #sink: MessageSink<Message> | undefined;
  /** Set while the async iterator is waiting for a message. */
  #waiting: PromiseWithResolvers<void> | undefined;
  #isScheduled = false;
  #isBlocked = false;
  #isFinishing = false;
  #isEnded = false;
  #failure: unknown;

  constructor(options: ResponseStreamOptions<Message>) {
    this.#options = options;
    if (options.signal.aborted) this.#onAbort();
    else options.signal.addEventListener("abort", this.#onAbort);
  }

  /** Signals that `next` may have messages. They are sent in a microtask, so that several are batched. */
  wake(): void {
    this.#waiting?.resolve();
    if (this.#sink === undefined || this.#isScheduled || this.#isBlocked || this.#isEnded) return;
    this.#isScheduled = true;
    if (woken.push(this) === 1) queueMicrotask(pumpWoken);
  }

  /** @internal Called from the microtask that {@link ResponseStream.wake} schedules. */
  onWoken(): void {
    this.#isScheduled = false;
    if (!this.#isBlocked) this.#pump();
  }

  /**
   * Sends a message immediately, bypassing `next`. Returns false if that is not possible, in which case the caller must
   * queue it.
   */
  tryWrite(message: Message): boolean {
    if (this.#sink === undefined || this.#isBlocked || this.#isEnded) return false;
    try {
      this.#isBlocked = !this.#sink.write(message);
      this.#options.onSent();
    } catch (error) {
      this.end(error);
    }
    return true;
  }

  /** Ends the stream after the remaining messages have been sent. */
  finish(): void {
    this.#isFinishing = true;
    this.wake();
  }

  /** Ends the stream immediately, with a failure if `error` is given. Idempotent. */
  end(error?: unknown): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    this.#failure = error;
    this.#options.signal.removeEventListener("abort", this.#onAbort);
    this.#waiting?.resolve();
    this.#options.onEnd();
    this.#sink?.end(error);
  }

  [pushTo](sink: MessageSink<Message>): void {
    this.#sink = sink;
    if (this.#isEnded) {
      sink.end(this.#failure);
      return;
    }
    sink.onReady = () => {
      this.#isBlocked = false;
      this.#pump();
    };
    this.wake();
  }

  #pump(): void {
    try {
      while (!this.#isEnded) {
        const message = this.#options.next();
        if (message === undefined) {
          if (this.#isFinishing) this.end();
          return;
        }
        this.#isBlocked = !(this.#sink as MessageSink<Message>).write(message);
        this.#options.onSent();
        if (this.#isBlocked) return;
      }
    } catch (error) {
      this.end(error);
    }
  }

  async *[Symbol.asyncIterator](): AsyncIterator<Message> {
    try {
      for (;;) {
        if (this.#isEnded) {
          if (this.#failure !== undefined) throw this.#failure;
          return;
        }
        const message = this.#options.next();
        if (message !== undefined) {
          yield message;
          this.#options.onSent();
          continue;
        }
        if (this.#isFinishing) return;
        this.#waiting = Promise.withResolvers();
        await this.#waiting.promise;
        this.#waiting = undefined;
      }
    } catch (error) {
      this.end(error);
      throw error;
    } finally {
      this.end();
    }
  }
}
