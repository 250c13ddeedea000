// Checks the TLS certificates of the members and of this client.
import { type Finding, finding } from "../finding.ts";
import { type CheckContext, nameOf } from "./check-context.ts";
import { clusterTimeMs } from "./machines.ts";

const dayMs = 24 * 3600 * 1000;
const warningDays = 30;
const problemDays = 7;

const dateOf = (ms: number): string => new Date(ms).toISOString().slice(0, 10);

/** The server flag for each `use` label of the expiry metric. */
const fileFlags: { readonly [use: string]: string } = {
  client: "--cert-file",
  peer: "--peer-cert-file",
  "peer-client": "--peer-client-cert-file",
  "client-ca": "--trusted-ca-file",
  "peer-ca": "--peer-trusted-ca-file",
};

export const checkRecoveryKey = ({ report }: CheckContext): readonly Finding[] =>
  report.members.some(({ metrics }) => metrics?.lacksRecoveryKey) ? [finding("warning", "backup.noCas", {})] : [];

/**
 * Merges the clients that the members report. A member to which a client has not connected reports it without an address.
 *
 * @param keyOf Identifies a client's certificate, apart from the address.
 */
export function distinctClients<T extends { readonly address: string }>(
  clients: readonly T[],
  keyOf: (client: T) => string,
): T[] {
  const located = new Set(clients.filter(({ address }) => address !== "").map(keyOf));
  const kept = clients.filter((client) => client.address !== "" || !located.has(keyOf(client)));
  return [...new Map(kept.map((client) => [`${client.address} ${keyOf(client)}`, client])).values()];
}

export function checkCertificates(context: CheckContext): readonly Finding[] {
  const { report, certificates, skipsVerification, ownCertificateEndsAtMs } = context;
  const addresses = [...report.deadEndpoints, ...report.members.flatMap((member) => member.addresses)];
  // Validity cannot be judged until the clocks agree.
  if (addresses.some(({ failure }) => failure?.code === "TLS_CLOCK")) return [];
  const findings: Finding[] = [];
  /** Returns `undefined` if the expiry is too distant to report. */
  const expiryOf = (endsAtMs: number, nowMs = report.atMs) => {
    const leftSeconds = (endsAtMs - nowMs) / 1000;
    const days = Math.floor((endsAtMs - nowMs) / dayMs);
    const level = days < problemDays ? "problem" : "warning";
    const values = { date: dateOf(endsAtMs), days, leftSeconds };
    return days < warningDays ? ({ level, isOver: leftSeconds < 0, values } as const) : undefined;
  };
  for (const { url, isPeer, endsAtMs, names, isForHost, distrust } of certificates) {
    const expiry = expiryOf(endsAtMs);
    const code = expiry?.isOver ? "certificate.expired" : "certificate.expiring";
    if (expiry !== undefined) findings.push(finding(expiry.level, code, { url, ...expiry.values }));
    // With --peer-auto-tls, certificates are self-signed and peers do not verify hostnames.
    const isAutomatic = isPeer && distrust === "DEPTH_ZERO_SELF_SIGNED_CERT";
    if (!isForHost) findings.push(finding(isAutomatic ? "note" : "problem", "certificate.name", { url, names }));
    // Peers may use a CA that clients do not trust.
    if (distrust !== undefined && !isPeer)
      findings.push(
        finding(skipsVerification ? "note" : "problem", "certificate.untrusted", { url, reason: distrust }),
      );
  }
  // Members share their CAs; report each one once.
  const issuers = new Map(certificates.flatMap((one) => one.issuers).map((ca) => [`${ca.name} ${ca.endsAtMs}`, ca]));
  for (const { name, endsAtMs } of issuers.values()) {
    const expiry = expiryOf(endsAtMs);
    const code = expiry?.isOver ? "certificate.caExpired" : "certificate.caExpiring";
    if (expiry !== undefined) findings.push(finding(expiry.level, code, { name, ...expiry.values }));
  }
  // A handshake does not show the CAs that a member trusts, and the peer port may be unreachable from this host.
  const seen = [...certificates, ...issuers.values()].map(({ endsAtMs }) => endsAtMs);
  for (const member of report.members) {
    for (const { use, endsAtMs } of member.metrics?.certificates ?? []) {
      const expiry = seen.includes(endsAtMs) ? undefined : expiryOf(endsAtMs);
      const values = { member: nameOf(member), flag: fileFlags[use] ?? use, date: dateOf(endsAtMs) };
      if (expiry !== undefined) findings.push(finding(expiry.level, "certificate.file", values));
    }
  }
  const clients = report.members.flatMap(({ metrics }) => metrics?.clientCertificates ?? []);
  for (const { user, address, endsAtMs } of distinctClients(clients, (one) => `${one.user} ${one.endsAtMs}`)) {
    const level = expiryOf(endsAtMs)?.level ?? "warning";
    const values = { user: JSON.stringify(user), address, date: dateOf(endsAtMs) };
    findings.push(finding(level, address === "" ? "certificate.issued" : "certificate.client", values));
  }
  const originals = report.members.flatMap(({ metrics }) => metrics?.originalCertificates ?? []);
  for (const [user, endsAtMs] of new Map(originals.map(({ user, endsAtMs }) => [user, endsAtMs])))
    findings.push(finding("note", "certificate.original", { user: JSON.stringify(user), date: dateOf(endsAtMs) }));
  const own =
    ownCertificateEndsAtMs === undefined ? undefined : expiryOf(ownCertificateEndsAtMs, clusterTimeMs(report));
  if (own?.isOver) findings.push(finding("problem", "certificate.ownExpired", own.values));
  else if (own !== undefined) findings.push(finding("warning", "certificate.own", own.values));
  const [first] = [...certificates].sort((a, b) => a.endsAtMs - b.endsAtMs);
  if (findings.length > 0 || first === undefined) return findings;
  return [finding("good", "certificate.good", { url: first.url, date: dateOf(first.endsAtMs) })];
}
