// Logs slow unary calls in the format of etcd's "request stats" warning.
import type { Logger } from "../../lib/logger.ts";
import type { CallObserver } from "./call-observer.ts";
import { statusNames } from "./grpc-status.ts";

/** Wraps `observer` to also log unary calls that take at least `limitMs`. */
export function reportSlowCalls(observer: CallObserver, limitMs: number, logger: Logger): CallObserver {
  const limitSeconds = limitMs / 1000;
  return {
    ...observer,
    afterCall(method, status, durationSeconds) {
      observer.afterCall?.(method, status, durationSeconds);
      if (durationSeconds < limitSeconds || method.kind !== "unary") return;
      const tookMs = durationSeconds * 1000;
      logger.log("warn", "request stats", {
        "start time": new Date(Date.now() - tookMs).toISOString(),
        "time spent": `${Math.round(tookMs)}ms`,
        "response type": method.path,
        status: statusNames[status.code],
      });
    },
  };
}
