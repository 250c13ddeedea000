// Checks that members are reachable and form a quorum.

import type { MemberReport } from "../cluster-report.ts";
import { type Finding, finding } from "../finding.ts";
import {
  type CheckContext,
  examplePeerUrl,
  hostOf,
  isLoginFailure,
  isLoopback,
  nameOf,
  nextStep,
} from "./check-context.ts";

/** A member has no name or client URLs until its first start. */
const hasStarted = ({ name, clientUrls, endpoint }: MemberReport): boolean =>
  name !== "" || clientUrls.length > 0 || endpoint !== undefined;

export function checkReachability({ report }: CheckContext): readonly Finding[] {
  const { members, deadEndpoints, failure } = report;
  // Suggest logging in only if there is a leader, because login requires one.
  const isLeaderMissed = deadEndpoints.some(({ isLeaderless }) => isLeaderless);
  const refusals = [
    ...(isLeaderMissed ? [] : [failure]),
    ...deadEndpoints.filter(({ isLeaderless }) => !isLeaderless).map(({ failure: dead }) => dead),
  ];
  if (members.length === 0 && refusals.some((refusal) => refusal !== undefined && isLoginFailure(refusal))) {
    const isUnknown = refusals.some((refusal) => refusal?.code === "AUTH_FAILED");
    const code = isUnknown ? "login.failed" : "login.missing";
    return [finding("problem", code, {}, "quorate doctor --user=root")];
  }
  const findings: Finding[] = [];
  // Omit the generic finding if an endpoint has a more specific error.
  const isExplained = deadEndpoints.some(({ failure: dead }) => dead !== undefined);
  if (failure !== undefined && !isExplained)
    findings.push(finding("problem", "cluster.unreachable", { reason: failure.reason }));
  for (const { url, failure: dead, isLeaderless } of deadEndpoints) {
    if (dead === undefined) continue;
    if (isLeaderless) {
      findings.push(finding("problem", "endpoint.leaderless", { endpoint: url }));
      continue;
    }
    // The user probably omitted --endpoints, which defaults to loopback.
    const advice =
      members.length === 0 && dead.code === "ECONNREFUSED" && isLoopback(url)
        ? "quorate doctor --endpoints=HOST:2379"
        : nextStep(url, dead);
    const level = members.length === 0 ? "problem" : "warning";
    findings.push(finding(level, "endpoint.dead", { endpoint: url, reason: dead.reason }, advice));
  }
  for (const member of members) findings.push(...checkMember(member));
  if (members.some(isClosed)) findings.push(finding("note", "status.denied", {}, "quorate doctor --user=root"));
  const times = members.flatMap(({ status }) => (status === undefined ? [] : [status.tookMs]));
  if (times.length === members.length && times.length > 0) {
    const slowestSeconds = Math.max(...times) / 1000;
    findings.push(finding("good", "member.reachable", { count: times.length, slowestSeconds }));
  }
  return findings;
}

/** Before etcd 3.6, the Status RPC requires the root role. */
const isClosed = ({ endpoint, failure }: MemberReport): boolean =>
  endpoint !== undefined && failure?.code === "PERMISSION_DENIED";

function checkMember(member: MemberReport): readonly Finding[] {
  const { id, peerUrls, endpoint, failure, addresses } = member;
  if (!hasStarted(member)) {
    const values = { id, urls: peerUrls.join(", ") };
    return [finding("warning", "member.unstarted", values, `quorate member remove ${id}`)];
  }
  const name = nameOf(member);
  if (endpoint === undefined) {
    const url = addresses[0]?.url ?? member.clientUrls[0] ?? "";
    const why = failure ?? { code: "UNKNOWN", reason: "" };
    return [finding("problem", "member.dead", { member: name, endpoint: url, reason: why.reason }, nextStep(url, why))];
  }
  const closed =
    failure === undefined || isClosed(member)
      ? []
      : [finding("warning", "member.closed", { member: name, reason: failure.reason })];
  const elsewhere = addresses.flatMap(({ url, failure: dead }) =>
    dead === undefined || url === endpoint
      ? []
      : [finding("warning", "member.elsewhere", { member: name, url, reason: dead.reason })],
  );
  return [...closed, ...elsewhere];
}

export function checkQuorum({ report }: CheckContext): readonly Finding[] {
  const voters = report.members.filter(({ isLearner }) => !isLearner);
  if (voters.length === 0 || report.failure !== undefined) return [];
  const alive = voters.filter(({ endpoint }) => endpoint !== undefined).length;
  const needed = majorityOf(voters.length);
  const counts = { alive, voters: voters.length };
  const findings: Finding[] = [];
  if (alive < needed) {
    findings.push(
      report.leaderId === undefined
        ? finding("problem", "quorum.lost", { ...counts, needed })
        : finding("warning", "quorum.hidden", counts),
    );
  } else if (voters.length === 1) findings.push(finding("note", "quorum.single", {}));
  else if (alive === needed) findings.push(finding("warning", "quorum.bare", counts));
  else findings.push(finding("good", "quorum.safe", { spare: alive - needed }));
  if (voters.length % 2 === 0) {
    const spareNow = voters.length - needed;
    const values = { voters: voters.length, spare: spareNow + 1, spareNow };
    findings.push(
      finding("note", "quorum.even", values, `quorate member add NAME --peer-urls=${examplePeerUrl(report)} --learner`),
    );
  }
  return findings;
}

const majorityOf = (voters: number): number => Math.floor(voters / 2) + 1;

/** Checks that the members' advertised URLs are reachable. */
export function checkAddresses({ report, peerPorts }: CheckContext): readonly Finding[] {
  const { members } = report;
  // All loopback addresses count as one host.
  const machineOf = (url: string): string | undefined => (isLoopback(url) ? "localhost" : hostOf(url));
  const hosts = new Set(members.flatMap(({ peerUrls }) => peerUrls.map(machineOf)));
  const isSpread = hosts.size > 1;
  const findings: Finding[] = [];
  for (const member of members) {
    const name = nameOf(member);
    const { endpoint, clientUrls, peerUrls } = member;
    for (const url of peerUrls.filter((candidate) => isSpread && isLoopback(candidate))) {
      const advice = `quorate member update ${member.id} --peer-urls=${examplePeerUrl(report)}`;
      findings.push(finding("problem", "peer.loopback", { member: name, url }, advice));
    }
    // A member that was reached remotely, or that has remote peers, probably has remote clients.
    const isFar = isSpread || (endpoint !== undefined && !isLoopback(endpoint));
    for (const url of clientUrls.filter((candidate) => isFar && isLoopback(candidate))) {
      findings.push(finding("warning", "client.loopback", { member: name, url }));
    }
    for (const { url, failure } of peerPorts) {
      // A single member needs no peer port, and an unreachable member has its own finding.
      if (failure === undefined || endpoint === undefined || members.length === 1) continue;
      if (!peerUrls.includes(url)) continue;
      findings.push(finding("note", "peer.unreachable", { member: name, url, reason: failure.reason }));
    }
  }
  const isAllOpen = members.some(({ endpoint }) => endpoint !== undefined) && findings.length === 0;
  return isAllOpen ? [finding("good", "port.good", {})] : findings;
}
