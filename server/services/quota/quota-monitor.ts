// A member's local part of quotas: counts client traffic, applies rate limits, reports rejections, and drives the count
// of new prefix quotas.

import type { ByteString } from "../../../lib/bytes/byte-string.ts";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import type { Gauge, Metrics } from "../../../lib/metrics.ts";
import type { Clock, Timer } from "../../../lib/time/clock.ts";
import { repeat } from "../../../lib/time/timers.ts";
import { ReplicaError } from "../../core/replica/errors.ts";
import type { Replica } from "../../core/replica/replica.ts";
import { type Principal, systemUser } from "../../core/state/auth/auth-command.ts";
import { textOfName } from "../../core/state/auth/user-role-codec.ts";
import type { Operation } from "../../core/state/command.ts";
import { LeaseLimitError, QuotaExceededError, StateError } from "../../core/state/errors.ts";
import type { CallContext } from "../../transport/call-context.ts";
import type { WireRequest } from "../grpc/definitions.ts";
import type { LocalCaller } from "../local-calls.ts";
import { type ClientRecord, ClientTable } from "./client-table.ts";
import { RateLimiter, type RequestKind } from "./rate-limiter.ts";
import { createTicket, keyPutBy, rewrittenBytes } from "./request-kinds.ts";

export interface QuotaMonitorOptions {
  readonly replica: Pick<Replica, "machine" | "roleState" | "proposeInternal">;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
  readonly metrics: Metrics & { beforeScrape?(refresh: () => void): void };
}

const tickMs = 5000;
/** Keys per `quota-count` entry. Other entries wait for it, for a few milliseconds. */
const countPageKeys = 2000;
const loggedWriters = 5;
const maxLoggedKeyBytes = 256;

export class QuotaMonitor {
  readonly clients: ClientTable;
  readonly #options: QuotaMonitorOptions;
  readonly #limiter: RateLimiter;
  readonly #timer: Timer;
  #gauges: readonly Gauge[] = [];
  #isCounting = false;
  #hasLoggedWriters = false;

  constructor(options: QuotaMonitorOptions) {
    const { replica, clock, logger, metrics } = options;
    this.#options = { ...options, logger: logger.child("services/quota") };
    this.clients = new ClientTable(clock.nowMs());
    this.#limiter = new RateLimiter(replica.machine.settings, clock);
    this.#timer = repeat(clock, tickMs, this.#tick);
    metrics.beforeScrape?.(() => this.#refreshGauges());
  }

  /**
   * Counts an authorized request and applies its user's rate limit. Users with the root role are never limited.
   * @throws RateLimitError
   */
  admit(kind: RequestKind, request: unknown, context: CallContext, principal: Principal): void {
    const { connection, ticket } = context as LocalCaller;
    const record = this.clients.recordOf(principal ?? "", connection);
    // A v2 refresh is a keepalive only if it keeps the TTL. Otherwise it rewrites the key.
    if (ticket?.kind === "exempt" && kind === "write") Object.assign(ticket, createTicket("write"));
    const isFirst = ticket === undefined || !ticket.isAdmitted;
    const { operation, bytes } = request as Partial<WireRequest<Operation>>;
    const writeBytes = kind === "write" ? (bytes?.length ?? 0) : 0;
    if (isFirst) record.current.requests++;
    const isLimited = principal !== undefined && this.#limiter.isActive;
    if (isLimited) this.#limit(record, ticket?.kind ?? kind, writeBytes, isFirst);
    if (ticket !== undefined) ticket.isAdmitted = true;
    if (kind !== "write" && kind !== "release") return;
    record.current.writes++;
    // Measuring reads the store, so it is done only after the rate limit has admitted the request.
    const rewritten = operation === undefined ? 0 : rewrittenBytes(this.#options.replica.machine.mvcc, operation);
    if (isLimited && rewritten > 0) this.#limiter.chargeBytes(record.user, rewritten);
    record.current.writeBytes += writeBytes + rewritten;
    record.totalWriteBytes += writeBytes + rewritten;
    const key = operation && keyPutBy(operation);
    if (key !== undefined && key.length <= maxLoggedKeyBytes) record.lastKey = key;
  }

  #limit(record: ClientRecord, kind: RequestKind, writeBytes: number, isFirst: boolean): void {
    const { replica, logger, metrics } = this.#options;
    if (kind === "exempt" || replica.machine.auth.permissionsOf(record.user)?.isRoot === true) return;
    if (!isFirst) {
      this.#limiter.chargeBytes(record.user, writeBytes);
      return;
    }
    const error = this.#limiter.admit(record.user, kind, writeBytes);
    if (error === undefined) return;
    const { user } = error;
    record.current.rateLimited++;
    metrics.counter("quorate_rate_limit_rejections_total", { user }).add(1);
    // The logger samples by `reason`, so one user's rejections do not hide another's.
    const fields = { user, address: record.address, reason: error.message.replace(/; retry in \d+ms$/, "") };
    logger.log("warn", "rejected a request: rate limit exceeded", fields);
    throw error;
  }

  /** Reports the error of a request if it was rejected for lack of quota or space. */
  onError(error: unknown): void {
    const { logger, metrics } = this.#options;
    if (error instanceof QuotaExceededError) {
      const prefix = textOf(error.prefix);
      metrics.counter("quorate_prefix_quota_rejections_total", { prefix }).add(1);
      logger.log("warn", "rejected a write: prefix quota exceeded", { prefix, reason: error.message });
    } else if (error instanceof LeaseLimitError) {
      const fields = { user: textOfName(error.user), leases: error.count, reason: error.message };
      logger.log("warn", "rejected a lease grant: lease limit exceeded", fields);
    } else if ((error instanceof ReplicaError || error instanceof StateError) && error.code === "no-space")
      this.#logWriters();
  }

  /** Logs once per alarm. Every member does, because each knows only its own clients. */
  #logWriters(): void {
    if (this.#hasLoggedWriters) return;
    this.#hasLoggedWriters = true;
    const writers = this.clients.heaviestWriters(loggedWriters).map(({ user, address, totalWriteBytes, lastKey }) => {
      const client = user === "" ? address : `${textOfName(user)} at ${address}`;
      return `${client}: ${totalWriteBytes} bytes, last key ${JSON.stringify(textOf(lastKey))}`;
    });
    if (writers.length === 0) return;
    this.#options.logger.log("warn", "the store is out of space; heaviest writers on this member", {
      writers: writers.join("; "),
      advice: "find the largest prefixes with `quorate top`, and limit them with `quorate quota set`",
    });
  }

  readonly #tick = (): void => {
    const { replica, clock } = this.#options;
    this.clients.rotate(clock.nowMs());
    if (replica.machine.alarms.isRaised("no-space")) this.#logWriters();
    else this.#hasLoggedWriters = false;
    // Resumes a count if the member that started it has failed.
    if (replica.roleState.role === "leader") this.#countInBackground();
  };

  /**
   * Counts the first page of a new quota's keys, which is all of them for most prefixes, and the rest in the background.
   * A failure is only logged, because the leader resumes the count.
   */
  async count(prefix: ByteString): Promise<void> {
    await this.#countPage(prefix);
    this.#countInBackground();
  }

  #countInBackground(): void {
    if (this.#isCounting) return;
    const next = this.#options.replica.machine.quotas.list().find(({ countFrom }) => countFrom !== undefined);
    if (next === undefined) return;
    this.#isCounting = true;
    void this.#countPage(next.prefix).then((isCounted) => {
      this.#isCounting = false;
      if (isCounted) this.#countInBackground();
    });
  }

  /** Returns whether the entry was applied. Several members may count at once, since each entry takes the next page. */
  async #countPage(prefix: ByteString): Promise<boolean> {
    const { replica, logger } = this.#options;
    try {
      const command = { kind: "quota-count", prefix, maxKeys: countPageKeys } as const;
      const { result } = await replica.proposeInternal(command, systemUser);
      if (result.kind === "rejected") throw result.error;
      return true;
    } catch (error) {
      if (!(error instanceof ReplicaError && error.code === "stopped")) {
        const fields = { prefix: textOf(prefix), error: String(error) };
        logger.log("warn", "failed to count the keys of a new quota; the leader retries", fields);
      }
      return false;
    }
  }

  #refreshGauges(): void {
    const { replica, metrics } = this.#options;
    // A series cannot be removed, so those of removed quotas stay at 0.
    for (const gauge of this.#gauges) gauge.set(0);
    this.#gauges = replica.machine.quotas.list().flatMap((quota) => {
      const values = {
        quorate_prefix_quota_used_bytes: quota.bytes,
        quorate_prefix_quota_max_bytes: quota.maxBytes,
        quorate_prefix_quota_used_keys: quota.keys,
        quorate_prefix_quota_max_keys: quota.maxKeys,
      };
      return Object.entries(values).map(([name, value]) => {
        const gauge = metrics.gauge(name, { prefix: textOf(quota.prefix) });
        gauge.set(value);
        return gauge;
      });
    });
  }

  close(): void {
    this.#timer.cancel();
  }
}

const textOf = (key: ByteString): string => Buffer.from(key, "latin1").toString();
