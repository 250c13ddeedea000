// Client-side TLS for peer connections: the certificate to present and the verification of the peer.

import { X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import type { ConnectionOptions, TLSSocket } from "node:tls";
import { certificateNames } from "../transport/tls/certificate.ts";
import { checkAllowedNames } from "../transport/tls/client-verifier.ts";
import { certificateRejection } from "../transport/tls/rejection.ts";
import { presentedCertificates, Revocations } from "../transport/tls/revocations.ts";
import type { TlsConfig } from "../transport/tls/tls-context.ts";
import { loadAuthorities, loadKeyPair } from "../transport/tls/tls-files.ts";

export interface PeerClientTls extends ConnectionOptions {
  /** Call it once, after the handshake. Returns the reason if the peer must be rejected although its chain is trusted. */
  readonly verify?: (socket: TLSSocket) => Error | undefined;
}

/** Builds the TLS options for one connection. Reads the files each time, so that rotated certificates take effect. */
export async function peerClientTls(config: TlsConfig): Promise<PeerClientTls> {
  // Rejects if the CRL file is half written. The connection is then retried.
  const revocations = await readRevocations(config);
  const { clientCertFile, clientKeyFile, certFile, keyFile, trustedCaFile, minVersion, maxVersion } = config;
  const hasOwn = clientCertFile !== undefined && clientKeyFile !== undefined;
  const version = (text: string): "TLSv1.2" | "TLSv1.3" => (text === "TLS1.3" ? "TLSv1.3" : "TLSv1.2");
  return {
    ...(hasOwn ? loadKeyPair("peer-client-", clientCertFile, clientKeyFile) : loadKeyPair("peer-", certFile, keyFile)),
    ...(trustedCaFile === undefined
      ? {}
      : { ca: loadAuthorities("peer-", trustedCaFile), allowPartialTrustChain: true }),
    minVersion: version(minVersion ?? "TLS1.2"),
    ...(maxVersion === undefined ? {} : { maxVersion: version(maxVersion) }),
    // Not `checkServerIdentity`: the chain that it receives is linked by name, which lets a peer hide a revoked CA.
    ...(config.isSelfSigned === true
      ? {}
      : { verify: (socket: TLSSocket) => faultOfMember(socket, config, revocations) }),
    // As in etcd, auto-generated certificates provide encryption but no authentication.
    rejectUnauthorized: config.isSelfSigned !== true,
  };
}

/** Checks revocation, and applies the same allowed names to outgoing connections as to incoming ones. */
function faultOfMember(socket: TLSSocket, config: TlsConfig, revocations: Revocations | undefined): Error | undefined {
  const { allowedCommonNames = [], allowedHostnames = [] } = config;
  try {
    const leaf = new X509Certificate(socket.getPeerCertificate().raw);
    const { commonName } = certificateNames(leaf);
    const fault =
      revocations?.check(presentedCertificates(socket)) ??
      checkAllowedNames(leaf, commonName, { allowedCommonNames, allowedHostnames });
    return fault === undefined
      ? undefined
      : new Error(certificateRejection(fault).reason.replace("client", "member's"));
  } catch (cause) {
    return new Error(`failed to verify the member's certificate: ${(cause as Error).message}`, { cause });
  }
}

async function readRevocations({ crlFile, trustedCaFile }: TlsConfig): Promise<Revocations | undefined> {
  if (crlFile === undefined) return undefined;
  return Revocations.load(
    readFileSync(crlFile),
    trustedCaFile === undefined ? undefined : loadAuthorities("peer-", trustedCaFile),
  );
}
