// Finds out whether the member on a connection responds, and whether it has a leader. A half-open connection reports no
// error, and a partitioned member keeps its connections alive, so both take health checks.

import type { CancelSignal } from "../../lib/async/abort.ts";
import type { Clock, Timer } from "../../lib/time/clock.ts";
import { waitAtMost } from "../../lib/time/time-limit.ts";
import { nextTurn, repeat, sleep } from "../../lib/time/timers.ts";
import { runDetached } from "../internal/async-context.ts";
import { ackDelayShare, type Headers, type PendingCall, type UnaryRequest } from "../internal/transport.ts";
import type { Activity } from "./activity.ts";
import type { ConnectionOptions } from "./connection-options.ts";
import {
  aborted,
  CallFailure,
  grpcStatus,
  isNoLeader,
  LivenessFailure,
  LocalFailure,
  ProxyFailure,
} from "./grpc-status.ts";
import type { ProxyOutage } from "./proxy-outage.ts";

export interface OpenCall {
  /** True for a unary call that has not left its queue. */
  readonly isWaiting?: boolean;
  /** When a call that has a lane was sent. */
  readonly sentMs?: number;
  /** A unary call that has been sent. */
  readonly pending?: PendingCall | undefined;
  /** When a later health check first showed that this unacknowledged call has reached the proxy. */
  deliveredMs?: number;
  end(failure: CallFailure): void;
}

/** What {@link Liveness} needs from its connection. */
export interface Monitored {
  readonly url: string;
  readonly isDirect: boolean;
  readonly activity: Activity;
  readonly proxyOutage: ProxyOutage;
  /** Oldest first. */
  openCalls(): Iterable<OpenCall>;
  /** Makes a unary call that waits in no queue. */
  send(request: UnaryRequest, signal: CancelSignal | undefined): Promise<unknown>;
  destroy(cause: LivenessFailure): void;
}

/** A health check that callers share. */
interface HealthCheck {
  readonly sentMs: number;
  /** Resolves with `undefined` if the member is reachable. */
  readonly failure: Promise<CallFailure | undefined>;
}

const probePath = "/grpc.health.v1.Health/Check";
/** Makes a member without a leader reject the health check. */
const probeMetadata: Headers = { hasleader: "true" };
/** A call that takes this long starts health checks, and a health check that takes this long is repeated. */
const slowMs = 500;
/** The share of the liveness timeout that a delivered call gets at least. */
const minAckWaitShare = 2 * ackDelayShare;
/** How long a health check that a proxy has failed is reused. This bounds the load of any number of waiting calls. */
const proxyRecheckMs = 100;
const emptyMessage = new Uint8Array(0);

export class Liveness {
  /** Called when {@link isLeaderless} changes. */
  onLeaderChange: (() => void) | undefined;
  readonly #connection: Monitored;
  readonly #options: ConnectionOptions;
  readonly #clock: Clock;
  #healthCheck: HealthCheck | undefined;
  #failedProxyCheck: { readonly atMs: number; readonly failure: ProxyFailure } | undefined;
  #watchdog: Timer | undefined;
  #lastActivity = 0;
  /** Start of the current period without received data. Reset when the watchdog starts and after an event loop stall. */
  #quietSinceMs = 0;
  /**
   * The member is known to have been reachable at this time or later. This is never the time at which data was read,
   * because the data may have been in the socket buffer for as long as this process was paused.
   */
  #aliveMs: number;
  #tickMs = 0;
  /** The tick before the last one. The socket was polled between the two, so newly found data arrived after this time. */
  #previousTickMs = 0;
  /** The latest {@link checkLeader}, while it is in flight. */
  #leaderCheck: { readonly sentMs: number; readonly hasLeader: Promise<boolean> } | undefined;
  #isLeaderless = false;

  constructor(connection: Monitored, options: ConnectionOptions) {
    this.#connection = connection;
    this.#options = options;
    this.#clock = options.clock;
    this.#aliveMs = options.clock.nowMs();
  }

  /** Starts the watchdog, unless it is running. Call it when a call opens. */
  start(): void {
    if (this.#watchdog !== undefined) return;
    // Liveness is checked only while calls are open. Data that arrived earlier does not count.
    this.#quietSinceMs = this.#clock.nowMs();
    this.#connection.activity.restart();
    this.#lastActivity = this.#connection.activity.poll();
    this.#tickMs = this.#quietSinceMs;
    this.#watchdog = repeat(this.#clock, Math.min(250, this.#options.probeAfterMs / 4), () => this.#checkLiveness());
  }

  /** Call it when the last open call has ended. */
  stop(): void {
    this.#watchdog?.cancel();
    this.#watchdog = undefined;
  }

  /** Records a successful call that was sent at `sentMs`. */
  onSuccess(sentMs: number): void {
    this.#aliveMs = Math.max(this.#aliveMs, sentMs);
  }

  /** Records the failure of a call or a stream. */
  onFailure(failure: CallFailure): void {
    if (isNoLeader(failure)) this.#setLeaderless(true);
  }

  /** Whether the member has reported that it has no leader, and has passed no health check since. */
  get isLeaderless(): boolean {
    return this.#isLeaderless;
  }

  #setLeaderless(isLeaderless: boolean): void {
    if (this.#isLeaderless === isLeaderless) return;
    this.#isLeaderless = isLeaderless;
    this.onLeaderChange?.();
  }

  /**
   * Sends a health check, which updates {@link isLeaderless}. It is a call instead of an HTTP/2 ping, because etcd closes
   * connections that ping more often than every 5 s.
   *
   * @returns The error status, if a proxy has sent one instead of a member's response.
   * @throws {CallFailure} If there is no response. An error status is a response.
   */
  async sendHealthCheck(timeoutMs: number, signal?: CancelSignal): Promise<ProxyFailure | undefined> {
    const request = { path: probePath, message: emptyMessage, metadata: probeMetadata, timeoutMs };
    try {
      await runDetached(() => this.#connection.send(request, signal));
    } catch (error) {
      if ((error as CallFailure).progress !== "answered") throw error;
      if (error instanceof ProxyFailure) return error;
      if (isNoLeader(error as CallFailure)) return undefined;
    }
    this.#setLeaderless(false);
    return undefined;
  }

  /** Sends a health check unless a recent one is in flight. Resolves with whether the member responded and has a leader. */
  checkLeader(): Promise<boolean> {
    const sentMs = this.#clock.nowMs();
    if (this.#leaderCheck !== undefined && sentMs - this.#leaderCheck.sentMs < slowMs)
      return this.#leaderCheck.hasLeader;
    const hasLeader: Promise<boolean> = this.sendHealthCheck(this.#options.deadAfterMs)
      .then(
        () => {
          this.#endUnacknowledgedCalls(sentMs);
          return !this.#isLeaderless;
        },
        // The watchdog deals with a member that does not respond.
        () => false,
      )
      .finally(() => {
        if (this.#leaderCheck?.hasLeader === hasLeader) this.#leaderCheck = undefined;
      });
    this.#leaderCheck = { sentMs, hasLeader };
    return hasLeader;
  }

  /**
   * Ends the calls that an HTTP/2 proxy has given to a hung member, while other members keep the connection alive.
   *
   * @param checkSentMs When a health check was sent that has now been answered. It has passed the same queues as the
   *   earlier calls, so they have been delivered. After an event loop stall or on a slow link, that may have happened only
   *   just now, so only a later health check shows that an acknowledgement is missing.
   */
  #endUnacknowledgedCalls(checkSentMs: number): void {
    if (this.#connection.isDirect) return;
    const { deadAfterMs } = this.#options;
    for (const call of [...this.#connection.openCalls()]) {
      const sinceMs = call.pending?.unacknowledgedSinceMs?.();
      if (sinceMs === undefined || sinceMs >= checkSentMs) continue;
      // Middleware may have sent the call again.
      if (call.deliveredMs === undefined || call.deliveredMs < sinceMs) call.deliveredMs = this.#clock.nowMs();
      const waitedMs = checkSentMs - sinceMs;
      if (waitedMs < deadAfterMs || checkSentMs - call.deliveredMs < deadAfterMs * minAckWaitShare) continue;
      const cause = `the member that the proxy chose did not respond within ${Math.round(waitedMs)} ms`;
      const remedy = "let the proxy check /readyz, so that it avoids that member";
      const text = `call to ${this.#connection.url} failed: ${cause}; ${remedy}`;
      call.end(new CallFailure(grpcStatus.unavailable, text, "sent"));
    }
  }

  /** True if the member has not been heard from for `probeAfterMs`, so the connection may be half-open. */
  get needsProbe(): boolean {
    return this.#clock.nowMs() - this.#aliveMs >= this.#options.probeAfterMs;
  }

  /**
   * Waits until the member proves to be reachable, and closes the connection if it does not. Used before a write, which
   * could not be retried if it were lost on a half-open connection.
   * Concurrent callers share a health check, which continues if their timeout or signal ends their wait.
   *
   * @throws {CallFailure} With progress `unsent`.
   */
  async verifyAlive(timeoutMs: number, signal: CancelSignal | undefined): Promise<void> {
    const nowMs = this.#clock.nowMs();
    const failed = this.#failedProxyCheck;
    if (this.#connection.proxyOutage.isActive && failed !== undefined && nowMs - failed.atMs < proxyRecheckMs)
      throw failed.failure;
    let check = this.#healthCheck;
    // An older check proves too little: its response may have been in the socket buffer while this process was paused.
    if (check === undefined || nowMs - check.sentMs >= this.#options.probeAfterMs) {
      const failure = this.#checkHealth().finally(() => {
        if (this.#healthCheck?.failure === failure) this.#healthCheck = undefined;
      });
      check = { sentMs: nowMs, failure };
      this.#healthCheck = check;
    }
    const result = await waitAtMost(this.#clock, check.failure, timeoutMs, signal);
    if (result === undefined) {
      if (signal?.aborted) throw aborted("unsent");
      const text = `request timed out after ${Math.round(timeoutMs)} ms, while waiting for a health check`;
      throw new CallFailure(grpcStatus.deadlineExceeded, text, "unsent");
    }
    if (result.value !== undefined) throw result.value;
  }

  async #checkHealth(): Promise<CallFailure | undefined> {
    let result = await this.#probe();
    // Data of other calls counts only the second time. The first data may have been in the socket buffer for long.
    if (result === "otherData") result = await this.#probe();
    if (result instanceof ProxyFailure) this.#failedProxyCheck = { atMs: this.#clock.nowMs(), failure: result };
    return result instanceof CallFailure ? result : undefined;
  }

  /** Sends a health check and returns what arrived, or a failure with progress `unsent`. */
  async #probe(): Promise<"response" | "otherData" | CallFailure> {
    const sentMs = this.#clock.nowMs();
    const activityBefore = this.#connection.activity.poll();
    const over = new AbortController();
    // The request leaves only when the event loop turns, which a burst of calls delays. That time does not count.
    this.#clock.nextTurn(async () => {
      await sleep(this.#clock, this.#options.deadAfterMs - this.#options.probeAfterMs, over.signal, { ref: false });
      // After an event loop stall, timers run before I/O is polled. The response may be waiting in the socket, and would be
      // discarded if the call were canceled first.
      if (!over.signal.aborted) await nextTurn(this.#clock);
      over.abort();
    });
    try {
      const proxyFailure = await this.sendHealthCheck(Number.POSITIVE_INFINITY, over.signal);
      // Repeating the check until it reaches a live member would make round robin give the write to the next, dead one.
      if (proxyFailure !== undefined && this.#connection.proxyOutage.isActive) throw proxyFailure;
      return "response";
    } catch (error) {
      const { status, message, cause } = error as CallFailure;
      if (error instanceof LocalFailure) return new LocalFailure(cause, "unsent");
      if (error instanceof ProxyFailure) return new ProxyFailure(message, "unsent", error);
      if (!over.signal.aborted) return new CallFailure(status, message, "unsent", error);
      if (this.#connection.activity.poll() !== activityBefore) return "otherData";
      const waitedMs = Math.round(this.#clock.nowMs() - sentMs);
      const text = `connection to ${this.#connection.url} lost: no response to a health check within ${waitedMs} ms`;
      const failure = new LivenessFailure(text);
      this.#connection.destroy(failure);
      return new CallFailure(failure.status, text, "unsent", failure);
    } finally {
      over.abort();
    }
  }

  /** A half-open connection reports no error. It can be detected only by the absence of data. */
  #checkLiveness(): void {
    const now = this.#clock.nowMs();
    const sinceTickMs = now - this.#tickMs;
    const activity = this.#connection.activity.poll();
    if (activity !== this.#lastActivity) this.#aliveMs = Math.max(this.#aliveMs, this.#previousTickMs);
    this.#previousTickMs = this.#tickMs;
    this.#tickMs = now;
    this.#connection.proxyOutage.onTick(now);
    // A partitioned member keeps its connections alive, and lets calls wait until they time out.
    if (this.#hasCallSentBefore(now - slowMs)) void this.checkLeader();
    // After an event loop stall, responses may be waiting unread in the socket, so the stall does not count.
    if (activity !== this.#lastActivity || sinceTickMs > this.#options.probeAfterMs) {
      this.#lastActivity = activity;
      this.#quietSinceMs = now;
      return;
    }
    const quietMs = now - this.#quietSinceMs;
    if (quietMs >= this.#options.deadAfterMs) {
      const text = `connection to ${this.#connection.url} lost: no data received for ${Math.round(quietMs)} ms`;
      this.#connection.destroy(new LivenessFailure(text));
    } else if (quietMs >= this.#options.probeAfterMs) {
      // Any response counts as activity.
      void this.checkLeader();
    }
  }

  /** Calls leave their queues roughly in order, so the first that was sent is taken for the oldest. */
  #hasCallSentBefore(timeMs: number): boolean {
    for (const { sentMs = Infinity } of this.#connection.openCalls()) if (sentMs !== Infinity) return sentMs <= timeMs;
    return false;
  }
}
