// Exports the expiry times of the listeners' certificates and CAs, both managed and user-provided.
import type { X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import { expiryMsOf } from "../../proto/renewable-certificate.ts";
import type { PrometheusMetrics } from "../lib/metrics/prometheus-metrics.ts";
import { parseCertificates } from "../pki/pki-dir.ts";
import type { TlsConfig, TlsContext } from "../transport/tls/tls-context.ts";

/** Reports what the listener has loaded, which is not what the files contain while a reload fails. */
export function describeCertificates(
  metrics: PrometheusMetrics,
  side: "client" | "peer",
  tls: TlsContext,
  { clientCertFile }: TlsConfig,
): void {
  const parsed = new Map<string, Buffer>();
  const report = (use: string, read: () => Buffer | undefined): void => {
    try {
      const pem = read();
      if (pem === undefined || parsed.get(use) === pem) return;
      const expiryMs = earliestExpiryMs(parseCertificates(pem));
      if (Number.isFinite(expiryMs))
        metrics.gauge("quorate_certificate_expiry_timestamp_seconds", { use }).set(expiryMs / 1000);
      parsed.set(use, pem);
    } catch {
      // A file that is being replaced must not fail the scrape. The previous value stays.
    }
  };
  metrics.beforeScrape(() => {
    report(side, () => tls.secureOptions.cert as Buffer);
    report(`${side}-ca`, () => tls.secureOptions.ca as Buffer | undefined);
    // The peer client certificate is not cached but read for every outgoing connection, so report the file.
    if (clientCertFile !== undefined) report("peer-client", () => readFileSync(clientCertFile));
  });
}

/** The earliest expiry. Of several certificates with one subject only the latest counts: it renews the others. */
function earliestExpiryMs(certificates: readonly X509Certificate[]): number {
  const latest = new Map<string, number>();
  for (const each of certificates) latest.set(each.subject, Math.max(expiryMsOf(each), latest.get(each.subject) ?? 0));
  return Math.min(...latest.values());
}
