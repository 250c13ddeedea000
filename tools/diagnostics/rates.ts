// Computes request rates and latencies from two reports of one cluster.
import type { ClusterReport } from "./cluster-report.ts";
import { type Histogram, type MemberMetrics, quantile } from "./member-metrics.ts";

export interface MemberRates {
  readonly id: string;
  /** Time between the two samples. */
  readonly seconds: number;
  readonly requestsPerSecond: number | undefined;
  /** Latency of unary calls during the interval. */
  readonly latencyP99Seconds: number | undefined;
  readonly diskSyncP99Seconds: number | undefined;
}

/**
 * Returns the rates of every member that has metrics in both reports. A counter that decreased is treated as reset by a
 * restart. Both reports must come from the same process.
 */
export function ratesBetween(before: ClusterReport, after: ClusterReport): readonly MemberRates[] {
  return after.members.flatMap(({ id, metrics }) => {
    const earlier = before.members.find((member) => member.id === id)?.metrics;
    if (metrics === undefined || earlier === undefined || metrics.readAtMs <= earlier.readAtMs) return [];
    return [ratesOf(id, earlier, metrics)];
  });
}

function ratesOf(id: string, before: MemberMetrics, after: MemberMetrics): MemberRates {
  const seconds = (after.readAtMs - before.readAtMs) / 1000;
  const [from, to] = [before.requestsHandled, after.requestsHandled];
  return {
    id,
    seconds,
    requestsPerSecond: from === undefined || to === undefined ? undefined : growth(from, to) / seconds,
    latencyP99Seconds: p99Between(before.latency, after.latency),
    diskSyncP99Seconds: p99Between(before.diskSync, after.diskSync),
  };
}

/** A decrease means that the counter was reset. */
const growth = (before: number, after: number): number => (after < before ? after : after - before);

function p99Between(before: Histogram | undefined, after: Histogram | undefined): number | undefined {
  return before && after && quantile(after.count < before.count ? after : difference(before, after), 0.99);
}

function difference(before: Histogram, after: Histogram): Histogram {
  const earlier = new Map(before.buckets.map(({ seconds, count }) => [seconds, count]));
  return {
    count: after.count - before.count,
    buckets: after.buckets.map(({ seconds, count }) => ({ seconds, count: count - (earlier.get(seconds) ?? 0) })),
  };
}
