// TLS between members, seen from the one that calls: which certificate it shows and whom it believes.
import { X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import {
  type ConnectionOptions,
  checkServerIdentity,
  type DetailedPeerCertificate,
  type PeerCertificate,
} from "node:tls";
import type { TlsConfig } from "../config.ts";
import { certificateNames } from "../transport/tls/certificate.ts";
import { faultOfNames } from "../transport/tls/client-verifier.ts";
import { certificateRefusal } from "../transport/tls/refusal.ts";
import { Revocations } from "../transport/tls/revocations.ts";

/** Options for a call, read anew from the files, so that a replaced certificate is used from the next call on. */
export function peerClientTls(config: TlsConfig): ConnectionOptions {
  const { clientCertFile, clientKeyFile, certFile, keyFile, trustedCaFile, minVersion, maxVersion } = config;
  const hasOwn = clientCertFile !== undefined && clientKeyFile !== undefined;
  const version = (text: string): "TLSv1.2" | "TLSv1.3" => (text === "TLS1.3" ? "TLSv1.3" : "TLSv1.2");
  return {
    cert: readFileSync(hasOwn ? clientCertFile : certFile),
    key: readFileSync(hasOwn ? clientKeyFile : keyFile),
    ...(trustedCaFile === undefined ? {} : { ca: readFileSync(trustedCaFile), allowPartialTrustChain: true }),
    minVersion: version(minVersion ?? "TLS1.2"),
    ...(maxVersion === undefined ? {} : { maxVersion: version(maxVersion) }),
    checkServerIdentity: (host, certificate) =>
      checkServerIdentity(host, certificate) ?? faultOfMember(certificate, config),
    // A certificate that a member made itself proves nothing, here as in etcd: it only encrypts.
    rejectUnauthorized: config.isSelfSigned !== true,
  };
}

/** Names that may call may be called, and no others. */
function faultOfMember(certificate: PeerCertificate, config: TlsConfig): Error | undefined {
  const { allowedCommonNames = [], allowedHostnames = [] } = config;
  try {
    const { raw } = certificate;
    const { commonName } = certificateNames(raw);
    const fault =
      readRevocations(config)?.check(chainOf(certificate)) ??
      faultOfNames(new X509Certificate(raw), commonName, { allowedCommonNames, allowedHostnames });
    return fault === undefined ? undefined : new Error(certificateRefusal(fault).reason.replace("client", "member's"));
  } catch (cause) {
    // Node.js does not catch what this callback throws. The CRL file may be half written; the connection is retried.
    return new Error(`failed to verify the member's certificate: ${(cause as Error).message}`, { cause });
  }
}

function readRevocations({ crlFile, trustedCaFile }: TlsConfig): Revocations | undefined {
  if (crlFile === undefined) return undefined;
  return new Revocations(readFileSync(crlFile), trustedCaFile === undefined ? undefined : readFileSync(trustedCaFile));
}

/** `checkServerIdentity` receives the certificate with its issuers; a root is its own issuer. */
function chainOf(leaf: PeerCertificate): X509Certificate[] {
  const chain = new Set<Partial<DetailedPeerCertificate> & PeerCertificate>([leaf]);
  for (const { issuerCertificate } of chain) if (issuerCertificate !== undefined) chain.add(issuerCertificate);
  return [...chain].map(({ raw }) => new X509Certificate(raw));
}
