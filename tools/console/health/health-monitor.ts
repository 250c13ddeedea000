// Polls member status and metrics at a fixed interval, regardless of how many browsers are connected. Polling starts
// with the first request and continues for a while after the last one, so a reopened page has recent history.

import type { StructuredLogger } from "../../../lib/log/logger.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { sleepUnref } from "../../../lib/time/sleep.ts";
import type { TlsSource } from "../../../sdk/for-recipes.ts";
import { type Client, QuorateError } from "../../../sdk/index.ts";
import type { MemberReport } from "../../diagnostics/index.ts";
import {
  type ClusterReport,
  type EndpointProbes,
  evaluateChecks,
  type Finding,
  probeEndpoints,
  type ReportOptions,
  ratesBetween,
  reportCluster,
} from "../../diagnostics/index.ts";
import type { Overview } from "../shared/overview.ts";
import { HealthRecord } from "./record.ts";

export interface HealthMonitorOptions {
  readonly clock: Clock;
  /** TLS settings for scraping the members' metrics endpoints. */
  readonly tls: TlsSource | undefined;
  readonly logger: StructuredLogger;
  readonly intervals?: Partial<HealthIntervals> | undefined;
}

export interface HealthIntervals {
  readonly intervalMs: number;
  /** Delay before the second poll. It is short because rates need two samples. */
  readonly secondPollDelayMs: number;
  /** How long history is retained, and how long polling continues after the last request. */
  readonly retentionMs: number;
  /** Timeout of each request to a member. */
  readonly timeoutMs: number;
}

const probeIntervalMs = 60_000;
const defaultIntervals: HealthIntervals = {
  intervalMs: 5_000,
  secondPollDelayMs: 1_000,
  retentionMs: 10 * 60_000,
  timeoutMs: 2_000,
};

/** A snapshot of cluster health, with untranslated findings. */
export interface Health extends Omit<Overview, "findings" | "areWorkloadsChecked"> {
  /** Sorted by severity, most severe first. */
  readonly findings: readonly Finding[];
}

interface Run {
  readonly record: HealthRecord;
  readonly firstPoll: Promise<void>;
  readonly ended: Promise<void>;
}

export class HealthMonitor {
  readonly #clock: Clock;
  readonly #tls: TlsSource | undefined;
  readonly #logger: StructuredLogger;
  readonly #intervals: HealthIntervals;
  readonly #abort = new AbortController();
  #members: MemberClients | undefined;
  /** True if members are reachable but all of them reject the status request. */
  #isRejected = false;
  /** Set if the cluster has refused the credentials of the last poll, which then says nothing about its health. */
  #refusal: QuorateError | undefined;
  /** The first poll with credentials that have replaced unusable ones. */
  #catchUp: Promise<void> | undefined;
  #probes: (EndpointProbes & { readonly of: string; readonly atMs: number }) | undefined;
  #findings: readonly Finding[] = [];
  #requestedAtMs = 0;
  #run: Run | undefined;

  constructor({ clock, tls, logger, intervals }: HealthMonitorOptions) {
    this.#clock = clock;
    this.#tls = tls;
    this.#logger = logger;
    this.#intervals = { ...defaultIntervals, ...intervals };
  }

  /**
   * Returns the current cluster health. The first call waits for the first poll.
   *
   * @throws {QuorateError} If the cluster refuses the credentials of `client`.
   */
  async snapshot(client: Client): Promise<Health> {
    this.#requestedAtMs = this.#clock.nowMs();
    // Switch to the caller's client if the previous one was closed by a logout or lost its permissions.
    const hasPaused = this.#members !== undefined && !this.#canPoll();
    if (this.#members === undefined || hasPaused || this.#isRejected) {
      void this.#members?.close();
      this.#isRejected = false;
      this.#refusal = undefined;
      this.#members = new MemberClients(client);
    }
    if (hasPaused && this.#run !== undefined) this.#catchUp = this.#poll(this.#run.record);
    this.#run ??= this.#start();
    const { record, firstPoll } = this.#run;
    const catchUp = this.#catchUp;
    await Promise.all([firstPoll, catchUp]).finally(() => {
      if (this.#catchUp === catchUp) this.#catchUp = undefined;
    });
    if (this.#refusal !== undefined) {
      // The error ends the caller's session, so it must be about the caller's own credentials.
      if (this.#members?.origin === client) throw this.#refusal;
      return this.snapshot(client);
    }
    return { ...record.snapshot(this.#clock.nowMs()), findings: this.#findings };
  }

  #canPoll(): boolean {
    return this.#refusal === undefined && this.#members?.origin.state !== "closed";
  }

  async close(): Promise<void> {
    this.#abort.abort();
    await this.#run?.ended;
  }

  #start(): Run {
    const record = new HealthRecord(this.#clock.nowMs(), this.#intervals.retentionMs);
    const firstPoll = this.#poll(record);
    return { record, firstPoll, ended: this.#pollLoop(record, firstPoll) };
  }

  async #pollLoop(record: HealthRecord, firstPoll: Promise<void>): Promise<void> {
    const { signal } = this.#abort;
    const { secondPollDelayMs, intervalMs, retentionMs } = this.#intervals;
    try {
      await firstPoll;
      await sleepUnref(this.#clock, secondPollDelayMs, signal);
      while (!signal.aborted && this.#clock.nowMs() - this.#requestedAtMs < retentionMs) {
        if (this.#canPoll()) await this.#poll(record);
        await sleepUnref(this.#clock, intervalMs, signal);
      }
    } catch (error) {
      // Cluster failures are part of the report and do not throw; local errors such as unreadable certificates do. The
      // next request restarts polling and receives the error.
      if (!signal.aborted) this.#logger.log("warn", "failed to poll cluster status", { error });
    } finally {
      const members = this.#members;
      this.#members = undefined;
      this.#run = undefined;
      await members?.close();
    }
  }

  async #poll(record: HealthRecord): Promise<void> {
    const members = this.#members!;
    const options = {
      signal: this.#abort.signal,
      tls: this.#tls,
      timeoutMs: this.#intervals.timeoutMs,
      clientOf: async (url: string) => members.of(url),
      knownMembers: record.report?.members,
    };
    const report = withKnownMembers(await reportCluster(members.origin, options), record.report);
    const probes = await this.#checkEnvironment(report, options);
    // The client was closed during the poll. Discard the report: its failures are not member outages.
    const isReplaced = members !== this.#members;
    if ((isReplaced || members.origin.state === "closed") && record.report !== undefined) return;
    const refusal = refusalIn(report);
    if (!isReplaced) this.#refusal = refusal;
    if (refusal !== undefined) return;
    const reachable = report.members.filter(({ endpoint }) => endpoint !== undefined);
    const responding = reachable.filter(({ status }) => status !== undefined);
    members.keep(new Set(responding.map(({ endpoint }) => endpoint!)));
    // Without a leader, authentication fails for every user, so switching credentials would not help.
    const hasNoLeader = report.deadEndpoints.some(({ isLeaderless }) => isLeaderless);
    this.#isRejected = responding.length === 0 && reachable.length > 0 && !hasNoLeader;
    const nowMs = this.#clock.nowMs();
    const findings = evaluateChecks({ report, ...probes });
    this.#findings = withoutResolved(findings, record.reportBefore(nowMs), report);
    record.add(report, nowMs);
  }

  /**
   * Checks addresses and certificates. The result is cached until it expires or the set of reachable members changes.
   */
  async #checkEnvironment(report: ClusterReport, options: ReportOptions): Promise<EndpointProbes> {
    const of = report.members.map(({ id, endpoint }) => `${id} ${endpoint}`).join();
    const known = this.#probes;
    if (known?.of === of && this.#clock.nowMs() - known.atMs < probeIntervalMs) return known;
    const probes = await probeEndpoints(report, options);
    this.#probes = { ...probes, of, atMs: this.#clock.nowMs() };
    return probes;
  }
}

const refusalCodes = ["AUTH_FAILED", "UNAUTHENTICATED", "PERMISSION_DENIED"] as const;

/** Returns the error if the report has no status because the cluster has refused the credentials. */
function refusalIn({ failure, members, deadEndpoints }: ClusterReport): QuorateError | undefined {
  if (members.some(({ status }) => status !== undefined)) return undefined;
  for (const found of [failure, ...[...members, ...deadEndpoints].map((probed) => probed.failure)]) {
    const code = refusalCodes.find((one) => one === found?.code);
    if (code !== undefined) return new QuorateError(code, `failed to read the cluster status: ${found?.reason}`);
  }
  return undefined;
}

/**
 * Falls back to the previous member list when no member returns one. Each member is marked unreachable, unless its
 * metrics show that it is running without a leader and therefore cannot authenticate clients.
 */
export function withKnownMembers(report: ClusterReport, before: ClusterReport | undefined): ClusterReport {
  if (report.members.length > 0 || before === undefined) return report;
  const failures = new Map(report.deadEndpoints.map(({ url, failure }) => [url, failure]));
  const running = new Set(report.deadEndpoints.filter(({ isLeaderless }) => isLeaderless).map(({ url }) => url));
  const members = before.members.map((member): MemberReport => {
    const addresses = member.addresses.map(({ url }) => ({ url, failure: failures.get(url) ?? report.failure }));
    return {
      ...member,
      isLeader: false,
      endpoint: addresses.find(({ url }) => running.has(url))?.url,
      failure: addresses[0]?.failure ?? report.failure,
      addresses,
      status: undefined,
      metrics: undefined,
      clock: undefined,
    };
  });
  const known = new Set(members.flatMap(({ addresses }) => addresses.map(({ url }) => url)));
  return {
    ...report,
    clusterId: before.clusterId,
    members,
    deadEndpoints: report.deadEndpoints.filter(({ url }) => !known.has(url) || running.has(url)),
    failure: undefined,
  };
}

/**
 * Keeps one connection open per member while polling. This avoids a handshake and authentication on each poll, which
 * would also distort the measured response time.
 */
class MemberClients {
  /** The client whose credentials the per-member clients use. */
  readonly origin: Client;
  readonly #clients = new Map<string, Client>();

  constructor(origin: Client) {
    this.origin = origin;
  }

  of(url: string): Client {
    return this.#clients.getOrInsertComputed(url, () => this.origin.clone({ endpoints: url }));
  }

  /**
   * Closes the clients of all other URLs. Recreating a failed client is faster than waiting for its reconnect backoff.
   */
  keep(urls: ReadonlySet<string>): void {
    for (const [url, client] of this.#clients) {
      if (urls.has(url)) continue;
      this.#clients.delete(url);
      void client.close();
    }
  }

  async close(): Promise<void> {
    const clients = [...this.#clients.values()];
    this.#clients.clear();
    await Promise.all(clients.map((client) => client.close()));
  }
}

// Member histograms are cumulative since process start, so `quorate doctor` also reports a disk that was slow a week
// ago. The console has earlier samples and can drop warnings that no longer apply.

/** Removes findings whose condition has not occurred since the `before` report. */
export function withoutResolved(
  findings: readonly Finding[],
  before: ClusterReport | undefined,
  now: ClusterReport,
): readonly Finding[] {
  if (before === undefined) return findings;
  const rates = new Map(ratesBetween(before, now).map((rate) => [rate.id, rate]));
  const isResolved = ({ code, values }: Finding): boolean => {
    if (code !== "disk.slow") return false;
    const rate = rates.get(now.members.find(({ id, name }) => (name || id) === values["member"])?.id ?? "");
    // No fsync in the interval counts as healthy.
    return rate !== undefined && (rate.diskSyncP99Seconds ?? 0) <= Number(values["limitSeconds"]);
  };
  return findings.filter((finding) => !isResolved(finding));
}
