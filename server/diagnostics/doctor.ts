// What is wrong with a cluster, what soon will be, and what to type.
import { type Client, readTls } from "../../sdk/index.ts";
import { type ClusterReport, type ReportOptions, reportCluster } from "./cluster-report.ts";
import { checkAddresses } from "./doctor/addresses.ts";
import { checkCertificates, endOfCertificate, readCertificate } from "./doctor/certificates.ts";
import type { Patient, Surroundings } from "./doctor/check-context.ts";
import { checkFeatureVersion, checkLeader, checkLearners, checkProgress, checkVersions } from "./doctor/consensus.ts";
import { checkClocks, checkDescriptors, checkDisks } from "./doctor/machines.ts";
import { checkAnswers, checkQuorum } from "./doctor/reachability.ts";
import { checkAlarms, checkSpace, checkStorageHealth } from "./doctor/storage.ts";
import type { Finding, Level } from "./finding.ts";
import { connectFailureOf, tryPort } from "./port.ts";

const checks: readonly ((patient: Patient) => readonly Finding[])[] = [
  checkAnswers,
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

/** What a patient's report and addresses tell, the worst first. */
export const judge = (patient: Patient): readonly Finding[] =>
  checks.flatMap((check) => check(patient)).sort((a, b) => order.indexOf(a.level) - order.indexOf(b.level));

/**
 * Examines a cluster from here. One that does not answer has findings too: which address, why, and what to type.
 *
 * @param client Any connection to the cluster, also one that has never come about (`lazy`).
 * @throws As {@link reportCluster}.
 */
export async function examine(client: Client, options: ReportOptions = {}): Promise<readonly Finding[]> {
  const report = await reportCluster(client, options);
  return judge({ report, ...(await readSurroundings(report, options)) });
}

/**
 * What is found at the members' addresses. It seldom changes and costs a connection each, so whoever examines a cluster again and
 * again reads it less often than the report.
 */
export async function readSurroundings(report: ClusterReport, options: ReportOptions = {}): Promise<Surroundings> {
  const { signal, timeoutMs = 3000 } = options;
  const tls = await readTls(options.tls);
  // Where nobody was reached a moment ago, another look would only take its whole time.
  const reached = [...report.members.flatMap(({ addresses }) => addresses), ...report.deadEndpoints].filter(
    ({ failure }) => failure === undefined || connectFailureOf(failure) === undefined,
  );
  const urls = reached.map(({ url }) => url);
  const peers = report.members
    .filter(({ addresses }) => addresses.some(({ url }) => urls.includes(url)))
    .flatMap(({ id, peerUrls }) => peerUrls.map((url) => ({ memberId: id, url })));
  const read = (url: string, isPeer: boolean) => readCertificate(url, { tls, signal, timeoutMs, isPeer });
  const [visits, shown] = await Promise.all([
    Promise.all(
      peers.map(async (peer) => {
        const certificate = await read(peer.url, true);
        // Whoever shows a certificate is there. A member with TLS takes a bare connection for a fault.
        const failure = certificate === undefined ? await tryPort(peer.url, { signal, timeoutMs }) : undefined;
        return { ...peer, certificate, failure };
      }),
    ),
    Promise.all(urls.map((url) => read(url, false))),
  ]);
  signal?.throwIfAborted();
  const certificates = [...shown, ...visits.map(({ certificate }) => certificate)];
  return {
    peerPorts: visits,
    certificates: certificates.filter((certificate) => certificate !== undefined),
    trustsAnybody: tls?.rejectUnauthorized === false,
    ownCertificateEndsAtMs: endOfCertificate(tls?.cert),
  };
}
