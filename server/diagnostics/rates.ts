// Computes request rates and latencies from two reports of one cluster.
import type { ClusterReport } from "./cluster-report.ts";
import { type Histogram, type MemberMetrics, quantile } from "./member-metrics.ts";

export interface MemberRates {
  readonly id: string;
  /** Time between the two samples. */
  readonly seconds: number;
  readonly requestsPerSecond: number | undefined;
  /** Latency of unary calls during the interval. */
  readonly latencySeconds: { readonly p50: number; readonly p99: number } | undefined;
  readonly diskSyncSeconds: { readonly p50: number; readonly p99: number } | undefined;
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
    latencySeconds: times(before.latency, after.latency),
    diskSyncSeconds: times(before.diskSync, after.diskSync),
  };
}

/** A decrease means that the counter was reset. */
const growth = (before: number, after: number): number => (after < before ? after : after - before);

function times(before: Histogram | undefined, after: Histogram | undefined): MemberRates["latencySeconds"] {
  if (before === undefined || after === undefined) return undefined;
  const between = after.count < before.count ? after : difference(before, after);
  const [p50, p99] = [quantile(between, 0.5), quantile(between, 0.99)];
  return p50 === undefined || p99 === undefined ? undefined : { p50, p99 };
}

function difference(before: Histogram, after: Histogram): Histogram {
  const earlier = new Map(before.buckets.map(({ seconds, count }) => [seconds, count]));
  return {
    count: after.count - before.count,
    sumSeconds: after.sumSeconds - before.sumSeconds,
    buckets: after.buckets.map(({ seconds, count }) => ({ seconds, count: count - (earlier.get(seconds) ?? 0) })),
  };
}
