// Delivers a call's request messages to a callback, with backpressure. Uses push mode if the transport supports it,
// which avoids a promise per message, and async iteration otherwise.
import { type MessageSink, type PushSource, pushTo } from "../../transport/grpc/push-source.ts";

export interface RequestStreamOptions<Message> {
  /** Handles a message. Return false to pause until {@link RequestStream.resume}. An exception is passed to `onEnd`. */
  readonly take: (message: Message) => boolean;
  /** Called once when the request stream ends, with the error if it failed. */
  readonly onEnd: (error?: unknown) => void;
}

export class RequestStream<Message> implements MessageSink<Message> {
  onReady: (() => void) | undefined = undefined;
  readonly #options: RequestStreamOptions<Message>;
  #isWaiting = false;
  #isEnded = false;

  constructor(source: AsyncIterable<Message>, options: RequestStreamOptions<Message>) {
    this.#options = options;
    const push = (source as Partial<PushSource<Message>>)[pushTo];
    if (push !== undefined) push.call(source, this);
    else void this.#iterate(source);
  }

  /** Resumes delivery after `take` returned false. */
  resume(): void {
    if (!this.#isWaiting) return;
    this.#isWaiting = false;
    this.onReady?.();
  }

  /** Stops delivery without calling `onEnd`. */
  stop(): void {
    this.#isEnded = true;
    this.onReady?.();
  }

  write(message: Message): boolean {
    if (this.#isEnded) return false;
    try {
      if (this.#options.take(message)) return true;
    } catch (error) {
      this.end(error);
      return false;
    }
    this.#isWaiting = true;
    return false;
  }

  end(error?: unknown): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    this.#options.onEnd(error);
  }

  async #iterate(source: AsyncIterable<Message>): Promise<void> {
    let ready: PromiseWithResolvers<void> | undefined;
    this.onReady = () => ready?.resolve();
    try {
      for await (const message of source) {
        ready = Promise.withResolvers();
        if (!this.write(message) && !this.#isEnded) await ready.promise;
        if (this.#isEnded) return;
      }
      this.end();
    } catch (error) {
      this.end(error);
    }
  }
}
