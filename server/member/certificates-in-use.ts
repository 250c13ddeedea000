// Exports the client certificates of open connections that expire soon. Such a client works until it reconnects, so
// nothing else shows that it is about to be locked out.
import type { X509Certificate } from "node:crypto";
import type { Socket } from "node:net";
import { renewalTtlMsOf } from "../../sdk/internal/renewable-certificate.ts";
import type { Replica } from "../core/replica/replica.ts";
import type { Clock } from "../lib/clock.ts";
import type { PrometheusMetrics } from "../lib/metrics/prometheus-metrics.ts";
import { storedExpiryMsOf } from "../pki/client-certificates.ts";
import { expiryMsOf, localUnit } from "../pki/pki-dir.ts";
import { keyIdOf } from "../pki/revocation.ts";
import { dayMs } from "../transport/tls/x509-library.ts";

interface Use {
  readonly user: string;
  readonly address: string;
  readonly expiresMs: number;
  /** How long before its expiry the certificate is reported. */
  readonly noticeMs: number;
  /** Undefined unless the certificate is renewable. */
  readonly keyId: string | undefined;
}

const maxNoticeMs = 30 * dayMs;
const maxSeries = 100;
/** Certificates that members issue to themselves. Their holders read the renewed files for each connection. */
const ownUnits = new RegExp(`^O=Quorate\\nOU=(server|${localUnit})(\\n|$)`);

/** Returns the function that the client listener calls for each connection with a certificate. */
export function describeCertificatesInUse(metrics: PrometheusMetrics, replica: Replica, clock: Clock) {
  const uses = new Set<Use>();
  metrics.beforeScrape(() => {
    const nowMs = clock.wallMs();
    const due = new Map<string, Use>();
    for (const use of uses) {
      if (use.expiresMs - nowMs > use.noticeMs) continue;
      const { user, address, keyId } = use;
      // A renewal does not replace the connection.
      const expiresMs = Math.max(
        use.expiresMs,
        (keyId && storedExpiryMsOf(replica.machine.settings, keyId, address)) || 0,
      );
      const key = `${address} ${user}`;
      if (expiresMs - nowMs <= use.noticeMs && expiresMs < (due.get(key)?.expiresMs ?? Infinity))
        due.set(key, { ...use, expiresMs });
    }
    const soonest = [...due.values()].sort((a, b) => a.expiresMs - b.expiresMs).slice(0, maxSeries);
    metrics.replaceGauges(
      "quorate_client_certificate_expiry_timestamp_seconds",
      soonest.map(({ user, address, expiresMs }) => [{ user, address }, expiresMs / 1000]),
    );
  });
  return (socket: Socket, certificate: X509Certificate, user: string, address: string): void => {
    if (ownUnits.test(certificate.subject) || socket.destroyed) return;
    const expiresMs = expiryMsOf(certificate);
    // The SDK renews after half of the lifetime, and other issuers usually after two thirds.
    const renewalTtlMs = renewalTtlMsOf(certificate);
    const keyId = renewalTtlMs === undefined ? undefined : keyIdOf(certificate);
    const ttlMs = renewalTtlMs ?? expiresMs - Date.parse(certificate.validFrom);
    const use = { user, address, keyId, expiresMs, noticeMs: Math.min(maxNoticeMs, ttlMs / 4) };
    uses.add(use);
    socket.once("close", () => uses.delete(use));
  };
}
