// The requests with which a client renews its certificate or has it marked: CertificateRenew, CertificateStored and CertificateMark.
import { ServerError, Status } from "nice-grpc-common";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import type {
  CertificateMarkRequest,
  CertificateRenewRequest,
  CertificateStoredRequest,
} from "../../../proto/gen/quoratepb/certificate.ts";
import { expiryMsOf } from "../../../proto/renewable-certificate.ts";
import type { Replica } from "../../core/replica/replica.ts";
import { systemUser } from "../../core/state/auth/auth-command.ts";
import { nameOfText } from "../../core/state/auth/user-role-codec.ts";
import {
  findRenewal,
  hasLostRenewal,
  listCertificates,
  markCertificate,
  maxCertificateBytes,
  parseRenewable,
  recordCertificate,
  renewalRecordOf,
  renewCertificate,
} from "../../pki/client-certificates.ts";
import type { TokenAuthority } from "../../pki/join-token.ts";
import type { PkiDir } from "../../pki/pki-dir.ts";
import { credentialOf, keyIdOf, revokedFromMs } from "../../pki/revocation.ts";

export interface CertificateOptions {
  readonly replica: Replica;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
  /** Undefined without managed certificates. */
  readonly pki?: { readonly dir: PkiDir; readonly tokenAuthority: () => TokenAuthority } | undefined;
}

/** The user of the connection's certificate, and the client's address. */
export interface Renewer {
  readonly user: string;
  readonly address: string;
}

export const refusal = (action: string, cause: string): ServerError =>
  new ServerError(Status.FAILED_PRECONDITION, `failed to ${action}: ${cause}`);

/** Checks that the caller may renew the certificate in the request. */
async function verify(
  { replica, pki, clock }: CertificateOptions,
  { certificate: pem, fileId }: CertificateStoredRequest,
  { user, address }: Renewer,
  action: string,
  { allowsRotation = false }: { readonly allowsRotation?: boolean } = {},
) {
  if (pki === undefined) throw refusal(action, "the cluster does not manage its certificates");
  if (pem.length > maxCertificateBytes) throw refusal(action, "it is too large");
  if (!/^([0-9a-f]{16})?$/.test(fileId)) throw refusal(action, "the file ID is malformed");
  // A partitioned member must not renew for a user that was deleted.
  await replica.readBarrier();
  if (replica.machine.auth.user(nameOfText(user)) === undefined) throw refusal(action, "its user does not exist");
  // A thief of the old CA keys can connect as any user until the rotation is complete.
  if (!allowsRotation && pki.tokenAuthority().isRotating) throw refusal(action, "the CAs are being replaced");
  const authority = pki.dir.authority("client");
  const parsed = parseRenewable(authority, pem, user);
  if (typeof parsed === "string") throw refusal(action, parsed);
  // The request may name another certificate than the connection's.
  if (revokedFromMs(replica.machine.settings, credentialOf(parsed.current)) <= clock.wallMs())
    throw refusal(action, "it is revoked");
  return { ...parsed, authority, place: { address, keyId: keyIdOf(parsed.current), fileId: fileId || undefined } };
}

/** The renewal counts as not stored until the client reports otherwise. */
export async function renew(options: CertificateOptions, request: CertificateRenewRequest, renewer: Renewer) {
  const { replica, clock, logger } = options;
  const { user, address } = renewer;
  const action = "renew the certificate";
  const { current, ttlMs, authority, place } = await verify(options, request, renewer, action);
  const issuedMs = clock.wallMs();
  const renewed = await renewCertificate(authority, current, { user, ttlMs }, issuedMs);
  if (typeof renewed === "string") throw refusal(action, renewed);
  const sourceExpiresMs = Math.min(Number(request.sourceExpiresMs) || Number.POSITIVE_INFINITY, expiryMsOf(current));
  const renewal = { ...place, sourceExpiresMs, isStored: false };
  const wasLost = hasLostRenewal(replica.machine.settings, renewal, ttlMs, issuedMs);
  const record = { ...renewalRecordOf(user, renewed, authority, { ...renewal, wasLost }), issuedMs };
  await recordCertificate(replica, record, systemUser);
  const fields = {
    user,
    serialNumber: record.serialNumber,
    expires: new Date(record.expiresMs).toISOString(),
    address,
  };
  logger.log("info", "renewed a client certificate", { audit: "certificate.renew", ...fields });
  return { certificate: renewed.toString(), ca: authority.certificate.toString() };
}

/**
 * The copy needs no record, because it expires and is revoked with the original. It is granted during a rotation, when
 * clients must get new files: it has the original's issuer, so it gives a thief of the old CA keys nothing from the new CA.
 */
export async function mark(
  options: CertificateOptions,
  { certificate }: CertificateMarkRequest,
  renewer: Renewer,
): Promise<string> {
  const { user, address } = renewer;
  const action = "mark the certificate for the HTTP APIs";
  const request = { certificate, fileId: "" };
  const { current, ttlMs, authority } = await verify(options, request, renewer, action, { allowsRotation: true });
  const marked = await markCertificate(authority, current, { user, ttlMs }, options.clock.wallMs());
  if (typeof marked === "string") throw refusal(action, marked);
  const fields = { user, serialNumber: marked.serialNumber, originalSerialNumber: current.serialNumber, address };
  options.logger.log("info", "marked a client certificate for the HTTP APIs", { audit: "certificate.mark", ...fields });
  return marked.toString();
}

/** The client may have no record yet, because another process that shares its file has renewed the certificate. */
export async function recordStored(
  options: CertificateOptions,
  request: CertificateStoredRequest,
  renewer: Renewer,
): Promise<void> {
  const { replica } = options;
  const { current, ttlMs, authority, place } = await verify(options, request, renewer, "record the stored certificate");
  const known = listCertificates(replica.machine.settings).filter((each) => each.serialNumber === current.serialNumber);
  // A client cannot tell whether a certificate from an earlier build is the original.
  if (known.some(({ renewal }) => renewal === undefined)) return;
  // The process that asked for the renewal may have died before its report, and had another address or host name.
  const unreported = known.find(({ renewal }) => renewal!.fileId !== undefined && !renewal!.isStored);
  if (unreported !== undefined)
    await recordCertificate(
      replica,
      { ...unreported, renewal: { ...unreported.renewal!, isStored: true } },
      systemUser,
    );
  const earlier = findRenewal(replica.machine.settings, place);
  if (earlier?.serialNumber === current.serialNumber && earlier.renewal?.isStored === true) return;
  const record = renewalRecordOf(renewer.user, current, authority, { ...earlier?.renewal, ...place, isStored: true });
  const issuedMs = Math.max(record.expiresMs - ttlMs, earlier?.issuedMs ?? 0);
  await recordCertificate(replica, { ...record, issuedMs }, systemUser);
}
