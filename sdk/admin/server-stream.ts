// Exposes a server-streaming call as an async iterator with backpressure.

import type { Method } from "../call/methods.ts";
import { abortError, toClientError } from "../call/server-errors.ts";
import type { UnaryInvoker } from "../call/unary-invoker.ts";
import { CallFailure, grpcStatus } from "../connection/grpc-status.ts";
import { createDeferred, type Deferred, onAbort } from "../internal/abort.ts";
import { checkCallOptions } from "../internal/options.ts";
import type { CallOptions } from "../options.ts";

/** Number of buffered messages at which the stream is paused. */
const maxQueuedMessages = 16;

/**
 * Makes the call and yields its responses. It is never retried, because some responses may already have been consumed.
 */
export async function* streamOf<Request, Response>(
  invoker: UnaryInvoker,
  method: Method<Request, Response>,
  request: Request,
  timeoutMs: number,
  options: CallOptions,
): AsyncGenerator<Response, void, undefined> {
  const { signal } = checkCallOptions(options, []);
  const queue: Uint8Array[] = [];
  let arrival: Deferred<void> | undefined;
  let end: { readonly failure: CallFailure | undefined } | undefined;
  const wake = (): void => {
    arrival?.resolve();
    arrival = undefined;
  };
  const finish = (failure: CallFailure | undefined): void => {
    end ??= { failure };
    wake();
  };
  const ready = await acquire(invoker, timeoutMs, signal);
  const { metadata } = await invoker.metadata(options);
  const call = ready.connection.stream(method.path, metadata, {
    onMessage: (message) => {
      queue.push(message);
      if (queue.length >= maxQueuedMessages) call.pause();
      wake();
    },
    onEnd: finish,
  });
  const stopListening = onAbort(signal, () => finish(new CallFailure(grpcStatus.canceled, "request aborted", "sent")));
  invoker.processRef.acquire();
  try {
    call.write(method.request.encode(request).finish());
    call.endWriting();
    for (;;) {
      const message = queue.shift();
      if (message !== undefined) {
        if (queue.length === 0) call.resume();
        yield method.response.decode(message);
      } else if (end !== undefined) {
        if (signal?.aborted) throw abortError(signal, "notApplied");
        if (end.failure !== undefined) throw toClientError(end.failure, method.kind, ready.endpoint.address.url);
        return;
      } else {
        arrival = createDeferred();
        await arrival.promise;
      }
    }
  } finally {
    invoker.processRef.release();
    stopListening();
    call.cancel();
  }
}

async function acquire(invoker: UnaryInvoker, timeoutMs: number, signal: AbortSignal | undefined) {
  try {
    return invoker.pool.ready ?? (await invoker.processRef.during(invoker.pool.acquire(timeoutMs, signal)));
  } catch (error) {
    if (signal?.aborted) throw abortError(signal, "notApplied");
    throw error instanceof CallFailure ? toClientError(error, "read", undefined) : error;
  }
}
