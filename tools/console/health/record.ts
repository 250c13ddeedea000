// Cluster health history: the latest report, one full report per minute, and the time series for the charts. Ages are
// computed from the monotonic timestamp of each report.
import { type ClusterReport, type MemberReport, ratesBetween } from "../../diagnostics/index.ts";
import type { LeaderChange, Overview, OverviewMember, Timeline } from "../shared/overview.ts";

/** One sample of each series. */
type Point = { readonly atMs: number } & { readonly [Series in Exclude<keyof Timeline, "agesMs">]: number | null };

interface Change extends Omit<LeaderChange, "ageMs"> {
  readonly atMs: number;
}

const maxChanges = 20;
/** Interval between retained full reports. */
const reportIntervalMs = 60_000;

export class HealthRecord {
  readonly #startedAtMs: number;
  readonly #retentionMs: number;
  #points: readonly Point[] = [];
  #changes: readonly Change[] = [];
  #changeCount = 0;
  #reports: readonly { readonly report: ClusterReport; readonly atMs: number }[] = [];
  /** Time at which each unreachable member first failed to respond, by member ID. */
  #unreachableSince: ReadonlyMap<string, number> = new Map();
  #last: { readonly report: ClusterReport; readonly atMs: number } | undefined;

  /** @param retentionMs How much history the charts retain. */
  constructor(nowMs: number, retentionMs: number) {
    this.#startedAtMs = nowMs;
    this.#retentionMs = retentionMs;
  }

  /** The latest report. */
  get report(): ClusterReport | undefined {
    return this.#last?.report;
  }

  /** Returns the oldest retained report if it is old enough to serve as a baseline for rates. */
  reportBefore(nowMs: number): ClusterReport | undefined {
    const [oldest] = this.#reports;
    return oldest !== undefined && nowMs - oldest.atMs >= reportIntervalMs ? oldest.report : undefined;
  }

  add(report: ClusterReport, atMs: number): void {
    const before = this.report;
    const kept = this.#reports.filter((one) => atMs - one.atMs <= this.#retentionMs);
    const isDue = atMs - (kept.at(-1)?.atMs ?? Number.NEGATIVE_INFINITY) >= reportIntervalMs;
    this.#reports = isDue ? [...kept, { report, atMs }] : kept;
    const isFirst = before === undefined;
    this.#points = [
      ...this.#points.filter((point) => atMs - point.atMs <= this.#retentionMs),
      pointOf(before, report, atMs),
    ];
    if (!isFirst && before.leaderId !== report.leaderId) {
      const change = { atMs, from: nameOf(before, before.leaderId), to: nameOf(report, report.leaderId) };
      this.#changes = [change, ...this.#changes].slice(0, maxChanges);
      this.#changeCount += 1;
    }
    const unreachable = report.members.filter(isUnreachable);
    const sinceMs = isFirst ? Number.NEGATIVE_INFINITY : atMs;
    this.#unreachableSince = new Map(unreachable.map(({ id }) => [id, this.#unreachableSince.get(id) ?? sinceMs]));
    this.#last = { report, atMs };
  }

  /** Returns the overview without findings. Requires at least one earlier call to `add`. */
  snapshot(nowMs: number): Omit<Overview, "findings" | "areWorkloadsChecked"> {
    const { report, atMs } = this.#last!;
    return {
      clusterId: report.clusterId,
      ageMs: Math.round(nowMs - atMs),
      watchedMs: Math.round(nowMs - this.#startedAtMs),
      members: report.members.map((member) => this.#showMember(member, report, nowMs)),
      leaderChanges: this.#changes.map(({ atMs: changedAtMs, ...change }) => ({
        ageMs: Math.round(nowMs - changedAtMs),
        ...change,
      })),
      omittedLeaderChanges: this.#changeCount - this.#changes.length,
      timeline: showPoints(this.#points, nowMs),
      backups: backupsOf(report),
    };
  }

  #showMember(member: MemberReport, { alarms }: ClusterReport, nowMs: number): OverviewMember {
    const { id, name, status, metrics, version, failure, clientUrls, endpoint } = member;
    const unreachableSinceMs = this.#unreachableSince.get(id);
    return {
      id,
      name,
      role: member.isLearner ? "learner" : member.isLeader ? "leader" : "follower",
      address: endpoint ?? clientUrls[0] ?? member.peerUrls[0] ?? "",
      version,
      responseTimeMs: status === undefined ? undefined : round(status.tookMs),
      outage:
        unreachableSinceMs === undefined
          ? undefined
          : {
              reason: failure?.reason ?? "",
              durationMs: Math.round(nowMs - Math.max(unreachableSinceMs, this.#startedAtMs)),
              isLowerBound: unreachableSinceMs < this.#startedAtMs,
            },
      lag: status?.lag,
      revision: status?.revision,
      store: status === undefined ? undefined : { usedBytes: status.usedBytes, quotaBytes: status.quotaBytes },
      keys: metrics?.keys,
      hasMetrics: metrics !== undefined,
      alarms: alarms.filter(({ memberId }) => memberId === id).map(({ alarm }) => alarm),
    };
  }
}

function backupsOf({ members }: ClusterReport): Overview["backups"] {
  const all = members.flatMap(({ metrics }) => metrics?.backups ?? []);
  if (all.length === 0) return undefined;
  return {
    ageMs: Math.round(Math.min(...all.map(({ ageSeconds }) => ageSeconds)) * 1000),
    intervalMs: Math.max(...all.map(({ intervalSeconds }) => intervalSeconds)) * 1000,
    isFailing: all.some(({ failures }) => failures > 0),
  };
}

const isUnreachable = ({ endpoint }: MemberReport): boolean => endpoint === undefined;

function nameOf({ members }: ClusterReport, id: string | undefined): string | undefined {
  return members.find((member) => member.id === id)?.name || id;
}

function pointOf(before: ClusterReport | undefined, report: ClusterReport, atMs: number): Point {
  const rates = before === undefined ? [] : ratesBetween(before, report);
  const requests = known(rates.map(({ requestsPerSecond }) => requestsPerSecond));
  return {
    atMs,
    requestsPerSecond: requests.length === 0 ? null : round(requests.reduce((sum, one) => sum + one, 0)),
    latencyMs: worstMs(rates.map(({ latencyP99Seconds }) => latencyP99Seconds)),
    walFsyncMs: worstMs(rates.map(({ diskSyncP99Seconds }) => diskSyncP99Seconds)),
    responseTimeMs: worst(report.members.map(({ status }) => status?.tookMs)),
  };
}

function showPoints(points: readonly Point[], nowMs: number): Timeline {
  return {
    agesMs: points.map(({ atMs }) => Math.round(nowMs - atMs)),
    requestsPerSecond: points.map((point) => point.requestsPerSecond),
    latencyMs: points.map((point) => point.latencyMs),
    walFsyncMs: points.map((point) => point.walFsyncMs),
    responseTimeMs: points.map((point) => point.responseTimeMs),
  };
}

const known = (values: readonly (number | undefined)[]): readonly number[] =>
  values.filter((value) => value !== undefined);

function worst(values: readonly (number | undefined)[]): number | null {
  const all = known(values);
  return all.length === 0 ? null : round(Math.max(...all));
}

const worstMs = (seconds: readonly (number | undefined)[]): number | null =>
  worst(seconds.map((value) => (value === undefined ? undefined : value * 1000)));

/** Rounds to three significant digits. */
const round = (value: number): number => Number(value.toPrecision(3));
