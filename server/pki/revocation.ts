// The replicated revocations of managed client certificates, and the check of a certificate against them. See DESIGN.md.
import { createHash, type X509Certificate } from "node:crypto";
import { queueMicrotask } from "../../lib/async/microtask.ts";
import { firstIssuedMsOf } from "../../proto/renewable-certificate.ts";
import type { SettingsTable } from "../core/state/cluster/settings-table.ts";
import { certificateNames } from "../transport/tls/certificate.ts";
import { spkiOf } from "../transport/tls/x509-library.ts";

/** What a certificate shares with all its renewals. */
export interface Credential {
  readonly user: string;
  /** See {@link keyIdOf}. Undefined for a certificate that was recorded without it. */
  readonly keyId: string | undefined;
  /** See {@link firstIssuedMsOf}. */
  readonly firstIssuedMs: number;
}

/** Revokes one credential. */
export interface KeyRevocation {
  /** The wall clock time from which the revocation applies, or {@link immediately}. */
  readonly effectiveMs: number;
  /** The latest expiry of any certificate with the key. */
  readonly expiresMs: number;
}

/** Revokes the credentials of a user that were first issued before a time, whether or not they were recorded. */
export interface UserRule {
  readonly issuedBeforeMs: number;
  readonly keptKeyId?: string | undefined;
  /** As in {@link KeyRevocation}. */
  readonly effectiveMs: number;
}

export interface UserRevocations {
  /** Each rule revokes everything that the earlier ones do, but takes effect later. */
  readonly rules: readonly UserRule[];
  readonly updatedMs: number;
}

type Settings = Pick<SettingsTable, "get">;

/** The effective time of a revocation without an overlap, which therefore depends on no member's clock. */
export const immediately = 0;

export const revocationPrefix = "revocation/";
export const keyPrefix = `${revocationPrefix}key/`;
export const userPrefix = `${revocationPrefix}user/`;
/** The latest `issuedBeforeMs` of the deleted users whose rules were dropped. It applies to users that are added later. */
export const horizonSetting = `${revocationPrefix}horizon`;

/** Identifies a certificate together with its renewals, which keep the key. */
export const keyIdOf = ({ publicKey }: X509Certificate): string =>
  createHash("sha256").update(spkiOf(publicKey)).digest("hex").slice(0, 32);

/** Returns undefined for a certificate of another PKI, which has its own CRL. */
export function credentialOf(certificate: X509Certificate): Credential | undefined {
  // Despite its type, an empty subject is undefined.
  if (!certificate.subject?.startsWith("O=Quorate\n")) return undefined;
  return {
    user: certificateNames(certificate).commonName,
    keyId: keyIdOf(certificate),
    firstIssuedMs: firstIssuedMsOf(certificate.serialNumber),
  };
}

export const parseSetting = <Value>(text: string | undefined): Value | undefined =>
  text === undefined ? undefined : JSON.parse(text);

const rulesOf = (settings: Settings, user: string): readonly UserRule[] =>
  parseSetting<UserRevocations>(settings.get(userPrefix + user))?.rules ?? [];

/** Returns the wall clock time from which a credential is revoked; Infinity if it is not. */
export function revokedFromMs(settings: Settings, credential: Credential | undefined): number {
  if (credential === undefined) return Number.POSITIVE_INFINITY;
  const { user, keyId, firstIssuedMs } = credential;
  const byKey = keyId === undefined ? undefined : parseSetting<KeyRevocation>(settings.get(keyPrefix + keyId));
  const byUser = rulesOf(settings, user).filter(({ issuedBeforeMs, keptKeyId }) => {
    const isKept = keptKeyId !== undefined && keptKeyId === keyId;
    return firstIssuedMs < issuedBeforeMs && !isKept;
  });
  return Math.min(byKey?.effectiveMs ?? Number.POSITIVE_INFINITY, ...byUser.map(({ effectiveMs }) => effectiveMs));
}

export const horizonMsOf = (settings: Settings): number => Number(settings.get(horizonSetting) ?? 0);

/** Returns the earliest issue time that no revocation of `user` covers. An issuer whose clock is behind uses it instead. */
export const minIssuedMsOf = (settings: Settings, user: string): number =>
  Math.max(horizonMsOf(settings), ...rulesOf(settings, user).map(({ issuedBeforeMs }) => issuedBeforeMs));

/** Calls `listener` in a microtask after revocations were applied or a snapshot was installed. Returns a function that stops it. */
export function onRevocationsChanged({ listeners }: SettingsTable, listener: () => void): () => void {
  let isScheduled = false;
  const onSetting = (name: string | undefined): void => {
    if (isScheduled || (name !== undefined && !name.startsWith(revocationPrefix))) return;
    isScheduled = true;
    queueMicrotask(() => {
      isScheduled = false;
      listener();
    });
  };
  listeners.add(onSetting);
  return () => void listeners.delete(onSetting);
}
