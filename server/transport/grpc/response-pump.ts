// Sends a handler's response stream to the client with backpressure: the next message is requested only after the
// previous one has been written to the output buffer. Supports async iterables and push sources.
import type { H2Stream } from "../http2/h2-stream.ts";
import { type MessageSink, type PushSource, pushTo } from "./push-source.ts";

/** The pump's view of its call. */
export interface PumpTarget {
  readonly stream: H2Stream;
  readonly isFinished: boolean;
  sendMessage(message: unknown): boolean;
  endResponses(): void;
  fail(error: unknown): void;
  handlerDone(): void;
}

export class ResponsePump implements MessageSink<unknown> {
  onReady: (() => void) | undefined = undefined;
  readonly #call: PumpTarget;
  #isPush = false;
  /** Resumes the iteration once the stream has drained. */
  #wake: (() => void) | undefined = undefined;

  constructor(call: PumpTarget) {
    this.#call = call;
  }

  /** Starts sending `source`, the handler's return value. */
  start(source: unknown): void {
    if (typeof source !== "object" || source === null || !(Symbol.asyncIterator in source)) {
      this.#call.fail(new TypeError("streaming handler must return an async iterable"));
      return;
    }
    const pushes = (source as Partial<PushSource<unknown>>)[pushTo];
    this.#isPush = pushes !== undefined;
    try {
      if (this.#isPush) pushes!.call(source, this);
      else this.#drive((source as AsyncIterable<unknown>)[Symbol.asyncIterator]());
    } catch (error) {
      this.#call.fail(error);
    }
  }

  /** Called when the stream's buffered data has been sent. */
  onDrain(): void {
    if (this.#isPush) this.#callOnReady();
    else this.#resume();
  }

  /** Called when the call is aborted. A push source is notified through the signal and needs no further cleanup. */
  onCallFinished(): void {
    if (this.#isPush) this.#call.handlerDone();
    else this.#resume();
  }

  write(message: unknown): boolean {
    const call = this.#call;
    return !call.isFinished && call.sendMessage(message) && call.stream.waitingBytes === 0;
  }

  end(error?: unknown): void {
    if (error === undefined) this.#call.endResponses();
    else this.#call.fail(error);
  }

  #drive(iterator: AsyncIterator<unknown>): void {
    this.#run(iterator).then(
      () => this.#call.endResponses(),
      (error: unknown) => this.#call.fail(error),
    );
  }

  async #run(iterator: AsyncIterator<unknown>): Promise<void> {
    const call = this.#call;
    for (;;) {
      const result = await iterator.next();
      if (result.done === true) return;
      const isSent = !call.isFinished && call.sendMessage(result.value);
      if (isSent && call.stream.waitingBytes > 0) await this.#drained();
      if (call.isFinished) {
        // The call has ended. Let the handler run its `finally` blocks.
        await iterator.return?.();
        return;
      }
    }
  }

  /** This runs inside the connection's send loop, so an exception from the source must fail only its own call. */
  #callOnReady(): void {
    try {
      this.onReady?.();
    } catch (error) {
      this.#call.fail(error);
    }
  }

  #resume(): void {
    const wake = this.#wake;
    this.#wake = undefined;
    wake?.();
  }

  #drained(): Promise<void> {
    return new Promise((resolve) => {
      this.#wake = resolve;
    });
  }
}
