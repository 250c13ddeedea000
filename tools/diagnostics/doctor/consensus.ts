// Checks leadership, replication lag, learners and versions.
import type { MemberReport } from "../cluster-report.ts";
import { type Finding, finding } from "../finding.ts";
import { clusterCommand } from "./advice.ts";
import { type CheckContext, nameOf } from "./check-context.ts";

/** A member that lags by more entries may need a snapshot to catch up. */
const maxLag = 5000;
const minChanges = 4;
const minSecondsPerChange = 3600;

const isLeaderlessOrUnknown = ({ endpoint, status, metrics }: MemberReport): boolean =>
  status === undefined ? endpoint === undefined || metrics?.isLeaderless !== false : status.leaderId === undefined;

export function checkLeader({ report }: CheckContext): readonly Finding[] {
  const { members, leaderId } = report;
  // A member without a leader cannot process a login, so its status may be missing.
  const responding = members.filter(({ status, metrics }) => status !== undefined || metrics?.isLeaderless);
  if (responding.length === 0) return [];
  if (leaderId === undefined && members.every(isLeaderlessOrUnknown)) return [finding("problem", "leader.none", {})];
  const findings = responding
    .filter(({ status }) => status?.leaderId === undefined)
    .map((member) => finding("problem", "leader.partitioned", { member: nameOf(member) }));
  for (const member of responding) {
    const { leaderChanges: changes = 0, startedAtMs } = member.metrics ?? {};
    const upSeconds = startedAtMs === undefined ? 0 : (report.atMs - startedAtMs) / 1000;
    if (changes < minChanges || upSeconds <= 0 || upSeconds / changes > minSecondsPerChange) continue;
    findings.push(finding("warning", "leader.flapping", { member: nameOf(member), changes, upSeconds }));
  }
  const leader = members.find(({ id }) => id === leaderId);
  if (findings.length > 0 || leader === undefined) return findings;
  return [finding("good", "leader.stable", { member: nameOf(leader) })];
}

export function checkProgress({ report }: CheckContext): readonly Finding[] {
  const voters = report.members.filter(({ status, isLearner }) => status !== undefined && !isLearner);
  const late = voters.filter(({ status }) => (status?.lag ?? 0) > maxLag);
  if (late.length === 0) return voters.length < 2 ? [] : [finding("good", "member.inSync", {})];
  return late.map((member) =>
    finding("warning", "member.behind", { member: nameOf(member), lag: member.status?.lag ?? 0 }),
  );
}

export function checkLearners({ report }: CheckContext): readonly Finding[] {
  return report.members.flatMap((member) => {
    const { id, isLearner, status, metrics, failure } = member;
    if (!isLearner || isLeaderlessOrUnknown(member) || failure?.code === "STARTING") return [];
    // A learner cannot process a login, so its status may be missing.
    const committed = report.members.find(({ isLeader }) => isLeader)?.status?.raftIndex;
    if (committed === undefined) return [];
    const lag = status?.lag ?? committed - (metrics?.appliedIndex ?? 0);
    const name = nameOf(member);
    return lag > maxLag
      ? [finding("note", "learner.behind", { member: name, lag })]
      : [finding("warning", "learner.ready", { member: name }, clusterCommand(report, `member promote ${id}`))];
  });
}

export function checkVersions({ report }: CheckContext): readonly Finding[] {
  // A product version and an API version cannot be compared.
  const identified = report.members.filter(({ metrics }) => metrics?.productVersion !== undefined);
  const members = identified.length > 0 ? identified : report.members;
  const versions = [...new Set(members.flatMap(({ version }) => (version === undefined ? [] : [version])))];
  const [version] = versions;
  if (version === undefined) return [];
  if (versions.length === 1) return [finding("good", "version.same", { version })];
  return [finding("warning", "version.mixed", { versions: versions.sort().join(", ") })];
}

/** Reports the cluster feature version, and the members that prevent it from increasing. */
export function checkFeatureVersion({ report }: CheckContext): readonly Finding[] {
  const known = report.members.flatMap(({ metrics }) => metrics?.featureVersions ?? []);
  if (known.length === 0) return [];
  const version = Math.max(...known.map(({ current }) => current));
  if (known.every(({ supported }) => supported <= version)) return [finding("good", "version.features", { version })];
  const holding = report.members.filter(({ metrics }) => (metrics?.featureVersions?.max ?? version) <= version);
  if (holding.length === 0) return [];
  return [finding("note", "version.held", { version, members: holding.map(nameOf).join(", ") })];
}
