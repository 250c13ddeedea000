// Logs slow unary calls in the format of etcd's "request stats" warning.

import type { StructuredLogger } from "../../../lib/log/logger.ts";
import { loggedText } from "../../core/replica/describe-command.ts";
import type { CallObserver } from "../../transport/grpc/call-observer.ts";
import { statusNames } from "../../transport/grpc/grpc-status.ts";
import { maxWaitMs } from "../concurrency/deletion-waits.ts";
import { waitWireDefinition } from "../grpc/definitions.ts";
import { requestFieldsOf } from "./request-fields.ts";

const maxWaitMsByPath: ReadonlyMap<string, number> = new Map([
  [waitWireDefinition.txn.path, maxWaitMs],
  // It waits for the contender's key, and then for its predecessor.
  [waitWireDefinition.turn.path, 2 * maxWaitMs],
]);

/** Wraps `observer` to also log unary calls that take at least `limitMs`, not counting the wait of a waiting read. */
export function reportSlowCalls(observer: CallObserver, limitMs: number, logger: StructuredLogger): CallObserver {
  const limitSeconds = limitMs / 1000;
  return {
    ...observer,
    afterCall(method, status, durationSeconds, call) {
      observer.afterCall?.(method, status, durationSeconds, call);
      if (durationSeconds < limitSeconds || method.kind !== "unary") return;
      const tookMs = durationSeconds * 1000;
      const allowedWaitMs = maxWaitMsByPath.get(method.path);
      if (allowedWaitMs !== undefined && tookMs < limitMs + allowedWaitMs) return;
      const { key, rangeEnd, prefix, name } = requestFieldsOf(call.request);
      logger.log("warn", "request stats", {
        "start time": new Date(Date.now() - tookMs).toISOString(),
        "time spent": `${Math.round(tookMs)}ms`,
        "response type": method.path,
        status: statusNames[status.code],
        user: call.user === undefined ? undefined : loggedText(call.user),
        remote: call.peer,
        key: key ?? prefix ?? (method.path.startsWith("/etcdserverpb.") ? undefined : name),
        "range end": rangeEnd,
        "request size": call.requestBytes,
        "response size": call.responseBytes,
      });
    },
  };
}
