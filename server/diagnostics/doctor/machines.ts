// Checks the members' hosts: clock skew, fsync latency and file descriptors.
import type { MemberReport } from "../cluster-report.ts";
import { type Finding, finding } from "../finding.ts";
import { quantile } from "../member-metrics.ts";
import { type CheckContext, nameOf } from "./check-context.ts";

/** Consensus tolerates clock skew, but log timestamps and certificate validation do not. */
const maxClockOffMs = 500;
/** Slower fsyncs delay every write, and several in a row can trigger a leader election. */
const maxDiskSeconds = 0.05;
/** With fewer samples, startup dominates the histogram. */
const minWrites = 100;
const maxDescriptorsShare = 0.8;

export function checkClocks({ report }: CheckContext): readonly Finding[] {
  const clocks = report.members.flatMap((member) => (member.clock === undefined ? [] : [{ member, ...member.clock }]));
  if (clocks.length === 0) return [];
  const early = clocks.filter(({ aheadMinMs }) => aheadMinMs > maxClockOffMs);
  const late = clocks.filter(({ aheadMaxMs }) => aheadMaxMs < -maxClockOffMs);
  const offSecondsOf = ({ aheadMinMs, aheadMaxMs }: (typeof clocks)[number]): number =>
    Math.max(aheadMinMs, -aheadMaxMs) / 1000;
  const off = [...early, ...late];
  // If all members are offset in the same direction, assume that the local clock is wrong.
  if (clocks.length > 1 && (early.length === clocks.length || late.length === clocks.length)) {
    const offSeconds = Math.min(...clocks.map(offSecondsOf));
    return [finding("warning", "clock.here", { offSeconds })];
  }
  if (off.length === 0) {
    const withinMs = Math.max(...clocks.map(({ aheadMinMs, aheadMaxMs }) => Math.max(-aheadMinMs, aheadMaxMs)));
    return [finding("good", "clock.good", { withinSeconds: withinMs / 1000 })];
  }
  return off.map((clock) =>
    finding("warning", "clock.off", { member: nameOf(clock.member), offSeconds: offSecondsOf(clock) }),
  );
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
