// The Certificates service: renews, records and revokes client certificates, and stores the encrypted CAs for snapshots.

import { ServerError, Status } from "nice-grpc-common";
import {
  type CertificateInfo,
  type CertificateRenewRequest,
  CertificatesDefinition,
} from "../../../proto/gen/quoratepb/certificate.ts";
import { ReplicaError } from "../../core/replica/errors.ts";
import { systemUser } from "../../core/state/auth/auth-command.ts";
import { recoverySetting } from "../../core/state/cluster/settings-table.ts";
import { byteStringFrom } from "../../lib/byte-string.ts";
import type { Clock } from "../../lib/clock.ts";
import type { Logger } from "../../lib/logger.ts";
import {
  type CertificateRecord,
  listCertificates,
  recordCertificate,
  recordRevokedFromMs,
  renewCertificate,
} from "../../pki/client-certificates.ts";
import type { TokenAuthority } from "../../pki/join-token.ts";
import { expiryMsOf, type PkiDir } from "../../pki/pki-dir.ts";
import { recoveryKeyIdOf } from "../../pki/recovery.ts";
import { credentialOf, keyIdOf, minIssuedMsOf, revokedFromMs } from "../../pki/revocation.ts";
import { propose } from "../../pki/token-store.ts";
import { addressOf } from "../../transport/call-context.ts";
import { type BoundService, bindService } from "./bound-service.ts";
import { maxCertificateBytes, revokeCertificates } from "./certificate-revocation.ts";
import type { ServiceOptions } from "./service-options.ts";

export interface CertificateServiceOptions extends ServiceOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Undefined without managed certificates. */
  readonly pki?: { readonly dir: PkiDir; readonly tokenAuthority: () => TokenAuthority } | undefined;
}

const path = (method: string): string => `/${CertificatesDefinition.fullName}/${method}`;
const unmanaged = "the cluster does not manage its certificates";

export function createCertificateService(options: CertificateServiceOptions): BoundService {
  const { replica, header, interceptor, clock, logger, pki } = options;
  const refusal = (action: string, cause: string) =>
    new ServerError(Status.FAILED_PRECONDITION, `failed to ${action}: ${cause}`);

  /** One renewal per user is in flight, which limits the work that a client can cause. */
  const renewing = new Set<string>();

  async function renew({ certificate: pem, canStore }: CertificateRenewRequest, user: string, address: string) {
    const refuse = (cause: string) => refusal("renew the certificate", cause);
    if (pki === undefined) throw refuse(unmanaged);
    if (pem.length > maxCertificateBytes) throw refuse("it is too large");
    // A partitioned member must not renew for a user that was deleted.
    await replica.readBarrier();
    if (replica.machine.auth.user(byteStringFrom(Buffer.from(user))) === undefined)
      throw refuse("its user does not exist");
    // A thief of the old CA keys can connect as any user until the rotation is complete.
    if (pki.tokenAuthority().isRotating) throw refuse("the CAs are being replaced");
    const [authority, issuedMs] = [pki.dir.authority("client"), clock.wallMs()];
    const renewed = await renewCertificate(authority, pem, user, issuedMs);
    if (typeof renewed === "string") throw refuse(renewed);
    // The request may name another certificate than the connection's.
    if (revokedFromMs(replica.machine.settings, credentialOf(renewed)) <= issuedMs) throw refuse("it is revoked");
    const [{ serialNumber }, expiresMs] = [renewed, expiryMsOf(renewed)];
    const renewal = { address, keyId: keyIdOf(renewed), isStored: canStore };
    await recordCertificate(
      replica,
      { user, serialNumber, issuedMs, expiresMs, isRenewable: true, renewal },
      systemUser,
    );
    const fields = { user, serialNumber, expires: new Date(expiresMs).toISOString(), address, isStored: canStore };
    logger.log("info", "renewed a client certificate", { audit: "certificate.renew", ...fields });
    return { header: header.fields(0), certificate: renewed.toString(), ca: authority.certificate.toString() };
  }

  return bindService(CertificatesDefinition, {
    certificateRenew: interceptor.unary(path("CertificateRenew"), async (request, { connection, peer }) => {
      const user = connection.clientCertificate?.commonName ?? "";
      if (renewing.has(user)) throw new ReplicaError("too-many-requests");
      renewing.add(user);
      return renew(request, user, addressOf(peer)).finally(() => renewing.delete(user));
    }),
    certificateRecord: interceptor.unary(path("CertificateRecord"), async (request, _context, caller) => {
      const { user, serialNumber, expiresMs, isRenewable } = request;
      const keyId = request.keyId || undefined;
      const isKeyIdValid = keyId === undefined || /^[0-9a-f]{32}$/.test(keyId);
      if (!isKeyIdValid || !/^[0-9A-F]{1,40}$/.test(serialNumber) || user.length > 128 || expiresMs > 2n ** 48n) {
        throw new ServerError(Status.INVALID_ARGUMENT, "failed to record the certificate: a field is out of range");
      }
      const record = { user, serialNumber, issuedMs: clock.wallMs(), expiresMs: Number(expiresMs), isRenewable, keyId };
      await recordCertificate(replica, record, caller.principal);
      return { header: header.fields(0) };
    }),
    certificateList: interceptor.unary(path("CertificateList"), async ({ user = "" }, _context, caller) => {
      await replica.readBarrier();
      caller.check("root");
      const { settings } = replica.machine;
      const records = listCertificates(settings).filter((record) => user === "" || record.user === user);
      return {
        header: header.fields(0),
        certificates: records.map((record) => infoOf(record, recordRevokedFromMs(settings, record), clock.wallMs())),
        minIssuedMs: BigInt(minIssuedMsOf(settings, user)),
        hasManagedCertificates: pki !== undefined,
        recoveryKeyId: (pki && recoveryKeyIdOf(settings.get(recoverySetting), pki.dir)) ?? "",
      };
    }),
    certificateRevoke: interceptor.unary(path("CertificateRevoke"), async (request, _context, caller) => {
      const { user, dueMs } = await revokeCertificates(options, request, caller.principal);
      return { header: header.fields(0), user, dueMs: BigInt(dueMs) };
    }),
    recoverySet: interceptor.unary(path("RecoverySet"), async ({ sealedCas: value }, _context, caller) => {
      const refuse = (cause: string) => refusal("set the recovery key", cause);
      if (pki === undefined) throw refuse(unmanaged);
      if (recoveryKeyIdOf(value, pki.dir) === undefined)
        throw refuse("it is for other CAs than this member signs with");
      await propose(replica, { kind: "setting", name: recoverySetting, value }, caller.principal);
      return { header: header.fields(0) };
    }),
  });
}

function infoOf(record: CertificateRecord, revokedMs: number, nowMs: number): CertificateInfo {
  const { user, serialNumber, issuedMs, expiresMs, isRenewable, renewal } = record;
  const isRevoked = revokedMs <= nowMs;
  return {
    user,
    serialNumber,
    issuedMs: BigInt(Math.floor(issuedMs)),
    expiresMs: BigInt(expiresMs),
    isRenewable,
    renewedBy: renewal?.address ?? "",
    isStored: renewal?.isStored ?? false,
    isRevoked,
    revocationDueMs: isRevoked || !Number.isFinite(revokedMs) ? 0n : BigInt(revokedMs),
  };
}
