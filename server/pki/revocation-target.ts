// Finds what a revocation request names. Each function throws RevocationError if revoking it would have no effect.
import { X509Certificate } from "node:crypto";
import { expiryMsOf, renewalTtlMsOf } from "../../proto/renewable-certificate.ts";
import type { Replica } from "../core/replica/replica.ts";
import { nameOfText } from "../core/state/auth/user-role-codec.ts";
import { certificateNames } from "../transport/tls/certificate.ts";
import { listCertificates, maxCertificateBytes, recordedKeyIdOf } from "./client-certificates.ts";
import type { PkiDir } from "./pki-dir.ts";
import { credentialOf, keyIdOf, userPrefix } from "./revocation.ts";
import { RevocationError } from "./revocation-store.ts";

export interface RevokedKey {
  readonly user: string;
  readonly keyId: string;
  readonly expiresMs: number;
  /** The lifetime of each renewal; 0 if there can be none. */
  readonly renewalTtlMs: number;
}

/** A misspelled name must not look like a successful revocation. */
export function checkKnownUser({ machine: { auth, settings } }: Replica, user: string): void {
  const isKnown =
    auth.user(nameOfText(user)) !== undefined ||
    settings.get(userPrefix + user) !== undefined ||
    listCertificates(settings).some((record) => record.user === user);
  if (!isKnown) throw new RevocationError("the user does not exist and has no recorded certificate");
}

export function parseOwnCertificate(dir: PkiDir, pem: string): X509Certificate {
  if (pem.length > maxCertificateBytes) throw new RevocationError("the certificate is too large");
  let certificate: X509Certificate;
  try {
    certificate = new X509Certificate(pem);
  } catch {
    throw new RevocationError("the certificate is malformed");
  }
  const isOwn = dir.trusted("client").some(({ publicKey }) => certificate.verify(publicKey));
  if (!isOwn || credentialOf(certificate) === undefined)
    throw new RevocationError("the certificate is not a client certificate of this cluster, or its CA was replaced");
  return certificate;
}

export function keyOf(certificate: X509Certificate): RevokedKey {
  const user = certificateNames(certificate).commonName;
  // Clients do not learn of revocations, so they would still trust a revoked server certificate.
  if (user === "" || certificate.ca)
    throw new RevocationError("the certificate belongs to a member or a CA; replace the CAs instead");
  const renewalTtlMs = renewalTtlMsOf(certificate) ?? 0;
  return { user, keyId: keyIdOf(certificate), expiresMs: expiryMsOf(certificate), renewalTtlMs };
}

export function recordedKey({ machine }: Replica, serialNumber: string): RevokedKey {
  const wanted = serialNumber.replaceAll(":", "").toUpperCase();
  const record = listCertificates(machine.settings).find((each) => each.serialNumber === wanted);
  const keyId = record && recordedKeyIdOf(record);
  if (record === undefined || keyId === undefined)
    throw new RevocationError("no key is recorded for that serial number; revoke by file or by user instead");
  const { user, issuedMs, expiresMs, isRenewable } = record;
  return { user, keyId, expiresMs, renewalTtlMs: isRenewable ? expiresMs - issuedMs : 0 };
}
