// Exports the client certificates that expire soon or depend on a replaced CA. Such a client works until it reconnects or
// restarts, so nothing else shows that it is about to be locked out.
import type { X509Certificate } from "node:crypto";
import type { Socket } from "node:net";
import type { Clock } from "../../lib/time/clock.ts";
import { expiryMsOf, renewalTtlMsOf } from "../../proto/renewable-certificate.ts";
import type { Replica } from "../core/replica/replica.ts";
import { nameOfText } from "../core/state/auth/user-role-codec.ts";
import type { PrometheusMetrics } from "../lib/metrics/prometheus-metrics.ts";
import { missingForNewCa, type RotationState } from "../pki/ca-rotation.ts";
import { caIdOf, listCertificates, recordRevokedFromMs } from "../pki/client-certificates.ts";
import type { ManagedPki } from "../pki/managed-pki.ts";
import { type NeededCertificate, NeededCertificates, noticeMsOf, type Sighting } from "../pki/needed-certificates.ts";
import { leafTtlMs, localUnit } from "../pki/pki-dir.ts";
import { credentialOf, keyIdOf, revokedFromMs } from "../pki/revocation.ts";
import { certificateNames } from "../transport/tls/certificate.ts";
import { dayMs } from "../transport/tls/x509-library.ts";
import { RecentClients } from "./recent-clients.ts";

const maxSeries = 100;
const maxClosedSightings = 1000;
/** Much longer than the backoff of a crashing container. */
const rejectionRetentionMs = 3600_000;
/**
 * Certificates that members and the Helm chart's discovery pods issue to themselves. Their holders read the renewed files
 * for each connection.
 */
const ownSubjects = new RegExp(`^O=Quorate\\nOU=(server|${localUnit}|client\\nCN=chart-discovery)(\\n|$)`);

type Tracked = { -readonly [Field in keyof Sighting]: Sighting[Field] };

function newSighting(certificate: X509Certificate, user: string, address: string, nowMs: number): Tracked {
  const credential = credentialOf(certificate);
  const expiresMs = expiryMsOf(certificate);
  // The validity of a managed certificate starts with that of its CA, which may be years earlier.
  const startMs = credential?.firstIssuedMs || Date.parse(certificate.validFrom);
  return {
    user,
    address,
    certificate,
    credential,
    expiresMs,
    keyId: credential?.keyId ?? keyIdOf(certificate),
    ttlMs: ownSubjects.test(certificate.subject) ? leafTtlMs : (renewalTtlMsOf(certificate) ?? expiresMs - startMs),
    firstMs: nowMs,
    lastMs: nowMs,
    openConnections: 0,
  };
}

/** The certificates of the open connections, and of the latest closed one of each client. */
class Sightings {
  /** By address and fingerprint. */
  readonly #open = new Map<string, Tracked>();
  /** By address and user, oldest first. */
  readonly #closed = new Map<string, Tracked>();

  list(): Sighting[] {
    return [...this.#open.values(), ...this.#closed.values()];
  }

  add(socket: Socket, certificate: X509Certificate, user: string, address: string, nowMs: number): void {
    const [key, client] = [`${address} ${certificate.fingerprint256}`, `${address} ${user}`];
    const closed = this.#closed.get(client);
    this.#closed.delete(client);
    const expiresMs = expiryMsOf(certificate);
    const isOwn = ownSubjects.test(certificate.subject);
    // Their holders renew these much earlier, so one that expires soon is a copy.
    if (socket.destroyed || (isOwn && expiresMs - nowMs > noticeMsOf(leafTtlMs))) return;
    const known = this.#open.get(key) ?? (closed?.certificate.raw.equals(certificate.raw) ? closed : undefined);
    const sighting = known ?? newSighting(certificate, user, address, nowMs);
    sighting.lastMs = nowMs;
    sighting.openConnections += 1;
    this.#open.set(key, sighting);
    socket.once("close", () => this.#onClose(sighting, key, client));
  }

  #onClose(sighting: Tracked, key: string, client: string): void {
    sighting.openConnections -= 1;
    if (sighting.openConnections > 0) return;
    this.#open.delete(key);
    // The cluster would not learn that the certificate of another PKI has been replaced.
    if (sighting.credential === undefined) return;
    // Nobody restarts with a certificate that was issued for one short task.
    if (sighting.ttlMs < dayMs && renewalTtlMsOf(sighting.certificate) === undefined) return;
    this.#closed.set(client, sighting);
    if (this.#closed.size > maxClosedSightings) this.#closed.delete(this.#closed.keys().next().value!);
  }
}

/** Returns the functions that the client listener calls for each connection with a certificate. */
export function describeCertificatesInUse(
  metrics: PrometheusMetrics,
  replica: Replica,
  clock: Clock,
  pki: ManagedPki | undefined,
) {
  const sightings = new Sightings();
  const rejected = new RecentClients<Pick<Sighting, "user" | "address" | "expiresMs" | "credential">>(
    clock,
    rejectionRetentionMs,
  );
  metrics.beforeScrape(() => {
    const { settings, auth } = replica.machine;
    // An operator who has revoked a certificate needs no reminder of it, unless it may expire during a long overlap.
    const tomorrowMs = clock.wallMs() + dayMs;
    const records = listCertificates(settings).filter(
      (record) =>
        auth.user(nameOfText(record.user)) !== undefined && recordRevokedFromMs(settings, record) > tomorrowMs,
    );
    const isWanted = ({ credential }: Pick<Sighting, "credential">): boolean =>
      revokedFromMs(settings, credential) > tomorrowMs;
    const needed = new NeededCertificates(records, sightings.list().filter(isWanted), clock.wallMs());
    const all = needed.list().sort((a, b) => a.expiresMs - b.expiresMs);
    const expiring = firstOfEach(
      [...rejected.list().filter(isWanted), ...all.filter(({ isExpiring }) => isExpiring)],
      ({ user, address }) => `${address} ${user}`,
    );
    metrics.replaceGauges(
      "quorate_client_certificate_expiry_timestamp_seconds",
      expiring.map(({ user, address, expiresMs }) => [{ user, address }, expiresMs / 1000]),
    );
    metrics.replaceGauges(
      "quorate_client_original_certificate_expiry_timestamp_seconds",
      firstOfEach(needed.expiringOriginals(), ({ user }) => user).map(({ user, expiresMs }) => [
        { user },
        expiresMs / 1000,
      ]),
    );
    const rotation = pki?.rotationState();
    if (rotation !== undefined) describeRotation(metrics, rotation, all);
  });
  return {
    onClientCertificate(socket: Socket, certificate: X509Certificate, user: string, address: string): void {
      rejected.delete({ user, address });
      sightings.add(socket, certificate, user, address, clock.wallMs());
    },
    onExpiredCertificate(certificate: X509Certificate, address: string): void {
      const [user, expiresMs] = [certificateNames(certificate).commonName, expiryMsOf(certificate)];
      // Otherwise it is a CA that has expired.
      if (expiresMs <= clock.wallMs())
        rejected.add({ user, address, expiresMs, credential: credentialOf(certificate) });
    },
  };
}

function describeRotation(
  metrics: PrometheusMetrics,
  rotation: RotationState,
  all: readonly NeededCertificate[],
): void {
  metrics.replaceGauges("quorate_ca_rotation_step", [[{ ca: caIdOf(rotation.newestCa), step: rotation.step }, 1]]);
  const missingOf = missingForNewCa(rotation);
  const states = all.map((needed) => ({ ...needed, missing: missingOf(needed) }));
  const usersAheadOf = {
    trust: new Set(states.filter(({ missing }) => missing !== "trust").map(({ user }) => user)),
    certificate: new Set(states.filter(({ missing }) => missing === undefined).map(({ user }) => user)),
  };
  const dependents = states.flatMap(({ user, address, isConnected, missing }) => {
    if (missing === undefined) return [];
    // A client keeps its connection when its files are replaced, so only the next one shows whether it has the newer files.
    return [{ user, address, missing: isConnected && usersAheadOf[missing].has(user) ? "reconnect" : missing }];
  });
  metrics.replaceGauges(
    "quorate_client_on_old_ca",
    firstOfEach(dependents, (labels) => JSON.stringify(labels)).map((labels) => [labels, 1]),
  );
}

/** Returns the first item with each key, and at most `maxSeries`. */
function firstOfEach<T>(items: readonly T[], keyOf: (item: T) => string): T[] {
  const first = new Map<string, T>();
  for (const item of items) if (first.size < maxSeries && !first.has(keyOf(item))) first.set(keyOf(item), item);
  return [...first.values()];
}
