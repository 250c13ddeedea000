// Falls back to the previous member list when no member returns one. Each member is marked unreachable, unless its
// metrics show that it is running without a leader and therefore cannot authenticate clients.
import type { ClusterReport, MemberReport } from "../../diagnostics/index.ts";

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
