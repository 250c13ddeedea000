// A single keepalive. It is idempotent, so it is retried like a read.

import type { LeaseKeepAliveResponse } from "../../proto/gen/etcdserverpb/rpc.ts";
import { leaseMethods } from "../call/methods.ts";
import type { UnaryInvoker, UnaryPolicy } from "../call/unary-invoker.ts";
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
    return connection.unary(leaseMethods.keepAlive.path, message, { ...attempt, isStreaming: true });
  };
  const { signal, timeout } = options;
  const response = await invoker.unary(
    leaseMethods.keepAlive,
    { ID: id },
    { signal, timeout },
    { send, isUrgent: true },
  );
  return { response, sentMs };
}
