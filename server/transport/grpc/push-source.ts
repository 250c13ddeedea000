// Push-based message streams. A source writes to a sink synchronously, which avoids one promise per message. Used for
// both request and response streams.

/** The destination of a {@link PushSource}. Its methods must not throw. */
export interface MessageSink<Message> {
  /**
   * Accepts a message. Like `Writable.write`, returns false if the source should wait for {@link onReady} before
   * writing again. After the stream has ended, drops the message and returns false.
   */
  write(message: Message): boolean;
  /** Ends the stream, with a failure if `error` is given. */
  end(error?: unknown): void;
  /** Called when the sink can accept messages again after `write` returned false. Set once by the source. */
  onReady: (() => void) | undefined;
}

/** The method key that marks an async iterable as a push source. */
export const pushTo: unique symbol = Symbol("pushTo");

/**
 * A message stream that can be either pushed to a sink or iterated. Transports without push support use the async
 * iterable. A response source detects the end of its call through the context's signal.
 */
export interface PushSource<Message> extends AsyncIterable<Message> {
  [pushTo](sink: MessageSink<Message>): void;
}
