// Determines which client certificates are still needed, and when those expire that a restart of each client would use.
// It combines the replicated records with the connections to one member. See DESIGN.md.
import type { X509Certificate } from "node:crypto";
import { dayMs } from "../transport/tls/x509-library.ts";
import { type CertificateRecord, recordedKeyIdOf, survivesRestart } from "./client-certificates.ts";
import type { Credential } from "./revocation.ts";

/** A certificate with which a client at one address has connected to this member. */
export interface Sighting {
  readonly user: string;
  readonly address: string;
  readonly keyId: string;
  readonly certificate: X509Certificate;
  /** Undefined for a certificate of another PKI. Deriving it is too slow to repeat for each scrape. */
  readonly credential: Credential | undefined;
  readonly expiresMs: number;
  readonly ttlMs: number;
  /** When the first and the latest connection were opened. */
  readonly firstMs: number;
  readonly lastMs: number;
  readonly openConnections: number;
}

export interface NeededCertificate {
  readonly user: string;
  /** Empty if no client is known. */
  readonly address: string;
  /** The expiry of the certificate that a restart would use. */
  readonly expiresMs: number;
  /** Whether it is time to report the expiry. */
  readonly isExpiring: boolean;
  /** Whether this member has an open connection with the key. */
  readonly isConnected: boolean;
  /** See {@link CertificateRecord.caIds}. */
  readonly caIds: readonly string[] | undefined;
  /** A certificate with the same key and issuer, if this member has seen one. */
  readonly sample: X509Certificate | undefined;
}

/** A certificate with its renewals. */
interface Family {
  readonly user: string;
  issued?: CertificateRecord;
  /** Soonest expiry first. */
  readonly renewals: CertificateRecord[];
  readonly sightings: Sighting[];
}

const maxNoticeMs = 30 * dayMs;
const maxOverdueMs = 7 * dayMs;

/** How long before its expiry a certificate is reported. The SDK renews after half of the lifetime, and other issuers usually after two thirds. */
export const noticeMsOf = (ttlMs: number): number => Math.min(maxNoticeMs, ttlMs / 4);

const ttlMsOf = ({ issuedMs, expiresMs }: CertificateRecord): number => expiresMs - issuedMs;

export class NeededCertificates {
  readonly #nowMs: number;
  /** By user, and then by key. */
  readonly #families = new Map<string, Map<string, Family>>();

  /** @param records Soonest expiry first. Neither list may contain revoked certificates. */
  constructor(records: readonly CertificateRecord[], sightings: readonly Sighting[], nowMs: number) {
    this.#nowMs = nowMs;
    for (const record of records) {
      const keyId = recordedKeyIdOf(record);
      // Earlier builds recorded no key at issue. A renewal or a connection then stands for the certificate.
      const hasSuccessor = (other: CertificateRecord): boolean =>
        other.user === record.user && other.renewal !== undefined && other.issuedMs > record.issuedMs;
      if (keyId === undefined && record.isRenewable && records.some(hasSuccessor)) continue;
      const seen = () => sightings.find(({ certificate }) => certificate.serialNumber === record.serialNumber);
      const family = this.#familyOf(record.user, keyId ?? seen()?.keyId ?? record.serialNumber);
      if (record.renewal === undefined) family.issued = record;
      else family.renewals.push(record);
    }
    for (const sighting of sightings) this.#familyOf(sighting.user, sighting.keyId).sightings.push(sighting);
  }

  /** A client may be listed more than once. */
  list(): NeededCertificate[] {
    return this.#all().flatMap((family) => this.#neededOf(family));
  }

  /**
   * Returns the certificates that expire soon or have just expired, but whose clients have stored renewals or seem to have
   * newer files. The cluster cannot know whether a copy of the original file will be used again.
   */
  expiringOriginals(): CertificateRecord[] {
    return this.#all().flatMap((family) => {
      const { issued } = family;
      if (issued === undefined) return [];
      const leftMs = issued.expiresMs - this.#nowMs;
      const noticeMs = noticeMsOf(ttlMsOf(issued));
      const isDue = leftMs <= noticeMs && -leftMs <= Math.min(noticeMs, maxOverdueMs);
      return isDue && !this.#neededOf(family).some(({ isExpiring }) => isExpiring) ? [issued] : [];
    });
  }

  #all(): Family[] {
    return [...this.#families.values()].flatMap((byKey) => [...byKey.values()]);
  }

  #familyOf(user: string, keyId: string): Family {
    const byKey = this.#families.getOrInsertComputed(user, () => new Map());
    return byKey.getOrInsert(keyId, { user, renewals: [], sightings: [] });
  }

  #neededOf(family: Family): NeededCertificate[] {
    const { user, issued, renewals, sightings } = family;
    const record = issued ?? renewals[0];
    const noticeMs = noticeMsOf(record === undefined ? sightings[0]!.ttlMs : ttlMsOf(record));
    const describe = ({ address, expiresMs }: Place): NeededCertificate => ({
      user,
      address,
      expiresMs,
      isExpiring: expiresMs - this.#nowMs <= noticeMs,
      isConnected: sightings.some(({ openConnections }) => openConnections > 0),
      caIds: record?.caIds,
      sample: sightings[0]?.certificate,
    });
    const unkept = lastUnkeptRenewal(family);
    const connected = sightings.filter(({ openConnections }) => openConnections > 0).map((one) => placeOf(one, family));
    if (connected.length > 0) return [...connected, ...(unkept === undefined ? [] : [unkept])].map(describe);

    const place = unkept ?? lastPlace(family);
    if (this.#nowMs > place.expiresMs + Math.min(noticeMs, maxOverdueMs)) return [];
    const recorded = [...renewals, ...(issued === undefined ? [] : [issued])].map(({ issuedMs }) => issuedMs);
    const lastUseMs = Math.max(...recorded, ...sightings.map(({ lastMs }) => lastMs));
    return this.#isReplaced(family, lastUseMs, place.expiresMs) ? [] : [describe(place)];
  }

  /** Whether the user has had another certificate issued, or has begun to use one, since `sinceMs`. */
  #isReplaced(family: Family, sinceMs: number, expiresMs: number): boolean {
    // A certificate for a short task replaces nothing.
    const minExpiresMs = Math.min(expiresMs, this.#nowMs + maxNoticeMs);
    for (const other of this.#families.get(family.user)!.values()) {
      if (other === family) continue;
      const { issued, sightings } = other;
      if (issued !== undefined && issued.issuedMs > sinceMs && issued.expiresMs >= minExpiresMs) return true;
      const isOlder = issued !== undefined && issued.issuedMs < (family.issued?.issuedMs ?? 0);
      const isNewlyUsed = (one: Sighting): boolean => one.firstMs > sinceMs && one.expiresMs >= minExpiresMs;
      if (!isOlder && sightings.length > 0 && sightings.every(isNewlyUsed)) return true;
    }
    return false;
  }
}

type Place = Pick<NeededCertificate, "address" | "expiresMs">;

/** A renewal does not replace the connection, so one that is stored at the same address counts instead. */
function placeOf({ address, expiresMs }: Sighting, { renewals }: Family): Place {
  const stored = renewals.findLast(({ renewal }) => renewal!.address === address && survivesRestart(renewal!));
  return { address, expiresMs: Math.max(expiresMs, stored?.expiresMs ?? 0) };
}

/** Returns the latest client that has a renewal which a restart would lose, even if its connection uses that renewal. */
function lastUnkeptRenewal({ renewals }: Family): Place | undefined {
  const record = renewals.findLast(({ renewal, expiresMs }, index) => {
    if (survivesRestart(renewal!)) return false;
    const { fileId, isStored } = renewal!;
    // The record of an earlier build names no file, so any file with that renewal or a later one confirms it.
    if (isStored && fileId === undefined)
      return !renewals.some((other) => other.expiresMs >= expiresMs && survivesRestart(other.renewal!));
    // The client may have become able to store it, and have another address by now.
    return fileId === undefined || !renewals.slice(index + 1).some((later) => later.renewal!.fileId === fileId);
  });
  if (record === undefined) return undefined;
  // Earlier builds did not record the source. At most half of its lifetime was left.
  const { address, sourceExpiresMs = record.issuedMs + ttlMsOf(record) / 2 } = record.renewal!;
  return { address, expiresMs: sourceExpiresMs };
}

/** Addresses change with each deploy, so only the latest certificate of a family without connections counts. */
function lastPlace({ issued, renewals, sightings }: Family): Place {
  const places: Place[] = [
    ...(issued === undefined ? [] : [{ address: "", expiresMs: issued.expiresMs }]),
    ...renewals.map(({ renewal, expiresMs }) => ({ address: renewal!.address, expiresMs })),
    ...[...sightings].sort((a, b) => a.lastMs - b.lastMs),
  ];
  return places.reduce((latest, place) => (place.expiresMs >= latest.expiresMs ? place : latest));
}
