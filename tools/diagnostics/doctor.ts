// Cluster health checks. Each finding may include a command that fixes the problem.

import { systemClock } from "../../lib/time/system-clock.ts";
import { sleep } from "../../lib/time/timers.ts";
import { readTls } from "../../sdk/for-recipes.ts";
import type { Client } from "../../sdk/index.ts";
import { type ClusterReport, type MemberReport, type ReportOptions, reportCluster } from "./cluster-report.ts";
import { checkCaRotation } from "./doctor/ca-rotation.ts";
import { checkCertificates, checkRecoveryKey } from "./doctor/certificates.ts";
import type { CheckContext, EndpointProbes } from "./doctor/check-context.ts";
import { checkFeatureVersion, checkLeader, checkLearners, checkProgress, checkVersions } from "./doctor/consensus.ts";
import { checkClocks, checkDescriptors, checkDisks } from "./doctor/machines.ts";
import { checkMoves, movesOf } from "./doctor/moves.ts";
import { checkAddresses, checkContexts, checkPeerLinks } from "./doctor/network.ts";
import { checkPrefixQuotas } from "./doctor/prefix-quotas.ts";
import { checkQuorum } from "./doctor/quorum.ts";
import { checkReachability } from "./doctor/reachability.ts";
import {
  checkBackupLocation,
  checkBackups,
  checkCorruption,
  checkRepairs,
  checkSpace,
  checkStorageHealth,
} from "./doctor/storage.ts";
import { checkUserShares } from "./doctor/user-shares.ts";
import { checkWorkloads } from "./doctor/workloads.ts";
import type { Finding, Level } from "./finding.ts";
import { connectFailureOf, tryPort } from "./port.ts";
import { endOfCertificate, readCertificate } from "./read-certificate.ts";

const checks: readonly ((context: CheckContext) => readonly Finding[])[] = [
  checkReachability,
  checkMoves,
  checkQuorum,
  checkLeader,
  checkPeerLinks,
  checkProgress,
  checkLearners,
  checkVersions,
  checkFeatureVersion,
  checkStorageHealth,
  checkCorruption,
  checkRepairs,
  checkSpace,
  checkPrefixQuotas,
  checkUserShares,
  checkBackups,
  checkBackupLocation,
  checkRecoveryKey,
  checkDisks,
  checkClocks,
  checkDescriptors,
  checkAddresses,
  checkContexts,
  checkCertificates,
  checkCaRotation,
];

/** Findings that a member's start or stop, or one large read, also causes briefly. They are reported only if a second sample agrees. */
const transientCodes: readonly Finding["code"][] = [
  "peer.partitioned",
  "peer.oneWay",
  "member.hidden",
  "member.moved",
  "quorum.moved",
  "user.exhausted",
  "user.low",
];
/** Longer than the maximum backoff of a peer connection. */
const confirmAfterMs = 1500;

const order: readonly Level[] = ["problem", "warning", "note", "good"];

export const bySeverity = (a: Finding, b: Finding): number => order.indexOf(a.level) - order.indexOf(b.level);

/** Runs all checks and returns the findings, most severe first. */
export const evaluateChecks = (context: CheckContext): readonly Finding[] =>
  checks.flatMap((check) => check(context)).sort(bySeverity);

/**
 * Checks a cluster from this host. An unreachable cluster yields findings, not an error.
 *
 * @param client A client for the cluster. It need not be connected (`lazy`).
 * @throws The same errors as {@link reportCluster}.
 */
export async function runDoctor(
  client: Client,
  options: ReportOptions = {},
  findWorkloadProblems = (): Promise<readonly Finding[]> => checkWorkloads(client, options),
): Promise<readonly Finding[]> {
  const sample = async (): Promise<readonly Finding[]> => {
    const report = await reportCluster(client, options);
    const findings = evaluateChecks({ report, ...(await probeEndpoints(report, options)) });
    // A cluster with a problem may be unable to serve reads, and its findings must not wait for them.
    if (report.leaderId === undefined || findings.some(({ level }) => level === "problem")) return findings;
    return [...findings, ...(await findWorkloadProblems())].sort(bySeverity);
  };
  const findings = await sample();
  if (!findings.some(({ code }) => transientCodes.includes(code))) return findings;
  await sleep(systemClock, confirmAfterMs, options.signal);
  options.signal?.throwIfAborted();
  return sample();
}

/**
 * Probes the members' peer ports and certificates. Each probe needs a connection and the results rarely change, so
 * pollers should call this less often than {@link reportCluster}.
 */
export async function probeEndpoints(report: ClusterReport, options: ReportOptions = {}): Promise<EndpointProbes> {
  const { signal, timeoutMs = 3000 } = options;
  const tls = await readTls(options.tls);
  // Skip the URLs that were just unreachable; they would only time out again.
  const reached = [...report.members.flatMap(({ addresses }) => addresses), ...report.deadEndpoints].filter(
    ({ failure }) => failure === undefined || connectFailureOf(failure) === undefined,
  );
  const urls = reached.map(({ url }) => url);
  // Probing a peer port makes the member log a warning. Skip the probe if the member's metrics report its certificates
  // and the other members are connected to it.
  const isProven = ({ id, metrics }: MemberReport): boolean =>
    (metrics?.certificates.length ?? 0) > 0 &&
    !movesOf(report).has(id) &&
    !report.members.some(({ metrics: other }) => other?.peers?.known.includes(id) && !other.peers.active.includes(id));
  const peers = report.members
    .filter((member) => !isProven(member))
    .filter(({ addresses }) => addresses.some(({ url }) => urls.includes(url)))
    .flatMap(({ id, peerUrls }) => peerUrls.map((url) => ({ memberId: id, url })));
  const read = (url: string, isPeer: boolean) => readCertificate(url, { tls, signal, timeoutMs, isPeer });
  const [probes, shown] = await Promise.all([
    Promise.all(
      peers.map(async (peer) => {
        const certificate = await read(peer.url, true);
        // A certificate proves that the port is open, and a bare TCP probe would make a TLS member log an error.
        const failure = certificate === undefined ? await tryPort(peer.url, { signal, timeoutMs }) : undefined;
        return { ...peer, certificate, failure };
      }),
    ),
    Promise.all(urls.map((url) => read(url, false))),
  ]);
  signal?.throwIfAborted();
  const certificates = [...shown, ...probes.map(({ certificate }) => certificate)];
  return {
    peerPorts: probes,
    certificates: certificates.filter((certificate) => certificate !== undefined),
    skipsVerification: tls?.rejectUnauthorized === false,
    ownCertificateEndsAtMs: endOfCertificate(tls?.cert),
  };
}
