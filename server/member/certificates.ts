// Resolves the certificate of the client or peer listener: the configured one, or a self-signed one that is stored in
// the data directory.

import { join } from "node:path";
import type { Clock } from "../../lib/time/clock.ts";
import type { AutoTls } from "../config.ts";
import { dataFiles } from "../lib/data-files.ts";
import type { MemberContext } from "../lifecycle/context.ts";
import { StartError } from "../lifecycle/datadir/identity.ts";
import { tcpTargetsOf } from "../transport/listen-url.ts";
import { loadOrCreateSelfSigned } from "../transport/tls/self-signed.ts";
import { type TlsConfig, TlsContext } from "../transport/tls/tls-context.ts";
import { loadKeyPair } from "../transport/tls/tls-files.ts";
import { describeCertificates } from "./certificate-metrics.ts";

/** @throws StartError if the self-signed certificate cannot be created or read. */
export async function certificatesOf(
  tls: TlsConfig | AutoTls | undefined,
  dir: string,
  side: "client" | "peer",
  listenUrls: readonly string[],
  clock: Clock,
): Promise<TlsConfig | undefined> {
  if (tls === undefined || "certFile" in tls) return tls;
  const { validYears, ...versions } = tls;
  const { name } = side === "client" ? dataFiles.clientCertificate : dataFiles.peerCertificate;
  try {
    const files = await loadOrCreateSelfSigned(join(dir, name), {
      hosts: hostsOf(listenUrls),
      validYears,
      nowMs: clock.wallMs(),
    });
    return { ...files, ...versions, isSelfSigned: true };
  } catch (cause) {
    throw new StartError(`failed to create a self-signed certificate in ${dir}: ${(cause as Error).message}`, {
      cause,
    });
  }
}

/** Loads the files of a listener, which are then watched until the member stops. */
export async function openTls(
  { env, logger, metrics, parts }: MemberContext,
  side: "client" | "peer",
  certificates: TlsConfig | undefined,
): Promise<TlsContext | undefined> {
  if (certificates === undefined) return undefined;
  const flagPrefix = side === "peer" ? "peer-" : "";
  const { clientCertFile, clientKeyFile } = certificates;
  let tls: TlsContext;
  try {
    // Otherwise these files would first be read when a peer is dialed.
    if (clientCertFile !== undefined && clientKeyFile !== undefined)
      loadKeyPair(`${flagPrefix}client-`, clientCertFile, clientKeyFile);
    tls = await TlsContext.open({ ...certificates, flagPrefix }, env.clock, logger);
  } catch (cause) {
    throw new StartError((cause as Error).message, { cause });
  }
  parts.add(() => tls.close());
  describeCertificates(metrics, side, tls, certificates);
  return tls;
}

function hostsOf(urls: readonly string[]): readonly string[] {
  const hosts = tcpTargetsOf(urls).map(({ host }) => host);
  return [...new Set(hosts.filter((host) => host !== ""))];
}
