// Resolves the certificate of the client or peer listener: the configured one, or a self-signed one that is stored in
// the data directory.
import { join } from "node:path";
import type { AutoTls, TlsConfig } from "../config.ts";
import { StartError } from "../datadir/identity.ts";
import type { Clock } from "../lib/clock.ts";
import { parseListenUrl } from "../transport/listen-url.ts";
import { loadOrCreateSelfSigned } from "../transport/tls/self-signed.ts";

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
  try {
    const files = await loadOrCreateSelfSigned(join(dir, `${side}-certificate`), {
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

function hostsOf(urls: readonly string[]): readonly string[] {
  const hosts = urls
    .map((url) => parseListenUrl(url).target)
    .map((target) => (target.kind === "tcp" ? target.host : ""));
  return [...new Set(hosts.filter((host) => host !== ""))];
}
