// Fetches and checks the members' TLS certificates.
import { X509Certificate } from "node:crypto";
import { checkServerIdentity, connect, type PeerCertificate } from "node:tls";
import type { TlsOptions } from "../../../sdk/index.ts";
import { type Finding, finding } from "../finding.ts";
import { targetOf } from "../port.ts";
import type { CertificateReport, CheckContext } from "./check-context.ts";

const dayMs = 24 * 3600 * 1000;
const daysMin = 30;

export interface CertificateOptions {
  readonly tls: TlsOptions | undefined;
  readonly signal: AbortSignal | undefined;
  readonly timeoutMs: number;
  readonly isPeer: boolean;
}

/** Returns the certificate presented at a URL, or `undefined` for a plaintext URL or a failed handshake. */
export async function readCertificate(
  url: string,
  { tls = {}, signal, timeoutMs, isPeer }: CertificateOptions,
): Promise<CertificateReport | undefined> {
  const target = targetOf(url);
  if (!/^(https|unixs):/.test(url) || target === undefined) return undefined;
  const host = tls.serverName ?? ("host" in target ? target.host : "localhost");
  const { ca, cert, key, passphrase } = tls;
  const given = Object.fromEntries(
    Object.entries({ ca, cert, key, passphrase }).filter(([, value]) => value !== undefined),
  );
  // Accept any certificate, so that verification errors can be reported as findings.
  const socket = connect({
    ...target,
    ...given,
    allowPartialTrustChain: ca !== undefined,
    servername: /[a-z]/i.test(host) && !host.includes(":") ? host : "",
    rejectUnauthorized: false,
  });
  const limit = AbortSignal.timeout(timeoutMs);
  try {
    const isOpen = await new Promise<boolean>((resolve) => {
      socket.on("secureConnect", () => resolve(true));
      socket.on("error", () => resolve(false));
      const giveUp = (): void => resolve(false);
      limit.addEventListener("abort", giveUp);
      signal?.addEventListener("abort", giveUp);
      socket.on("close", () => signal?.removeEventListener("abort", giveUp));
    });
    return isOpen ? describe(url, host, socket.getPeerCertificate(), socket.authorizationError, isPeer) : undefined;
  } finally {
    // Flush the last handshake message first; otherwise the member logs a handshake error.
    socket.destroySoon();
  }
}

function describe(
  url: string,
  host: string,
  certificate: PeerCertificate,
  error: Error | string | null | undefined,
  isPeer: boolean,
): CertificateReport {
  const code = String((error as NodeJS.ErrnoException | undefined)?.code ?? error ?? "");
  // Hostname and expiry errors have their own findings.
  const isTrusted = code === "" || code === "ERR_TLS_CERT_ALTNAME_INVALID" || code === "CERT_HAS_EXPIRED";
  return {
    url,
    isPeer,
    endsAtMs: Date.parse(certificate.valid_to),
    names: certificate.subjectaltname ?? String(certificate.subject?.CN ?? ""),
    isForHost: checkServerIdentity(host, certificate) === undefined,
    distrust: isTrusted ? undefined : code,
  };
}

/** Returns the expiry time of the first certificate in a PEM bundle. */
export function endOfCertificate(certificate: string | Uint8Array | undefined): number | undefined {
  return certificate === undefined ? undefined : Date.parse(new X509Certificate(Buffer.from(certificate)).validTo);
}

const dateOf = (ms: number): string => new Date(ms).toISOString().slice(0, 10);

export function checkCertificates(context: CheckContext): readonly Finding[] {
  const { report, certificates, skipsVerification, ownCertificateEndsAtMs } = context;
  const daysLeft = (endsAtMs: number): number => Math.floor((endsAtMs - report.atMs) / dayMs);
  const findings = certificates.flatMap(({ url, isPeer, endsAtMs, names, isForHost, distrust }) => {
    const days = daysLeft(endsAtMs);
    const date = dateOf(endsAtMs);
    // With --peer-auto-tls, certificates are self-signed and peers do not verify hostnames.
    const isAutomatic = isPeer && distrust === "DEPTH_ZERO_SELF_SIGNED_CERT";
    return [
      ...(days < 0 ? [finding("problem", "certificate.expired", { url, date })] : []),
      ...(days >= 0 && days < daysMin ? [finding("warning", "certificate.expiring", { url, date, days })] : []),
      ...(isForHost ? [] : [finding(isAutomatic ? "note" : "problem", "certificate.name", { url, names })]),
      // Peers may use a CA that clients do not trust.
      ...(distrust === undefined || isPeer
        ? []
        : [
            finding(
              skipsVerification ? "note" : "problem",
              "certificate.untrusted",
              { url, reason: distrust },
              "quorate doctor --cacert=CA.PEM",
            ),
          ]),
    ];
  });
  const ownDays = ownCertificateEndsAtMs === undefined ? daysMin : daysLeft(ownCertificateEndsAtMs);
  if (ownCertificateEndsAtMs !== undefined && ownDays < daysMin) {
    const values = { date: dateOf(ownCertificateEndsAtMs), days: ownDays };
    findings.push(finding("warning", "certificate.own", values));
  }
  const [first] = [...certificates].sort((a, b) => a.endsAtMs - b.endsAtMs);
  if (findings.length > 0 || first === undefined) return findings;
  return [finding("good", "certificate.good", { url: first.url, date: dateOf(first.endsAtMs) })];
}
