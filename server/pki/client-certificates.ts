// Renews the certificates of applications, and keeps the replicated record of those that were issued and renewed.
import { X509Certificate } from "node:crypto";
import { renewableUnit, renewalTtlMsOf } from "../../sdk/internal/renewable-certificate.ts";
import type { Replica } from "../core/replica/replica.ts";
import type { Principal } from "../core/state/auth/auth-command.ts";
import type { SettingsTable } from "../core/state/cluster/settings-table.ts";
import { certificateNames } from "../transport/tls/certificate.ts";
import { expiryMsOf } from "./pki-dir.ts";
import { revokedFromMs } from "./revocation.ts";
import { propose } from "./token-store.ts";
import { type Authority, firstIssuedMsOf, signLeaf } from "./x509.ts";

export interface CertificateRecord {
  readonly user: string;
  readonly serialNumber: string;
  readonly issuedMs: number;
  readonly expiresMs: number;
  readonly isRenewable: boolean;
  /** The `keyIdOf` of a certificate that an operator issued. */
  readonly keyId?: string | undefined;
  /** Set for a renewal: the client's address, its `keyIdOf`, and whether it keeps the certificate across a restart. */
  readonly renewal?: { readonly address: string; readonly keyId: string; readonly isStored: boolean };
}

type Settings = Pick<SettingsTable, "get" | "list">;

const prefix = "certificate/";
/** Leaves room for other cluster settings. */
const maxRecords = 2000;
/** Keeps one user from displacing the renewals of all others. */
const maxRenewalsPerUser = 200;
const expiredRetentionMs = 7 * 24 * 3600_000;
const maxPrunedRecords = 16;

/** Undefined for a certificate that was issued before keys were recorded. */
export const recordedKeyIdOf = ({ keyId, renewal }: CertificateRecord): string | undefined => keyId ?? renewal?.keyId;

/** Returns the wall clock time from which a recorded certificate is revoked; Infinity if it is not. */
export const recordRevokedFromMs = (settings: Settings, record: CertificateRecord): number =>
  revokedFromMs(settings, {
    user: record.user,
    keyId: recordedKeyIdOf(record),
    firstIssuedMs: firstIssuedMsOf(record.serialNumber),
  });

/** Only the latest renewal of a key at an address is kept. */
const renewalSetting = (keyId: string, address: string): string => `${prefix}renewed/${address}/${keyId}`;
const settingOf = ({ serialNumber, renewal }: CertificateRecord): string =>
  renewal === undefined ? `${prefix}issued/${serialNumber}` : renewalSetting(renewal.keyId, renewal.address);

/** Returns the records, soonest expiry first. */
export const listCertificates = (settings: Settings): CertificateRecord[] =>
  settings
    .list(prefix)
    .map(([, value]): CertificateRecord => JSON.parse(value))
    .sort((a, b) => a.expiresMs - b.expiresMs);

/** Returns the expiry of the certificate that a client would use after a restart, if it has stored a renewal. */
export function storedExpiryMsOf(settings: Settings, keyId: string, address: string): number | undefined {
  const record: CertificateRecord | undefined =
    JSON.parse(settings.get(renewalSetting(keyId, address)) ?? "null") ?? undefined;
  return record?.renewal?.isStored === true ? record.expiresMs : undefined;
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

/**
 * Returns a certificate with the same key, user and lifetime, or the reason for refusing one. The request needs no proof
 * of the key, because the result is of use only to the key's holder.
 */
export async function renewCertificate(
  authority: Authority,
  pem: string,
  user: string,
  nowMs: number,
): Promise<X509Certificate | string> {
  let current: X509Certificate;
  try {
    current = new X509Certificate(pem);
  } catch {
    return "it is malformed";
  }
  if (!current.verify(authority.certificate.publicKey)) return "the cluster's CA has not signed it";
  if (certificateNames(current).commonName !== user) return "it is for another user than the connection's certificate";
  const ttlMs = renewalTtlMsOf(current);
  if (ttlMs === undefined) return "it is not renewable";
  if (expiryMsOf(current) <= nowMs) return "it has expired";
  // The SDK asks after half of the lifetime. The margin is for its clock.
  if (expiryMsOf(current) - nowMs > (ttlMs * 2) / 3)
    return "less than a third of its lifetime has passed; check the clocks";
  const firstIssuedMs = firstIssuedMsOf(current.serialNumber);
  const profile = { unit: renewableUnit(ttlMs), commonName: user, hosts: [], ttlMs, firstIssuedMs };
  return new X509Certificate(await signLeaf(authority, current.publicKey, profile, nowMs));
}
