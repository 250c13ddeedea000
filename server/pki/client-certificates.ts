// Renews the certificates of applications, and keeps the replicated record of those that were issued and renewed.
import { X509Certificate } from "node:crypto";
import { expiryMsOf, firstIssuedMsOf, renewableUnit, renewalTtlMsOf } from "../../proto/renewable-certificate.ts";
import type { Replica } from "../core/replica/replica.ts";
import type { Principal } from "../core/state/auth/auth-command.ts";
import type { SettingsTable } from "../core/state/cluster/settings-table.ts";
import { certificateNames } from "../transport/tls/certificate.ts";
import { caHashOf } from "./pki-dir.ts";
import { parseSetting, revokedFromMs } from "./revocation.ts";
import { propose } from "./token-store.ts";
import { type Authority, type LeafProfile, signLeaf } from "./x509.ts";

export interface CertificateRecord {
  readonly user: string;
  readonly serialNumber: string;
  readonly issuedMs: number;
  readonly expiresMs: number;
  readonly isRenewable: boolean;
  /** The `keyIdOf` of a certificate that an operator issued. */
  readonly keyId?: string | undefined;
  /** The {@link caIdOf} of the CAs that the client's files trust, starting with the issuer. Earlier builds omitted it. */
  readonly caIds?: readonly string[] | undefined;
  readonly renewal?: Renewal;
}

export interface Renewal {
  readonly address: string;
  /** See `keyIdOf`. */
  readonly keyId: string;
  /** Identifies the client's host and file. Undefined if the certificate is not from a file. */
  readonly fileId?: string | undefined;
  /** The expiry of the certificate that the client had started with, or had stored last. */
  readonly sourceExpiresMs?: number | undefined;
  /**
   * Whether a client has reported that its file contains the renewal. Earlier builds set it before the client had tried
   * to write the file; their records have no `fileId`.
   */
  readonly isStored: boolean;
  /** Whether an earlier renewal of that certificate was stored and then lost; see {@link hasLostRenewal}. */
  readonly wasLost?: boolean | undefined;
}

type Settings = Pick<SettingsTable, "get" | "list">;

/** Limits a certificate in a request, in PEM. */
export const maxCertificateBytes = 4096;

const prefix = "certificate/";
/** Leaves room for other cluster settings. */
const maxRecords = 2000;
/** Keeps one user from displacing the renewals of all others. */
const maxRenewalsPerUser = 200;
const expiredRetentionMs = 7 * 24 * 3600_000;
const maxPrunedRecords = 16;
/** A process may have read a shared file just before another one stored its renewal. */
const maxSharedFileGapMs = 60_000;
/** Allows for a daily job on several hosts. */
const maxCopiesGapMs = 36 * 3600_000;

/** Undefined for a certificate that was issued before keys were recorded. */
export const recordedKeyIdOf = ({ keyId, renewal }: CertificateRecord): string | undefined => keyId ?? renewal?.keyId;

/** Returns the wall clock time from which a recorded certificate is revoked; Infinity if it is not. */
export const recordRevokedFromMs = (settings: Settings, record: CertificateRecord): number =>
  revokedFromMs(settings, {
    user: record.user,
    keyId: recordedKeyIdOf(record),
    firstIssuedMs: firstIssuedMsOf(record.serialNumber),
  });

/** Identifies a CA in a record. */
export const caIdOf = (certificate: X509Certificate): string => caHashOf(certificate).slice(0, 16);

/** Whether a restart of the client would use a renewal. */
export const survivesRestart = ({ isStored, fileId, wasLost }: Renewal): boolean =>
  isStored && fileId !== undefined && wasLost !== true;

type RenewalPlace = Pick<Renewal, "address" | "keyId" | "fileId">;

/** Only the latest renewal of a key in one file is kept. */
const renewalSetting = ({ address, keyId, fileId }: RenewalPlace): string =>
  `${prefix}renewed/${address}/${keyId}${fileId === undefined ? "" : `/${fileId}`}`;
const settingOf = ({ serialNumber, renewal }: CertificateRecord): string =>
  renewal === undefined ? `${prefix}issued/${serialNumber}` : renewalSetting(renewal);

/** Returns the records, soonest expiry first. */
export const listCertificates = (settings: Settings): CertificateRecord[] =>
  settings
    .list(prefix)
    .map(([, value]): CertificateRecord => JSON.parse(value))
    .sort((a, b) => a.expiresMs - b.expiresMs);

export const renewalRecordOf = (
  user: string,
  certificate: X509Certificate,
  authority: Authority,
  renewal: Renewal,
): Omit<CertificateRecord, "issuedMs"> => ({
  user,
  serialNumber: certificate.serialNumber,
  expiresMs: expiryMsOf(certificate),
  isRenewable: true,
  caIds: [caIdOf(authority.certificate)],
  renewal,
});

export const findRenewal = (settings: Settings, place: RenewalPlace): CertificateRecord | undefined =>
  parseSetting<CertificateRecord>(settings.get(renewalSetting(place)));

/**
 * Whether a client has started from a certificate whose renewal was stored long before, as when each deploy copies the
 * original file. Processes that share a file, or that each keep a copy, also renew one certificate, but at about the same time.
 */
export function hasLostRenewal(settings: Settings, next: Renewal, ttlMs: number, nowMs: number): boolean {
  return listCertificates(settings).some(({ renewal, issuedMs }) => {
    if (renewal?.keyId !== next.keyId || renewal.sourceExpiresMs !== next.sourceExpiresMs) return false;
    const maxGapMs = renewal.fileId === next.fileId ? maxSharedFileGapMs : maxCopiesGapMs;
    // The SDK checks its certificate at least 24 times per lifetime.
    return renewal.wasLost === true || (renewal.isStored && nowMs - issuedMs > Math.min(maxGapMs, ttlMs / 12));
  });
}

/** Selects the records to delete before `record` is added. A full table loses renewals first. */
function displacedBy(record: CertificateRecord, all: readonly CertificateRecord[]): readonly CertificateRecord[] {
  const renewals = all.filter(({ renewal }) => renewal);
  const own = record.renewal === undefined ? [] : renewals.filter(({ user }) => user === record.user);
  if (own.length >= maxRenewalsPerUser) return own.slice(0, 1);
  const stale = all.filter(({ expiresMs }) => expiresMs + expiredRetentionMs < record.issuedMs);
  if (stale.length > 0) return stale;
  return [...renewals, ...all].slice(0, Math.max(0, all.length + 1 - maxRecords));
}

/**
 * Stores a record, and deletes some that it displaces.
 *
 * @throws ReplicaError, StateError
 */
export async function recordCertificate(
  replica: Replica,
  record: CertificateRecord,
  principal: Principal,
): Promise<void> {
  const pruned = displacedBy(record, listCertificates(replica.machine.settings)).slice(0, maxPrunedRecords);
  await Promise.all(
    pruned.map((each) => propose(replica, { kind: "setting", name: settingOf(each), value: undefined }, principal)),
  );
  await propose(replica, { kind: "setting", name: settingOf(record), value: JSON.stringify(record) }, principal);
}

/** Returns a renewable certificate of `user` with its lifetime, or the reason why `pem` is none. */
export function parseRenewable(
  authority: Authority,
  pem: string,
  user: string,
): { readonly current: X509Certificate; readonly ttlMs: number } | string {
  let current: X509Certificate;
  try {
    current = new X509Certificate(pem);
  } catch {
    return "it is malformed";
  }
  if (!current.verify(authority.certificate.publicKey)) return "the cluster's CA has not signed it";
  if (certificateNames(current).commonName !== user) return "it is for another user than the connection's certificate";
  const ttlMs = renewalTtlMsOf(current);
  return ttlMs === undefined ? "it is not renewable" : { current, ttlMs };
}

/**
 * Returns a certificate with the same key, user, mark and lifetime, or the reason for refusing one. The request needs no proof
 * of the key, because the result is of use only to the key's holder.
 */
export async function renewCertificate(
  authority: Authority,
  current: X509Certificate,
  { user, ttlMs }: { readonly user: string; readonly ttlMs: number },
  nowMs: number,
): Promise<X509Certificate | string> {
  if (expiryMsOf(current) <= nowMs) return "it has expired";
  // The SDK asks after half of the lifetime. The margin is for its clock.
  if (expiryMsOf(current) - nowMs > (ttlMs * 2) / 3)
    return "less than a third of its lifetime has passed; check the clocks";
  return new X509Certificate(await signLeaf(authority, current.publicKey, profileOf(current, user, ttlMs), nowMs));
}

/** Returns a copy of a certificate that has the mark for the HTTP APIs and the same expiry, or the reason for refusing one. */
export async function markCertificate(
  authority: Authority,
  current: X509Certificate,
  { user, ttlMs }: { readonly user: string; readonly ttlMs: number },
  nowMs: number,
): Promise<X509Certificate | string> {
  const leftMs = expiryMsOf(current) - nowMs;
  if (leftMs <= 0) return "it has expired";
  const profile = { ...profileOf(current, user, ttlMs), hasHttpMark: true, ttlMs: leftMs };
  return new X509Certificate(await signLeaf(authority, current.publicKey, profile, nowMs));
}

/** Revocations name the key or the time of the first issue, so they cover every certificate with this profile. */
const profileOf = (current: X509Certificate, user: string, ttlMs: number): LeafProfile => ({
  unit: renewableUnit(ttlMs),
  commonName: user,
  hasHttpMark: certificateNames(current).hasHttpMark === true,
  hosts: [],
  ttlMs,
  firstIssuedMs: firstIssuedMsOf(current.serialNumber),
});
