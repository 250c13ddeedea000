// Fetches the certificate chain that a URL presents, whether or not this client trusts it.

import { X509Certificate } from "node:crypto";
import { checkServerIdentity, connect, type DetailedPeerCertificate } from "node:tls";
import { withLookupHints } from "../../lib/net/own-address.ts";
import type { TlsOptions } from "../../sdk/index.ts";
import { targetOf } from "./port.ts";

const maxChainLength = 10;

export interface CertificateReport {
  readonly url: string;
  /** Whether the URL is a peer URL. Peers may use a CA that this client does not trust. */
  readonly isPeer: boolean;
  readonly startsAtMs: number;
  readonly endsAtMs: number;
  /** Subject alternative names, such as `DNS:node-1, IP Address:10.0.0.1`. */
  readonly names: string;
  readonly isForHost: boolean;
  /** The chain verification error, or `undefined` if the certificate is trusted. */
  readonly distrust: string | undefined;
  /** The CA certificates of its chain, as far as the server sent them or this client has them. */
  readonly issuers: readonly { readonly name: string; readonly endsAtMs: number }[];
}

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
    ...withLookupHints(target),
    ...given,
    allowPartialTrustChain: ca !== undefined,
    servername: /[a-z]/i.test(host) && !host.includes(":") ? host : "",
    rejectUnauthorized: false,
    // Without ALPN, a member waits for the first request to detect the protocol, and logs a warning if none comes.
    ...(isPeer ? {} : { ALPNProtocols: ["http/1.1", "h2"] }),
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
    return isOpen ? describe(url, host, socket.getPeerCertificate(true), socket.authorizationError, isPeer) : undefined;
  } finally {
    // Flush the last handshake message first; otherwise the member logs a handshake error.
    socket.destroySoon();
  }
}

function describe(
  url: string,
  host: string,
  certificate: DetailedPeerCertificate,
  error: Error | string | null | undefined,
  isPeer: boolean,
): CertificateReport {
  const code = String((error as NodeJS.ErrnoException | undefined)?.code ?? error ?? "");
  // Hostname and expiry errors have their own findings.
  const isTrusted = code === "" || code === "ERR_TLS_CERT_ALTNAME_INVALID" || code === "CERT_HAS_EXPIRED";
  return {
    url,
    isPeer,
    startsAtMs: Date.parse(certificate.valid_from),
    endsAtMs: Date.parse(certificate.valid_to),
    names: certificate.subjectaltname ?? String(certificate.subject?.CN ?? ""),
    isForHost: checkServerIdentity(host, certificate) === undefined,
    distrust: isTrusted ? undefined : code,
    issuers: issuersOf(certificate),
  };
}

function issuersOf(leaf: DetailedPeerCertificate): CertificateReport["issuers"] {
  const chain = [leaf];
  // A root is its own issuer.
  for (let next = leaf.issuerCertificate; next && !chain.includes(next); next = next.issuerCertificate) {
    if (chain.push(next) === maxChainLength) break;
  }
  return chain.slice(1).map(({ subject, fingerprint256, valid_to }) => ({
    name: String(subject?.CN ?? fingerprint256),
    endsAtMs: Date.parse(valid_to),
  }));
}

/** Returns the expiry time of the first certificate in a PEM bundle. */
export function endOfCertificate(certificate: string | Uint8Array | undefined): number | undefined {
  return certificate === undefined ? undefined : Date.parse(new X509Certificate(Buffer.from(certificate)).validTo);
}
