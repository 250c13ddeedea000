// The Certificates service: renews, marks, records and revokes client certificates, and stores the encrypted CAs for snapshots.

import { ServerError, Status } from "nice-grpc-common";
import { type CertificateInfo, CertificatesDefinition } from "../../../proto/gen/quoratepb/certificate.ts";
import { ReplicaError } from "../../core/replica/errors.ts";
import { recoverySetting } from "../../core/state/cluster/settings-table.ts";
import {
  type CertificateRecord,
  caIdOf,
  listCertificates,
  recordCertificate,
  recordRevokedFromMs,
  survivesRestart,
} from "../../pki/client-certificates.ts";
import { recoveryKeyIdOf } from "../../pki/recovery.ts";
import { minIssuedMsOf } from "../../pki/revocation.ts";
import { propose } from "../../pki/token-store.ts";
import { addressOf, type CallContext } from "../../transport/call-context.ts";
import { type BoundService, bindService } from "./bound-service.ts";
import { type CertificateOptions, mark, type Renewer, recordStored, refusal, renew } from "./certificate-renewal.ts";
import { revokeCertificates } from "./certificate-revocation.ts";
import type { ServiceOptions } from "./service-options.ts";

const path = (method: string): string => `/${CertificatesDefinition.fullName}/${method}`;
const maxCaIds = 16;
const unmanaged = "the cluster does not manage its certificates";

export function createCertificateService(options: ServiceOptions & CertificateOptions): BoundService {
  const { replica, header, interceptor, clock, pki } = options;

  /** One renewal per user is in flight, which limits the work that a client can cause. */
  const renewing = new Set<string>();

  async function asRenewer<T>({ connection, peer }: CallContext, work: (renewer: Renewer) => Promise<T>): Promise<T> {
    const user = connection.clientCertificate?.commonName ?? "";
    if (renewing.has(user)) throw new ReplicaError("too-many-requests");
    renewing.add(user);
    return work({ user, address: addressOf(peer) }).finally(() => renewing.delete(user));
  }

  return bindService(CertificatesDefinition, {
    certificateRenew: interceptor.unary(path("CertificateRenew"), async (request, context) => {
      const renewal = await asRenewer(context, (renewer) => renew(options, request, renewer));
      return { header: header.fields(0), ...renewal };
    }),
    certificateStored: interceptor.unary(path("CertificateStored"), async (request, context) => {
      await asRenewer(context, (renewer) => recordStored(options, request, renewer));
      return { header: header.fields(0) };
    }),
    certificateMark: interceptor.unary(path("CertificateMark"), async (request, context) => {
      const certificate = await asRenewer(context, (renewer) => mark(options, request, renewer));
      return { header: header.fields(0), certificate };
    }),
    certificateRecord: interceptor.unary(path("CertificateRecord"), async (request, _context, caller) => {
      const { user, serialNumber, expiresMs, isRenewable } = request;
      const keyId = request.keyId || undefined;
      const isKeyIdValid = keyId === undefined || /^[0-9a-f]{32}$/.test(keyId);
      const areCaIdsValid =
        request.caIds.length <= maxCaIds && request.caIds.every((id: string) => /^[0-9a-f]{16}$/.test(id));
      if (
        !isKeyIdValid ||
        !areCaIdsValid ||
        !/^[0-9A-F]{1,40}$/.test(serialNumber) ||
        user.length > 128 ||
        expiresMs > 2n ** 48n
      ) {
        throw new ServerError(Status.INVALID_ARGUMENT, "failed to record the certificate: a field is out of range");
      }
      const record = { user, serialNumber, issuedMs: clock.wallMs(), expiresMs: Number(expiresMs), isRenewable, keyId };
      const caIds = request.caIds.length === 0 ? undefined : request.caIds;
      await recordCertificate(replica, { ...record, caIds }, caller.principal);
      return { header: header.fields(0) };
    }),
    certificateList: interceptor.unary(path("CertificateList"), async ({ user = "" }, _context, caller) => {
      await replica.readBarrier();
      caller.check("root");
      const { settings } = replica.machine;
      const records = listCertificates(settings).filter((record) => user === "" || record.user === user);
      const trustedIds = pki?.dir.trusted("client").map(caIdOf);
      return {
        header: header.fields(0),
        certificates: records.map((record) =>
          infoOf(record, recordRevokedFromMs(settings, record), clock.wallMs(), trustedIds),
        ),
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

function infoOf(
  record: CertificateRecord,
  revokedMs: number,
  nowMs: number,
  trustedCaIds: readonly string[] | undefined,
): CertificateInfo {
  const { user, serialNumber, issuedMs, expiresMs, isRenewable, renewal } = record;
  const isRevoked = revokedMs <= nowMs;
  const issuerId = record.caIds?.[0];
  return {
    user,
    serialNumber,
    issuedMs: BigInt(Math.floor(issuedMs)),
    expiresMs: BigInt(expiresMs),
    isRenewable,
    renewedBy: renewal?.address ?? "",
    isStored: renewal !== undefined && survivesRestart(renewal),
    isRevoked,
    revocationDueMs: isRevoked || !Number.isFinite(revokedMs) ? 0n : BigInt(revokedMs),
    isCaReplaced: issuerId !== undefined && trustedCaIds?.includes(issuerId) === false,
  };
}
