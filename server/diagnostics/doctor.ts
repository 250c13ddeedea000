// Cluster health checks. Each finding may include a command that fixes the problem.
import { type Client, readTls } from "../../sdk/index.ts";
import { type ClusterReport, type ReportOptions, reportCluster } from "./cluster-report.ts";
import { checkCertificates, endOfCertificate, readCertificate } from "./doctor/certificates.ts";
import type { CheckContext, EndpointProbes } from "./doctor/check-context.ts";
import { checkFeatureVersion, checkLeader, checkLearners, checkProgress, checkVersions } from "./doctor/consensus.ts";
import { checkClocks, checkDescriptors, checkDisks } from "./doctor/machines.ts";
import { checkAddresses, checkQuorum, checkReachability } from "./doctor/reachability.ts";
import { checkAlarms, checkSpace, checkStorageHealth } from "./doctor/storage.ts";
import type { Finding, Level } from "./finding.ts";
import { connectFailureOf, tryPort } from "./port.ts";

const checks: readonly ((context: CheckContext) => readonly Finding[])[] = [
  checkReachability,
  checkQuorum,
  checkLeader,
  checkProgress,
  checkLearners,
  checkVersions,
  checkFeatureVersion,
  checkStorageHealth,
  checkAlarms,
  checkSpace,
  checkDisks,
  checkClocks,
  checkDescriptors,
  checkAddresses,
  checkCertificates,
];

const order: readonly Level[] = ["problem", "warning", "note", "good"];

/** Runs all checks and returns the findings, most severe first. */
export const judge = (context: CheckContext): readonly Finding[] =>
  checks.flatMap((check) => check(context)).sort((a, b) => order.indexOf(a.level) - order.indexOf(b.level));

/**
 * Checks a cluster from this host. An unreachable cluster yields findings, not an error.
 *
 * @param client A client for the cluster. It need not be connected (`lazy`).
 * @throws The same errors as {@link reportCluster}.
 */
export async function examine(client: Client, options: ReportOptions = {}): Promise<readonly Finding[]> {
  const report = await reportCluster(client, options);
  return judge({ report, ...(await probeEndpoints(report, options)) });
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
  const peers = report.members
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
