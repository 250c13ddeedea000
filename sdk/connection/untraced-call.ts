// Keeps streams and background calls out of traces. Tracers wrap the methods of grpc-js's `Client`, and have no public
// way for a library to suppress a span, so these calls use the channel below it.
import { AsyncLocalStorage } from "node:async_hooks";
import { Readable } from "node:stream";
import { Client, Metadata as GrpcJsMetadata, type StatusObject, status } from "@grpc/grpc-js";
import { type Channel, ClientError, type ClientMiddleware, Metadata } from "nice-grpc";
import { onAbort } from "../internal/abort.ts";
import { detachedWork } from "../internal/async-context.ts";
import type { MessageTypes } from "./connection-options.ts";

/** Whether a tracer has wrapped grpc-js. A wrapper function has a `prototype`, which a class method lacks. */
export const isTraced = (): boolean => "prototype" in Client.prototype.makeUnaryRequest;
if (isTraced()) detachedWork.storage ??= new AsyncLocalStorage();

/** Returns middleware that sends streams and detached calls on `channel` itself. It must be the innermost one. */
export const bypassTracers = (channel: Channel, types: MessageTypes): ClientMiddleware =>
  async function* ({ method, request, responseStream: isStream, next }, options) {
    if (!isStream && !detachedWork.storage?.getStore()) return yield* next(request, options);
    options.signal?.throwIfAborted();
    const metadata = new GrpcJsMetadata();
    for (const [name, values] of options.metadata ?? []) {
      for (const value of values) metadata.add(name, typeof value === "string" ? value : Buffer.from(value));
    }
    const call = channel.createCall(method.path, Infinity, null, null, null);
    const responses = new Readable({ objectMode: true, read: () => call.startRead() });
    let result!: StatusObject;
    call.start(metadata, {
      onReceiveMetadata: (headers) => options.onHeader?.(Metadata(headers.toJSON())),
      onReceiveMessage: (message) => responses.push(message),
      onReceiveStatus(received) {
        result = received;
        responses.push(null);
      },
    });
    const send = async (): Promise<void> => {
      for await (const message of isStream ? (request as AsyncIterable<unknown>) : [request]) {
        if (responses.destroyed) return;
        const bytes = Buffer.from(types.request.encode(message).finish());
        const written = new Promise((callback) => call.sendMessageWithContext({ callback }, bytes));
        if (isStream) await written;
      }
      call.halfClose();
    };
    send().catch((error) => responses.destroy(error));
    const cancel = (): void => call.cancelWithStatus(status.CANCELLED, "call canceled");
    const stopListening = onAbort(options.signal, cancel);
    try {
      let response: unknown;
      for await (const bytes of responses) {
        if (isStream) yield types.response.decode(bytes) as never;
        else if (response === undefined) response = types.response.decode(bytes);
        else throw new ClientError(method.path, status.UNIMPLEMENTED, "Too many responses received");
      }
      options.signal?.throwIfAborted();
      options.onTrailer?.(Metadata(result.metadata.toJSON()));
      if (result.code !== status.OK) throw new ClientError(method.path, result.code, result.details);
      if (isStream || response !== undefined) return response as never;
      throw new ClientError(method.path, status.UNIMPLEMENTED, "No message received");
    } finally {
      stopListening();
      cancel();
    }
  };
