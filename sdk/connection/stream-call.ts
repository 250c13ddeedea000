// Adapts a nice-grpc stream, which is an async iterable in each direction, to callbacks.
import { createDeferred, type Deferred } from "../../lib/async/abort.ts";
import type { PendingCall, Transport, UnaryRequest } from "../internal/transport.ts";
import { type CallFailure, streamEnded } from "./grpc-status.ts";

/** Callbacks of a streaming call. */
export interface StreamHandlers {
  /** Receives one encoded response message. */
  onMessage(message: Uint8Array): void;
  /** Called last, at most once. `failure` is `undefined` if the stream ended with status OK. */
  onEnd(failure: CallFailure | undefined): void;
  /** If set, it is called when the client gives up the connection, and the stream lasts as long as the socket. */
  readonly onAbandon?: ((cause: CallFailure) => void) | undefined;
}

/** An open bidirectional stream of encoded messages. */
export interface StreamCall {
  /** Queues messages for sending. Does nothing once the call has ended. */
  write(...messages: readonly Uint8Array[]): void;
  /** Half-closes the stream after the queued messages. */
  endWriting(): void;
  /** Stops calling `onMessage` until `resume`, which applies backpressure to the server. */
  pause(): void;
  /** Undoes `pause`. */
  resume(): void;
  /** Cancels the call. `onEnd` is not called. */
  cancel(): void;
}

export type StartStream = (requests: AsyncIterable<Uint8Array>, signal: AbortSignal) => AsyncIterator<Uint8Array>;

export class CallbackStream implements StreamCall {
  readonly #handlers: StreamHandlers;
  readonly #onClosed: () => void;
  readonly #controller = new AbortController();
  #queue: Uint8Array[] = [];
  #isWritingEnded = false;
  #isClosed = false;
  #writable: Deferred<void> | undefined;
  #paused: Deferred<void> | undefined;

  /** @param onClosed Called before `onEnd` and `onAbandon`, and when the call is canceled. It must be idempotent. */
  constructor(start: StartStream, handlers: StreamHandlers, onClosed: () => void) {
    this.#handlers = handlers;
    this.#onClosed = onClosed;
    void this.#read(start(this.#requests(), this.#controller.signal));
  }

  write(...messages: readonly Uint8Array[]): void {
    if (this.#isWritingEnded) return;
    for (const message of messages) this.#queue.push(message);
    this.#writable?.resolve();
  }

  endWriting(): void {
    this.#isWritingEnded = true;
    this.#writable?.resolve();
  }

  pause(): void {
    if (!this.#isClosed) this.#paused ??= createDeferred();
  }

  resume(): void {
    this.#paused?.resolve();
    this.#paused = undefined;
  }

  cancel(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#queue = [];
    this.#controller.abort();
    this.endWriting();
    this.resume();
    this.#onClosed();
  }

  /** Call when the client gives up the connection. */
  abandon(cause: CallFailure): void {
    this.#onClosed();
    if (this.#handlers.onAbandon === undefined) this.end(cause);
    else this.#handlers.onAbandon(cause);
  }

  /** Cancels the call if it is still open, and calls `onEnd`. */
  end(failure: CallFailure | undefined): void {
    if (this.#isClosed) return;
    this.cancel();
    this.#handlers.onEnd(failure);
  }

  async *#requests(): AsyncGenerator<Uint8Array> {
    while (this.#queue.length > 0 || !this.#isWritingEnded) {
      if (this.#queue.length === 0) {
        this.#writable = createDeferred();
        await this.#writable.promise;
      }
      yield* this.#queue.splice(0);
    }
  }

  /** Reads to the end even after `cancel`, so that middleware sees the cancellation and can clean up. */
  async #read(responses: AsyncIterator<Uint8Array>): Promise<void> {
    for (;;) {
      let result: IteratorResult<Uint8Array>;
      try {
        result = await responses.next();
      } catch (failure) {
        return this.end(failure as CallFailure);
      }
      while (this.#paused !== undefined) await this.#paused.promise;
      if (result.done) return this.end(undefined);
      if (!this.#isClosed) this.#handlers.onMessage(result.value);
    }
  }
}

/**
 * Sends one request on a stream of its own, and cancels the stream after the first response. Only that response
 * acknowledges the call, so the request must be quick and safe to repeat.
 */
export function firstResponse(
  transport: Transport,
  { path, message, metadata }: UnaryRequest,
  sentMs: number,
): PendingCall {
  const { promise: response, resolve, reject } = createDeferred<Uint8Array>();
  const onMessage = (received: Uint8Array): void => {
    stream.cancel();
    resolve(received);
  };
  const stream = new CallbackStream(
    (requests, signal) => transport.stream(path, requests, metadata, signal),
    { onMessage, onEnd: (failure) => reject(failure ?? streamEnded()) },
    () => undefined,
  );
  stream.write(message);
  const cancel = (): "sent" => {
    stream.cancel();
    return "sent";
  };
  return { response, cancel, unacknowledgedSinceMs: () => sentMs };
}
