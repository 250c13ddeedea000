// A bidirectional stream on a call of grpc-js's `Channel`. The clients above it would pass each message through a Node.js
// stream and several generators.
import type { Metadata, StatusObject } from "@grpc/grpc-js";
import { onAbort } from "../../lib/async/abort.ts";
import { asBuffer } from "../../lib/bytes/byte-string.ts";
import type { Dialed } from "./dialer.ts";
import { type CallFailure, grpcStatus, LocalFailure } from "./grpc-status.ts";

type ChannelCall = ReturnType<Dialed["channel"]["createCall"]>;

/** grpc-js discards the messages that are unread when an error status arrives, so it is read ahead, as by its own clients. */
const maxReadAhead = 16;

/** Iterates over the responses. Only one call of `next` may be pending. */
export class ChannelStream implements AsyncIterator<Uint8Array> {
  readonly #call: ChannelCall;
  readonly #unread: Uint8Array[] = [];
  #reader: PromiseWithResolvers<IteratorResult<Uint8Array>> | undefined;
  /** Set once the call has ended. The unread messages are still returned. */
  #end: { readonly failure: CallFailure | undefined } | undefined;

  constructor(
    call: ChannelCall,
    metadata: Metadata,
    requests: AsyncIterable<Uint8Array>,
    signal: AbortSignal,
    toFailure: (status: StatusObject) => CallFailure,
  ) {
    this.#call = call;
    let stopListening: (() => void) | undefined;
    call.start(metadata, {
      onReceiveMetadata: () => undefined,
      onReceiveMessage: (message: Uint8Array) => this.#onMessage(message),
      onReceiveStatus: (status) => {
        stopListening?.();
        this.#onEnd(status.code === grpcStatus.ok ? undefined : toFailure(status));
      },
    });
    call.startRead();
    stopListening = onAbort(signal, () => this.#cancel());
    this.#send(requests).catch((error: unknown) => {
      this.#onEnd(new LocalFailure(error, "sent"));
      this.#cancel();
    });
  }

  next(): Promise<IteratorResult<Uint8Array>> {
    if (this.#unread.length === maxReadAhead && this.#end === undefined) this.#call.startRead();
    const reader = Promise.withResolvers<IteratorResult<Uint8Array>>();
    this.#reader = reader;
    this.#settleRead();
    return reader.promise;
  }

  #onMessage(message: Uint8Array): void {
    this.#unread.push(message);
    this.#settleRead();
    if (this.#unread.length < maxReadAhead) this.#call.startRead();
  }

  #onEnd(failure: CallFailure | undefined): void {
    this.#end ??= { failure };
    this.#settleRead();
  }

  #settleRead(): void {
    const reader = this.#reader;
    if (reader === undefined) return;
    const value = this.#unread.shift();
    if (value !== undefined) reader.resolve({ done: false, value });
    else if (this.#end === undefined) return;
    else if (this.#end.failure === undefined) reader.resolve({ done: true, value });
    else reader.reject(this.#end.failure);
    this.#reader = undefined;
  }

  #cancel(): void {
    this.#call.cancelWithStatus(grpcStatus.canceled, "Cancelled on client");
  }

  /** grpc-js takes the next message only after the callback of the previous one. A failed write also ends the call. */
  async #send(requests: AsyncIterable<Uint8Array>): Promise<void> {
    for await (const message of requests) {
      if (this.#end !== undefined) return;
      await new Promise((callback) => this.#call.sendMessageWithContext({ callback }, asBuffer(message)));
    }
    if (this.#end === undefined) this.#call.halfClose();
  }
}
