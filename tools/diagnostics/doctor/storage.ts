// Checks storage health, alarms, quota usage, fragmentation and backups.
import type { ClusterReport, MemberReport, StatusReport } from "../cluster-report.ts";
import { type Finding, finding } from "../finding.ts";
import {
  clusterCommand,
  compactCommand,
  defragCommand,
  endpointsFlag,
  inSequence,
  replacementOf,
  snapshotCommand,
} from "./advice.ts";
import { type CheckContext, nameOf } from "./check-context.ts";

const mebibyte = 2 ** 20;
const problemShare = 0.95;
const warningShare = 0.8;
const minFragmentedShare = 0.5;
const minFragmentedBytes = 100 * mebibyte;
/** Free space is low if it is below both limits. */
const lowDisk = { share: 0.1, bytes: 2048 * mebibyte };
/** Compacting a smaller store would not help a full disk. */
const minCompactableBytes = 16 * mebibyte;

/** The entry of a member's `Status.errors` that starts with `prefix`, without it. */
const problemOf = ({ status }: MemberReport, prefix: "disk full: " | "storage stalled: "): string | undefined =>
  status?.errors.find((error) => error.startsWith(prefix))?.slice(prefix.length);

const isDiskFull = (member: MemberReport): boolean =>
  member.metrics?.isDiskFull === true || problemOf(member, "disk full: ") !== undefined;

/** Entries of `Status.errors` that have their own finding. */
const explainedErrors = /^disk full: |^storage stalled: |\balarm:|no leader/;

export function checkStorageHealth({ report }: CheckContext): readonly Finding[] {
  const findings: Finding[] = [];
  for (const member of report.members) {
    const values = { member: nameOf(member) };
    const stall = problemOf(member, "storage stalled: ");
    if (stall !== undefined) findings.push(finding("problem", "disk.stalled", { ...values, reason: stall }));
    const low = member.metrics?.volumes.find(
      ({ freeBytes, totalBytes }) => freeBytes < Math.min(lowDisk.bytes, totalBytes * lowDisk.share),
    );
    if (isDiskFull(member)) findings.push(finding("problem", "disk.full", values));
    else if (low !== undefined) findings.push(finding("warning", "disk.low", { ...values, ...low }));
    for (const reason of member.status?.errors.filter((error) => !explainedErrors.test(error)) ?? [])
      findings.push(finding("problem", "member.error", { ...values, reason }));
  }
  // Suggest compaction but no defragmentation: free pages count as free space, and the copy might not fit.
  const usedBytes = Math.max(0, ...report.members.filter(isDiskFull).map(({ status }) => status?.usedBytes ?? 0));
  const advice = usedBytes >= minCompactableBytes ? compactCommand(report) : undefined;
  if (advice !== undefined) findings.push(finding("note", "disk.compact", { usedBytes }, advice));
  return findings;
}

/** An alarm stays in force when its member is removed, so the member may be unknown. */
const memberNameOf = ({ members }: ClusterReport, id: string): string =>
  nameOf(members.find((member) => member.id === id) ?? { id, name: "" });

export function checkCorruption({ report }: CheckContext): readonly Finding[] {
  const ids = report.alarms.filter(({ alarm }) => alarm === "CORRUPT").map(({ memberId }) => memberId);
  if (ids.length === 0) return [];
  const corrupt = report.members.filter(({ id }) => ids.includes(id));
  // The ID 0 means that no majority had the same hash. Of two members, one is named only if it has found the damage itself.
  const hasIntactCopy = !ids.includes("0") && corrupt.length <= report.members.length / 2;
  const [member] = corrupt;
  if (hasIntactCopy && member === undefined) {
    const values = { member: ids.join(", ") };
    return [finding("problem", "store.corruptRemoved", values, clusterCommand(report, "alarm disarm"))];
  }
  // `alarm disarm` clears all alarms, so it must follow the removal of the last corrupt member.
  const disarm = corrupt.length === 1 ? "alarm disarm" : undefined;
  const replacement = hasIntactCopy && member !== undefined ? replacementOf(report, member, disarm) : undefined;
  if (member === undefined || replacement === undefined) {
    const endpoints = report.members.flatMap(({ endpoint, isLearner }) => (endpoint && !isLearner ? [endpoint] : []));
    const compare = endpoints.length > 1 ? `quorate endpoint hashkv -w table ${endpointsFlag(endpoints)}` : undefined;
    return [finding("problem", "store.diverged", {}, compare)];
  }
  const { advice, canJoin } = replacement;
  return [finding("problem", canJoin ? "store.corruptRejoin" : "store.corrupt", { member: nameOf(member) }, advice)];
}

const recentRepairMs = 24 * 60 * 60_000;

export function checkRepairs({ report }: CheckContext): readonly Finding[] {
  const repairs = report.members.flatMap(({ metrics }) => metrics?.repairs ?? []).sort((a, b) => a.atMs - b.atMs);
  const recent = repairs.filter(({ atMs }) => report.atMs - atMs < recentRepairMs);
  return [...new Map(recent.map(({ name, atMs }) => [name, atMs]))].map(([member, atMs]) =>
    finding("warning", "store.repaired", { member, time: new Date(atMs).toISOString() }),
  );
}

const shareOf = ({ status }: MemberReport): number => (status?.quotaBytes ? status.usedBytes / status.quotaBytes : 0);

/** Reports the quota once for the cluster, because all members hold the same data and share one remedy. */
export function checkSpace({ report }: CheckContext): readonly Finding[] {
  const { members, alarms } = report;
  // The alarm of a full disk has its own finding and remedy.
  const fullDisks = members.filter(isDiskFull).map(({ id }) => id);
  const alarmed = alarms.filter(({ memberId, alarm }) => alarm === "NOSPACE" && !fullDisks.includes(memberId));
  const [fullest] = members.filter(({ status }) => status !== undefined).sort((a, b) => shareOf(b) - shareOf(a));
  if (fullest?.status === undefined) return [];
  const { usedBytes, quotaBytes = 0, dbSizeInUseBytes } = fullest.status;
  const share = shareOf(fullest);
  if (alarmed.length === 0 && share <= warningShare) {
    const isHealthy = quotaBytes > 0 && fullDisks.length === 0;
    const good = isHealthy ? [finding("good", "space.good", { percent: Math.ceil(share * 100) })] : [];
    return [...members.flatMap(checkFragmentation), ...good];
  }
  const level = alarmed.length > 0 || share > problemShare ? "problem" : "warning";
  const values = { member: nameOf(fullest), usedBytes, quotaBytes };
  const compact = compactCommand(report);
  // A member that has compacted early already keeps its history as small as the quota requires.
  const { historyEvents, earlyCompactions = 0 } = fullest.metrics ?? {};
  const isCompacted = compact === undefined || historyEvents === 0 || earlyCompactions > 0;
  if (isCompacted && quotaBytes > 0 && dbSizeInUseBytes > quotaBytes * warningShare) {
    // etcd has no feature versions, and does not serve `top`.
    const hasTop = fullest.metrics?.featureVersions !== undefined;
    return [finding(level, "space.live", values, hasTop ? clusterCommand(report, "top") : undefined)];
  }
  const reclaim = inSequence(compact, defragCommand(members));
  if (alarmed.length === 0) return [finding(level, "space.low", values, reclaim)];
  // Disarming would also clear a CORRUPT alarm, whose remedy comes first.
  const isCorrupt = alarms.some(({ alarm }) => alarm === "CORRUPT");
  const member = alarmed.map(({ memberId }) => memberNameOf(report, memberId)).join(", ");
  const advice = inSequence(reclaim, isCorrupt ? undefined : clusterCommand(report, "alarm disarm"));
  return [finding("problem", "space.alarm", { member }, advice)];
}

function checkFragmentation(member: MemberReport): readonly Finding[] {
  const { status } = member;
  if (status === undefined || !isFragmented(status) || isDiskFull(member)) return [];
  const { dbSizeBytes: sizeBytes, dbSizeInUseBytes } = status;
  const values = { member: nameOf(member), freeBytes: sizeBytes - dbSizeInUseBytes, sizeBytes };
  return [finding("note", "space.fragmented", values, defragCommand([member]))];
}

function isFragmented({ dbSizeBytes, dbSizeInUseBytes, quotaBytes }: StatusReport): boolean {
  const freeBytes = dbSizeBytes - dbSizeInUseBytes;
  const minBytes = Math.min(minFragmentedBytes, (quotaBytes || Number.POSITIVE_INFINITY) / 4);
  return freeBytes >= minBytes && freeBytes / dbSizeBytes >= minFragmentedShare;
}

/** Checks that the cluster has its backup location to itself. */
export function checkBackupLocation({ report }: CheckContext): readonly Finding[] {
  const count = Math.max(0, ...report.members.map(({ metrics }) => metrics?.backups?.foreignFiles ?? 0));
  return count === 0 ? [] : [finding("warning", "backup.foreign", { count })];
}

/** Checks scheduled backups, if any member has a backup location. */
export function checkBackups({ report }: CheckContext): readonly Finding[] {
  const members = report.members.flatMap((member) => {
    const backups = member.metrics?.backups;
    return backups === undefined ? [] : [{ member, ...backups }];
  });
  if (members.length === 0) return [];
  const ageSeconds = Math.min(...members.map((one) => one.ageSeconds));
  const intervalSeconds = Math.max(...members.map((one) => one.intervalSeconds));
  const source = report.members.find(({ status, isLeader }) => isLeader && status !== undefined);
  const advice = source && snapshotCommand(report, source);
  const failing = members.find(({ failures }) => failures > 0);
  if (failing !== undefined) return [finding("problem", "backup.failing", { member: nameOf(failing.member) }, advice)];
  if (ageSeconds > 2 * intervalSeconds)
    return [finding("problem", "backup.stale", { ageSeconds, intervalSeconds }, advice)];
  const withoutBackups = report.members.filter(({ metrics }) => metrics !== undefined && metrics.backups === undefined);
  if (withoutBackups.length > 0)
    return withoutBackups.map((member) => finding("warning", "backup.partial", { member: nameOf(member) }));
  if (members.every(({ isLocal }) => isLocal)) return [finding("note", "backup.local", { intervalSeconds })];
  return [finding("good", "backup.good", { intervalSeconds })];
}
