// Checks that the running members form a quorum, and suggests the recovery from its permanent loss.
import type { ClusterReport } from "../cluster-report.ts";
import { type Finding, finding } from "../finding.ts";
import { snapshotCommand } from "./advice.ts";
import { type CheckContext, isRunning, nameOf } from "./check-context.ts";
import { hasMovedMajority } from "./moves.ts";

export function checkQuorum({ report }: CheckContext): readonly Finding[] {
  if (report.failure !== undefined) return checkWithoutMemberList(report);
  const voters = report.members.filter(({ isLearner }) => !isLearner);
  if (voters.length === 0) return [];
  const alive = voters.filter((voter) => isRunning(report, voter)).length;
  const needed = Math.floor(voters.length / 2) + 1;
  const counts = { alive, voters: voters.length };
  const findings: Finding[] = [];
  if (alive < needed) {
    const damaged = voters.filter(({ failure }) => failure?.code === "REPAIRING").length;
    const lost =
      voters.length - damaged < needed
        ? finding("problem", "quorum.damaged", { damaged, voters: voters.length })
        : finding("problem", "quorum.lost", { ...counts, needed });
    if (report.leaderId !== undefined) findings.push(finding("warning", "quorum.hidden", counts));
    else findings.push(lost, ...suggestForcing(report));
  } else if (report.leaderId === undefined) return [];
  else if (voters.length === 1) findings.push(finding("note", "quorum.single", {}));
  else if (alive === needed) findings.push(finding("warning", "quorum.bare", counts));
  else findings.push(finding("good", "quorum.safe", { spare: alive - needed }));
  if (voters.length % 2 === 0) {
    const spareNow = voters.length - needed;
    findings.push(finding("note", "quorum.even", { voters: voters.length, spare: spareNow + 1, spareNow }));
  }
  return findings;
}

/**
 * Without a quorum, a restarted member serves no gRPC and no member processes a login, so only metrics are available.
 * Forcing is suggested only if the client tried enough endpoints to rule out a majority that works elsewhere.
 */
function checkWithoutMemberList(report: ClusterReport): readonly Finding[] {
  const { deadEndpoints, members } = report;
  const responding = deadEndpoints.filter(({ metrics }) => metrics !== undefined);
  if (members.length > 0 || responding.length === 0 || responding.some(({ isLeaderless }) => !isLeaderless)) return [];
  const size = 1 + Math.max(...responding.map(({ metrics }) => metrics?.peers?.known.length ?? 0));
  const connected = 1 + Math.max(...responding.map(({ metrics }) => metrics?.peers?.active.length ?? 0));
  if (Math.max(responding.length, connected) > size / 2) return [];
  return deadEndpoints.length < size ? [finding("note", "quorum.unknown", { size })] : suggestForcing(report);
}

/** Selects the intact survivor with the most recent data. A learner that has received nothing is at index 0. */
function suggestForcing(report: ClusterReport): readonly Finding[] {
  if (hasMovedMajority(report)) return [];
  const corrupt = report.alarms.filter(({ alarm }) => alarm === "CORRUPT").map(({ memberId }) => memberId);
  const intact = report.members.filter(({ id }) => !corrupt.includes(id));
  const survivors = [
    ...intact.map((member) => ({
      name: nameOf(member),
      index: member.status?.raftIndex ?? member.metrics?.committedIndex,
      advice: member.status && snapshotCommand(report, member),
    })),
    ...report.deadEndpoints.map(({ url, metrics }) => ({
      name: url,
      index: metrics?.committedIndex,
      advice: undefined,
    })),
  ];
  const [best] = survivors.filter(({ index = 0 }) => index > 0).sort((a, b) => b.index! - a.index!);
  return best === undefined ? [] : [finding("note", "quorum.force", { member: best.name }, best.advice)];
}
