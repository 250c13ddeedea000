// Checks the members' hosts: clock skew, fsync latency and file descriptors.
import type { ClusterReport, MemberReport } from "../cluster-report.ts";
import { type Finding, finding } from "../finding.ts";
import { quantile } from "../member-metrics.ts";
import { skewMsOf } from "../probe.ts";
import { type CheckContext, nameOf } from "./check-context.ts";

/** Slower fsyncs delay every write, and several in a row can trigger a leader election. */
const maxDiskSeconds = 0.05;
/** With fewer samples, startup dominates the histogram. */
const minWrites = 100;
const maxDescriptorsShare = 0.8;

/** The clocks of the members, including those that could not be identified because TLS failed. */
function clocksOf({ members, deadEndpoints }: ClusterReport) {
  const named = [
    ...members.map((member) => ({ member: nameOf(member), clock: member.clock })),
    ...deadEndpoints.map(({ url, clock }) => ({ member: url, clock })),
  ];
  return named.flatMap(({ member, clock }) => (clock ? { member, ...clock, skewMs: skewMsOf(clock) } : []));
}

/** The time by the median of the members' clocks, which are the ones that judge a client certificate. */
export function clusterTimeMs(report: ClusterReport): number {
  const skews = clocksOf(report).map(({ skewMs }) => skewMs);
  return report.atMs + (skews.sort((a, b) => a - b)[skews.length >> 1] ?? 0);
}

export function checkClocks({ report }: CheckContext): readonly Finding[] {
  const clocks = clocksOf(report);
  if (clocks.length === 0) return [];
  const off = clocks.filter(({ skewMs }) => skewMs !== 0);
  // If all members are offset in the same direction, assume that the local clock is wrong.
  if (clocks.length > 1 && (clocks.every(({ skewMs }) => skewMs > 0) || clocks.every(({ skewMs }) => skewMs < 0))) {
    const offSeconds = Math.min(...clocks.map(({ skewMs }) => Math.abs(skewMs))) / 1000;
    return [finding("warning", "clock.here", { offSeconds, time: new Date(report.atMs).toISOString() })];
  }
  if (off.length === 0) {
    if (report.members.length === 0) return [];
    const withinMs = Math.max(...clocks.map(({ aheadMinMs, aheadMaxMs }) => Math.max(-aheadMinMs, aheadMaxMs)));
    return [finding("good", "clock.good", { withinSeconds: withinMs / 1000 })];
  }
  return off.map(({ member, skewMs }) => {
    const time = new Date(report.atMs + skewMs).toISOString();
    return finding("warning", "clock.off", { member, offSeconds: Math.abs(skewMs) / 1000, time });
  });
}

export function checkDisks({ report }: CheckContext): readonly Finding[] {
  const disks = report.members.flatMap((member) => {
    const p99Seconds = member.metrics?.diskSync && quantile(member.metrics.diskSync, 0.99);
    const hasEnoughSamples = (member.metrics?.diskSync?.count ?? 0) >= minWrites;
    return p99Seconds === undefined || !hasEnoughSamples ? [] : [{ member: nameOf(member), p99Seconds }];
  });
  if (disks.length === 0) return [];
  const slow = disks.filter(({ p99Seconds }) => p99Seconds > maxDiskSeconds);
  if (slow.length > 0) {
    return slow.map((disk) => finding("warning", "disk.slow", { ...disk, limitSeconds: maxDiskSeconds }));
  }
  return [finding("good", "disk.good", { p99Seconds: Math.max(...disks.map(({ p99Seconds }) => p99Seconds)) })];
}

export function checkDescriptors({ report }: CheckContext): readonly Finding[] {
  const listed = report.members.filter(({ metrics }) => metrics?.maxDescriptors !== undefined);
  const nearLimit = listed.filter((member) => openShareOf(member) > maxDescriptorsShare);
  if (nearLimit.length === 0) return listed.length === 0 ? [] : [finding("good", "descriptors.good", {})];
  return nearLimit.map((member) => {
    const { descriptorsOpen: open = 0, maxDescriptors: most = 0 } = member.metrics ?? {};
    return finding("warning", "descriptors.few", { member: nameOf(member), open, most });
  });
}

function openShareOf({ metrics }: MemberReport): number {
  const { descriptorsOpen = 0, maxDescriptors = 0 } = metrics ?? {};
  return maxDescriptors > 0 ? descriptorsOpen / maxDescriptors : 0;
}
