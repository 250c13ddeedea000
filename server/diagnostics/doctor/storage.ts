// Checks storage health, alarms, quota usage and fragmentation.
import type { MemberReport, StatusReport } from "../cluster-report.ts";
import { type Finding, finding } from "../finding.ts";
import { type CheckContext, nameOf } from "./check-context.ts";

const fullShare = 0.95;
const littleShare = 0.8;
const looseShare = 0.5;
const looseBytesMin = 100 * 1024 * 1024;

/** The entry of a member's `Status.errors` that starts with `prefix`, without it. */
const problemOf = ({ status }: MemberReport, prefix: "disk full: " | "storage stalled: "): string | undefined =>
  status?.errors.find((error) => error.startsWith(prefix))?.slice(prefix.length);

export function checkStorageHealth({ report }: CheckContext): readonly Finding[] {
  return report.members.flatMap((member) => {
    const values = { member: nameOf(member) };
    const reason = problemOf(member, "storage stalled: ");
    const advice = `quorate compaction ${member.status?.revision} && quorate defrag --endpoints=${member.endpoint}`;
    return [
      ...(problemOf(member, "disk full: ") === undefined ? [] : [finding("problem", "disk.full", values, advice)]),
      ...(reason === undefined ? [] : [finding("problem", "disk.stalled", { ...values, reason })]),
    ];
  });
}

export function checkAlarms({ report }: CheckContext): readonly Finding[] {
  // The alarm of a full disk has its own finding and remedy.
  const full = report.members.filter((member) => problemOf(member, "disk full: ") !== undefined).map(({ id }) => id);
  const alarms = report.alarms.filter(({ memberId, alarm }) => alarm !== "NOSPACE" || !full.includes(memberId));
  return alarms.map(({ memberId, alarm }) => {
    // An alarm stays in force when its member is removed.
    const member = nameOf(report.members.find(({ id }) => id === memberId) ?? { id: memberId, name: "" });
    return alarm === "NOSPACE"
      ? finding("problem", "space.alarm", { member }, noSpaceRemedy(report.members))
      : finding("problem", "store.corrupt", { member }, "quorate endpoint hashkv --cluster -w table");
  });
}

/** Returns the commands that compact, defragment and disarm the NOSPACE alarm. */
function noSpaceRemedy(members: readonly MemberReport[]): string {
  const revision = Math.max(0, ...members.map(({ status }) => status?.revision ?? 0));
  return `quorate compaction ${revision} && quorate defrag --cluster && quorate alarm disarm`;
}

export function checkSpace({ report }: CheckContext): readonly Finding[] {
  const findings: Finding[] = [];
  let fullest = 0;
  for (const member of report.members) {
    const { status, endpoint } = member;
    if (status === undefined) continue;
    const { quotaBytes = 0, usedBytes } = status;
    const share = quotaBytes > 0 ? usedBytes / quotaBytes : 0;
    fullest = Math.max(fullest, share);
    if (share > littleShare) {
      const revision = `quorate compaction ${status.revision} && quorate defrag --cluster`;
      const level = share > fullShare ? "problem" : "warning";
      findings.push(finding(level, "space.low", { member: nameOf(member), usedBytes, quotaBytes }, revision));
    }
    const freeBytes = looseBytesOf(status);
    if (freeBytes > 0) {
      const values = { member: nameOf(member), freeBytes, sizeBytes: status.dbSizeBytes };
      findings.push(finding("note", "space.fragmented", values, `quorate defrag --endpoints=${endpoint}`));
    }
  }
  const isKnown = report.members.some(({ status }) => status?.quotaBytes !== undefined);
  const hasFullDisk = report.members.some((member) => problemOf(member, "disk full: ") !== undefined);
  if (fullest > littleShare || !isKnown || hasFullDisk) return findings;
  return [...findings, finding("good", "space.good", { percent: Math.ceil(fullest * 100) })];
}

/** Returns the bytes that defragmentation would reclaim, or 0 if it is not worthwhile. */
function looseBytesOf({ dbSizeBytes, dbSizeInUseBytes }: StatusReport): number {
  const free = dbSizeBytes - dbSizeInUseBytes;
  return free >= looseBytesMin && free / dbSizeBytes >= looseShare ? free : 0;
}
