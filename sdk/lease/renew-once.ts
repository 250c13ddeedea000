// A single keepalive. It is idempotent, so it is retried like a read.

import type { LeaseKeepAliveResponse } from "../../proto/gen/etcdserverpb/rpc.ts";
import { leaseMethods } from "../call/methods.ts";
import type { UnaryInvoker, UnaryPolicy } from "../call/unary-invoker.ts";
import type { Connection, UnaryOptions } from "../connection/connection.ts";
import { CallFailure, grpcStatus, streamEnded } from "../connection/grpc-status.ts";
import type { StreamCall } from "../connection/stream-call.ts";
import { onAbort } from "../internal/abort.ts";
import { sleep } from "../internal/clock.ts";
import type { CallOptions } from "../options.ts";

/** Returns the response (TTL 0 if the lease does not exist) and the time at which the last attempt was sent. */
export async function renewOnce(
  invoker: UnaryInvoker,
  id: bigint,
  options: CallOptions,
): Promise<{ readonly response: LeaseKeepAliveResponse; readonly sentMs: number }> {
  let sentMs = 0;
  const send: UnaryPolicy["send"] = (connection, message, attempt) => {
    sentMs = invoker.clock.nowMs();
    return firstResponse(connection, message, attempt);
  };
  const { signal, timeout } = options;
  const response = await invoker.unary(leaseMethods.keepAlive, { ID: id }, { signal, timeout }, { send });
  return { response, sentMs };
}

/** The RPC is a stream, which a server need not end after its response. */
async function firstResponse(
  connection: Connection,
  message: Uint8Array,
  { metadata = {}, timeoutMs, signal }: UnaryOptions,
): Promise<Uint8Array> {
  const waiting = new AbortController();
  const stopListening = onAbort(signal, () => waiting.abort());
  let call: StreamCall | undefined;
  try {
    return await new Promise((resolve, reject) => {
      call = connection.stream(leaseMethods.keepAlive.path, metadata, {
        onMessage: resolve,
        onEnd: (failure) => reject(failure ?? streamEnded()),
      });
      call.write(message);
      void sleep(connection.clock, timeoutMs, waiting.signal, { ref: false }).then(() => {
        const status = signal?.aborted ? grpcStatus.canceled : grpcStatus.deadlineExceeded;
        reject(new CallFailure(status, "keepalive timed out or was aborted", "sent"));
      });
    });
  } finally {
    stopListening();
    waiting.abort();
    call?.cancel();
  }
}
