// Checks that the client's endpoints and the members are reachable, and names the cause if they are not.

import type { AddressReport, ClusterReport, MemberReport } from "../cluster-report.ts";
import { type Finding, finding } from "../finding.ts";
import { isTlsFailure, withOtherScheme } from "../port.ts";
import { clusterCommand, endpointsFlag, replacementOf } from "./advice.ts";
import { type CheckContext, isLocalOnlyUrl, isLoginFailure, isRunning, nameOf } from "./check-context.ts";
import { movesOf } from "./moves.ts";

const asRoot = "quorate doctor --user=root";

/** A member has no name or client URLs until its first start. */
const hasStarted = ({ name, clientUrls, endpoint }: MemberReport): boolean =>
  name !== "" || clientUrls.length > 0 || endpoint !== undefined;

export function checkReachability(context: CheckContext): readonly Finding[] {
  const { report } = context;
  const { members, deadEndpoints, failure } = report;
  // Suggest logging in only if there is a leader, because login requires one.
  const isLeaderMissed = deadEndpoints.some(({ isLeaderless }) => isLeaderless);
  const rejections = [
    ...(isLeaderMissed ? [] : [failure]),
    ...deadEndpoints.filter(({ isLeaderless }) => !isLeaderless).map(({ failure: dead }) => dead),
  ];
  if (members.length === 0 && rejections.some((rejection) => rejection !== undefined && isLoginFailure(rejection))) {
    const isUnknown = rejections.some((rejection) => rejection?.code === "AUTH_FAILED");
    return [finding("problem", isUnknown ? "login.failed" : "login.missing", {}, asRoot)];
  }
  const findings: Finding[] = [];
  // Omit the generic finding if an endpoint has a more specific error.
  const isExplained = deadEndpoints.some(({ failure: dead }) => dead !== undefined);
  if (failure !== undefined && !isExplained) {
    findings.push(
      members.length > 0 && members.every(({ isLearner }) => isLearner)
        ? finding("problem", "endpoint.learner", { endpoint: members[0]?.endpoint ?? "" })
        : finding("problem", "cluster.unreachable", { reason: failure.reason }),
    );
  }
  for (const address of deadEndpoints) findings.push(...checkEndpoint(context, address));
  for (const member of members) findings.push(...checkMember(context, member));
  if (members.some(isClosed)) findings.push(finding("note", "status.denied", {}, asRoot));
  const times = members.flatMap(({ status }) => (status === undefined ? [] : [status.tookMs]));
  if (times.length === members.length && times.length > 0) {
    const slowestSeconds = Math.max(...times) / 1000;
    findings.push(finding("good", "member.reachable", { count: times.length, slowestSeconds }));
  }
  return findings;
}

/** Checks a URL that could not be attributed to a member. */
function checkEndpoint(context: CheckContext, address: AddressReport): readonly Finding[] {
  const { report } = context;
  const { url: endpoint, failure, isLeaderless, metrics, version } = address;
  if (failure === undefined) return [];
  const { code, reason } = failure;
  if (code === "OTHER_CLUSTER") return [finding("problem", "endpoint.foreign", { endpoint })];
  if (code === "REPAIRING") return [finding("problem", "member.repairing", { member: endpoint, reason })];
  if (isLeaderless) {
    const missing = metrics?.peers?.known.filter((id) => !metrics.peers?.active.includes(id)) ?? [];
    const values = { endpoint, count: missing.length, peers: metrics?.peers?.known.length ?? 0 };
    return [
      finding("problem", "endpoint.leaderless", { endpoint }),
      ...(missing.length === 0 ? [] : [finding("note", "endpoint.peers", values)]),
    ];
  }
  if (isTlsFailure(failure)) return checkTls(context, address);
  const level = report.members.length === 0 ? "problem" : "warning";
  if (code === "STARTING") return [finding(level, "member.starting", { member: endpoint })];
  if (code === "ERR_NO_ANSWER") return [finding(level, "member.unresponsive", { member: endpoint })];
  if (metrics?.isLearner) return [finding(level, "endpoint.learner", { endpoint })];
  if (version !== undefined) return [finding(level, "member.closed", { member: endpoint, reason })];
  // The user probably omitted --endpoints, which defaults to loopback.
  const isDefault = code === "ECONNREFUSED" && report.endpoints.length === 1 && isLocalOnlyUrl(endpoint);
  return [
    finding(level, "endpoint.dead", { endpoint, reason }),
    ...(isDefault && report.members.length === 0 ? [finding("note", "endpoint.default", {})] : []),
  ];
}

/** Explains why the TLS settings of a running member and of this client do not match. */
function checkTls({ report, certificates }: CheckContext, { url, failure }: AddressReport): readonly Finding[] {
  const { code = "", reason = "" } = failure ?? {};
  if (code === "TLS_CLOCK") return [finding("problem", "clock.tls", { url, reason })];
  if (code === "TLS_CLIENT_REJECTED") return [finding("problem", "tls.clientRejected", { url, reason })];
  if (code === "TLS_SERVER_REJECTED") {
    // The certificate check is more specific.
    const isRead = certificates.some((certificate) => certificate.url === url);
    return isRead ? [] : [finding("problem", "certificate.untrusted", { url, reason })];
  }
  const corrected = withOtherScheme(url);
  if (!report.endpoints.includes(url)) return [finding("problem", "tls.advertisedScheme", { url, corrected })];
  const mismatched = [...report.deadEndpoints, ...report.members.flatMap(({ addresses }) => addresses)]
    .filter((address) => address.failure?.code === code)
    .map((address) => address.url);
  const endpoints = report.endpoints.map((given) => (mismatched.includes(given) ? withOtherScheme(given) : given));
  return [finding("problem", "tls.scheme", { url, corrected }, `quorate doctor ${endpointsFlag(endpoints)}`)];
}

/** Before etcd 3.6, the Status RPC requires the root role. */
const isClosed = ({ endpoint, failure }: MemberReport): boolean =>
  endpoint !== undefined && failure?.code === "PERMISSION_DENIED";

/** A running member without a status is only a warning as long as another member serves this client. */
const missingStatusLevel = ({ members }: ClusterReport): Finding["level"] =>
  members.some((member) => member.status !== undefined || isClosed(member)) ? "warning" : "problem";

function checkMember(context: CheckContext, member: MemberReport): readonly Finding[] {
  const { report } = context;
  const { id, peerUrls, endpoint, failure, addresses, metrics } = member;
  const name = nameOf(member);
  if (!hasStarted(member)) {
    // A new member publishes its name after it has caught up.
    if (isRunning(report, member)) return [finding("warning", "member.starting", { member: name })];
    const advice = report.leaderId === undefined ? undefined : clusterCommand(report, `member remove ${id}`);
    return [finding("warning", "member.unstarted", { id, urls: peerUrls.join(", ") }, advice)];
  }
  if (endpoint === undefined) return checkUnreachable(context, member);
  const findings = addresses.flatMap(({ url, failure: dead }) => {
    if (dead === undefined || url === endpoint) return [];
    if (isTlsFailure(dead)) return checkTls(context, { url, failure: dead });
    return [finding("warning", "member.elsewhere", { member: name, url, reason: dead.reason })];
  });
  // A learner or a member without a leader cannot process a login. Other checks report both from their metrics.
  if (failure === undefined || isClosed(member) || metrics?.isLeaderless) return findings;
  const level = missingStatusLevel(report);
  if (failure.code === "STARTING") return [...findings, finding(level, "member.starting", { member: name })];
  if (member.isLearner && metrics !== undefined) return findings;
  return [...findings, finding(level, "member.closed", { member: name, reason: failure.reason })];
}

function checkUnreachable(context: CheckContext, member: MemberReport): readonly Finding[] {
  const { report } = context;
  const { failure = { code: "UNKNOWN", reason: "" }, addresses, clientUrls, id, isLearner } = member;
  const url = addresses[0]?.url ?? clientUrls[0] ?? "";
  const values = { member: nameOf(member), endpoint: url, reason: failure.reason };
  if (failure.code === "REPAIRING")
    return [finding("problem", "member.repairing", { member: values.member, reason: failure.reason })];
  if (movesOf(report).has(id)) return [];
  if (isTlsFailure(failure)) return checkTls(context, { url, failure });
  if (isRunning(report, member)) return [finding(missingStatusLevel(report), "member.hidden", values)];
  if (failure.code === "ERR_NO_ANSWER") return [finding("problem", "member.unresponsive", { member: values.member })];
  if (isLearner && report.leaderId !== undefined)
    return [finding("warning", "learner.dead", values, clusterCommand(report, `member remove ${id}`))];
  return [finding("problem", "member.dead", values), ...suggestReplacement(report, member)];
}

/** A separate finding, because the command is destructive and most members only need to be started. */
function suggestReplacement(report: ClusterReport, member: MemberReport): readonly Finding[] {
  const voters = report.members.filter(({ isLearner }) => !isLearner);
  // If the cluster has a leader without a reachable majority, some unreachable members are running.
  const hasQuorum = voters.filter((voter) => isRunning(report, voter)).length > voters.length / 2;
  const replacement = hasQuorum ? replacementOf(report, member) : undefined;
  if (replacement === undefined) return [];
  const { advice, canJoin } = replacement;
  return [finding("note", canJoin ? "member.rejoin" : "member.replace", { member: nameOf(member) }, advice)];
}
