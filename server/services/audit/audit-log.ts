// The audit log of one member: completes events, limits the rate of those that anyone can cause, and writes them.

import type { LogFields, StructuredLogger } from "../../../lib/log/logger.ts";
import type { Counter, Metrics } from "../../../lib/metrics.ts";
import type { Clock, Timer } from "../../../lib/time/clock.ts";
import type { GrpcStatus } from "../../transport/grpc/grpc-status.ts";
import { isIndeterminate, isLimitStatus } from "../grpc/errors.ts";

export interface AuditEvent {
  /** `Service/Method` for an RPC, and `area.verb` for anything else. */
  readonly action: string;
  /** `denied`: authentication or authorization failed. After a `failure`, the action may still take effect. */
  readonly outcome: "success" | "failure" | "denied";
  /** The authenticated user, if there is one. */
  readonly user?: string | undefined;
  /** The client's `host:port`; absent for an automatic action. */
  readonly address?: string | undefined;
  readonly error?: string | undefined;
  readonly details: LogFields;
}

export interface AuditLogOptions {
  /** Writes one event. Must not throw. */
  readonly write: (fields: LogFields) => void;
  readonly clock: Clock;
  readonly metrics: Metrics;
}

const periodMs = 60_000;
/** Maximum events per period with the same action, outcome, user and host. */
const maxEventsPerSource = 20;
/** Further sources of a period share one limit. */
const maxSources = 100;

/** Log collectors drop or cut long lines, so a txn's further writes continue on another line after about this many characters. */
const maxWritesLength = 8 * 1024;

/** Groups the writes of a txn into lines, in order. */
function splitWrites(writes: readonly LogFields[]): LogFields[][] {
  const parts: LogFields[][] = [];
  let length = Number.POSITIVE_INFINITY;
  for (const write of writes) {
    const { length: writeLength } = JSON.stringify(write);
    if (length + writeLength > maxWritesLength) {
      parts.push([]);
      length = 0;
    }
    parts.at(-1)?.push(write);
    length += writeLength;
  }
  return parts;
}

interface Source {
  count: number;
  last: AuditEvent;
}

export class AuditLog {
  readonly #options: AuditLogOptions;
  readonly #written: Counter;
  readonly #suppressed: Counter;
  readonly #sources = new Map<string, Source>();
  #timer: Timer | undefined;

  constructor(options: AuditLogOptions) {
    this.#options = options;
    this.#written = options.metrics.counter("quorate_audit_events_total");
    this.#suppressed = options.metrics.counter("quorate_audit_events_dropped_total", { reason: "rate_limit" });
  }

  /**
   * Requests that may have been applied and the failures of authenticated users are never suppressed, so a flood cannot
   * hide them. The exception is a rejection by a quota or limit, which had no effect and which nothing else limits.
   *
   * @param status The result, if the event is an RPC.
   */
  record(event: AuditEvent, status?: GrpcStatus): void {
    const { outcome, user } = event;
    const isAnonymousRejection = user === undefined && (status === undefined || !isIndeterminate(status));
    const isOverLimit = status !== undefined && isLimitStatus(status);
    const isLimited = outcome === "denied" || (outcome === "failure" && (isAnonymousRejection || isOverLimit));
    if (isLimited && this.#count(event) > maxEventsPerSource) this.#suppressed.add(1);
    else this.#write(event);
  }

  /** Returns the number of events from this event's source in the current period, including it. */
  #count(event: AuditEvent): number {
    this.#timer ??= this.#options.clock.setTimer(periodMs, () => this.flush());
    const host = event.address?.replace(/:\d+$/, "");
    const own = `${event.action} ${event.outcome} ${host} ${event.user}`;
    const name = this.#sources.size < maxSources || this.#sources.has(own) ? own : "";
    const source = this.#sources.getOrInsertComputed(name, () => ({ count: 0, last: event }));
    source.last = event;
    return ++source.count;
  }

  #write(event: AuditEvent & { readonly suppressed?: number }): void {
    this.#written.add(1);
    const { details } = event;
    const parts = Array.isArray(details["writes"]) ? splitWrites(details["writes"]) : [];
    if (parts.length <= 1) {
      this.#options.write({ ...event });
      return;
    }
    for (const [index, writes] of parts.entries())
      this.#options.write({ ...event, details: { ...details, part: index + 1, parts: parts.length, writes } });
  }

  /** Ends the period: writes the last suppressed event of each source, with the number of those it stands for. */
  flush(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    for (const { count, last } of this.#sources.values())
      if (count > maxEventsPerSource) this.#write({ ...last, suppressed: count - maxEventsPerSource });
    this.#sources.clear();
  }
}

/**
 * Wraps `logger` so that an entry with a string field `audit` also becomes an audit event with that action, whatever
 * the log level. The fields `user`, `address`, `outcome` and `error` keep their meaning, and the others become its
 * details. By default, a warning or error is a failure.
 */
export function withAuditFields(logger: StructuredLogger, record: (event: AuditEvent) => void): StructuredLogger {
  return {
    log(level, message, fields) {
      logger.log(level, message, fields);
      if (typeof fields?.["audit"] !== "string") return;
      const { audit, user, address, outcome, error, ...details } = fields as LogFields & Partial<AuditEvent>;
      record({
        action: String(audit),
        outcome: outcome ?? (level === "debug" || level === "info" ? "success" : "failure"),
        user,
        address,
        error: error === undefined ? undefined : String(error),
        details: { message, ...details },
      });
    },
    child: (caller) => withAuditFields(logger.child(caller), record),
  };
}
