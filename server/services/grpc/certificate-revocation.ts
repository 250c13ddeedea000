// The requests that revoke client certificates: CertificateRevoke, and the deletion and creation of a user.
import { ServerError, Status } from "nice-grpc-common";
import type { CertificateRevokeRequest } from "../../../proto/gen/quoratepb/certificate.ts";
import type { Principal } from "../../core/state/auth/auth-command.ts";
import { rootName } from "../../core/state/auth/auth-store.ts";
import { nameOfText } from "../../core/state/auth/user-role-codec.ts";
import { credentialOf, immediately } from "../../pki/revocation.ts";
import { RevocationError, RevocationStore } from "../../pki/revocation-store.ts";
import { checkKnownUser, keyOf, parseOwnCertificate, recordedKey } from "../../pki/revocation-target.ts";
import { type CertificateOptions, refusal } from "./certificate-renewal.ts";

const maxOverlapMs = 365 * 24 * 3600_000;

/** Returns the user of the revoked certificates, and the end of the overlap. */
export function revokeCertificates(
  options: CertificateOptions,
  request: CertificateRevokeRequest,
  principal: Principal,
): Promise<{ readonly user: string; readonly dueMs: number }> {
  const { replica, clock, logger, pki } = options;
  const { certificate, serialNumber, keptCertificate, overlapMs } = request;
  const invalid = (cause: string) => new ServerError(Status.INVALID_ARGUMENT, `failed to revoke: ${cause}`);
  if ([certificate, serialNumber, request.user].filter(Boolean).length !== 1)
    throw invalid("expected one certificate, serial number or user");
  if (keptCertificate !== "" && request.user === "") throw invalid("a certificate to keep requires a user");
  if (overlapMs > maxOverlapMs) throw invalid("the overlap exceeds one year");
  return explained("revoke", async () => {
    if (pki === undefined)
      throw new RevocationError("the cluster does not manage its certificates; use --client-crl-file");
    await replica.readBarrier();
    const nowMs = clock.wallMs();
    const dueMs = overlapMs === 0n ? immediately : Math.floor(nowMs) + Number(overlapMs);
    const store = new RevocationStore(replica, principal, nowMs);
    let revoked: { readonly user: string; readonly keyId?: string; readonly keptKeyId?: string | undefined };
    if (request.user === "") {
      const { user, keyId, expiresMs, renewalTtlMs } =
        certificate === "" ? recordedKey(replica, serialNumber) : keyOf(parseOwnCertificate(pki.dir, certificate));
      // The holder can renew the certificate until the revocation takes effect.
      const lastExpiryMs = Math.max(expiresMs, Math.max(nowMs, dueMs) + renewalTtlMs);
      await store.revokeKey(keyId, { effectiveMs: dueMs, expiresMs: lastExpiryMs });
      revoked = { user, keyId };
    } else {
      const { user } = request;
      checkKnownUser(replica, user);
      const kept = keptCertificate === "" ? undefined : credentialOf(parseOwnCertificate(pki.dir, keptCertificate));
      if (keptCertificate !== "" && kept?.user !== user)
        throw new RevocationError("the certificate to keep is for another user");
      await store.revokeUser(user, dueMs, kept);
      revoked = { user, keptKeyId: kept?.keyId };
    }
    const effective = new Date(Math.max(nowMs, dueMs)).toISOString();
    const { user, ...keys } = revoked;
    // In an audit event, `user` is the caller.
    const fields = { audit: "certificate.revoke", commonName: user, ...keys, effective };
    logger.log("info", "revoked client certificates", fields);
    return { user, dueMs };
  });
}

/** Revokes the certificates of a user that is about to be deleted. */
export async function beforeUserDelete(options: CertificateOptions, user: string, principal: Principal): Promise<void> {
  const { replica, clock, pki } = options;
  if (pki === undefined) return;
  await replica.readBarrier();
  const { auth } = replica.machine;
  const willFail = auth.user(nameOfText(user)) === undefined || (auth.isEnabled && user === rootName);
  if (willFail) return;
  const store = new RevocationStore(replica, principal, clock.wallMs());
  await explained("revoke the certificates of the user", () => store.beforeUserDelete(user));
}

/** Keeps the certificates of a deleted user from working for a new user of the same name. */
export async function beforeUserAdd(options: CertificateOptions, user: string, principal: Principal): Promise<void> {
  const { replica, clock, pki } = options;
  if (pki === undefined) return;
  await replica.readBarrier();
  if (replica.machine.auth.user(nameOfText(user)) !== undefined) return;
  const store = new RevocationStore(replica, principal, clock.wallMs());
  await explained("revoke the earlier certificates of that name", () => store.beforeUserAdd(user));
}

function explained<Result>(action: string, work: () => Promise<Result>): Promise<Result> {
  return work().catch((error: unknown) => {
    if (!(error instanceof RevocationError)) throw error;
    throw refusal(action, error.message);
  });
}
