// Join tokens: the credential with which a member joins a cluster. The text is `qrt1.<id>.<secret>[.<CA hash>]`. The
// cluster stores only a digest of the secret, as the cluster setting `join-token/<id>`.
import { createHash, createHmac, type KeyObject, randomBytes, timingSafeEqual } from "node:crypto";
import type { SettingsTable } from "../core/state/cluster/settings-table.ts";
import type { SettingCommand } from "../core/state/command.ts";

export interface JoinToken {
  /** 12 hexadecimal digits. Not secret. */
  readonly id: string;
  readonly secret: string;
  /** SHA-256 of the peer CA's public key, in hexadecimal. Present only if the cluster manages its certificates. */
  readonly caHash: string | undefined;
}

/** What the cluster stores about a token. */
export interface TokenRecord {
  /** SHA-256 of the secret, in hexadecimal. The secret has 192 random bits, so it needs no salt or slow hash. */
  readonly digest: string;
  readonly createdMs: number;
  /** Unix time in milliseconds. Absent if the token never expires. */
  readonly expiresMs?: number;
  readonly description: string;
  /** The history ID of the cluster that created the token, in hexadecimal. */
  readonly historyId: string;
  /** Binds the token to the peer CA. Absent without managed certificates. */
  readonly seal?: string;
  readonly useCount?: number;
  /** The most recent uses. */
  readonly uses?: readonly TokenUse[];
}

/** One attempt to join, and how far it got. */
export interface TokenUse {
  /** Counts from 1. */
  readonly number: number;
  readonly atMs: number;
  readonly address: string;
  /** In hexadecimal. Present once the leader has accepted the join request. */
  readonly memberId?: string;
  readonly hasCaKeys?: true;
}

/** The signing peer CA of a member with managed certificates. */
export interface TokenAuthority {
  readonly hash: string;
  readonly key: KeyObject;
  /** Whether callers may be connected with certificates of another CA. The member then admits nobody. */
  readonly isRotating: boolean;
}

/** What a token must match to be valid. */
export interface TokenScope {
  readonly nowMs: number;
  readonly historyId?: bigint;
  readonly authority?: TokenAuthority | undefined;
}

export interface TokenOptions extends TokenScope {
  readonly historyId: bigint;
  /** 0 for a token that never expires. */
  readonly ttlMs: number;
  readonly description: string;
}

export type TokenVerification =
  { readonly ok: true; readonly id: string } | { readonly ok: false; readonly reason: string };

type Settings = Pick<SettingsTable, "get" | "list">;

export const defaultTokenTtlMs = 24 * 3600_000;
export const rotationReason =
  "the CAs are being replaced; complete `quorate cert rotate-ca finish` and restart the members first";
const settingPrefix = "join-token/";
const sharedTokenPrefix = "qrs1.";

export function generateJoinToken(caHash?: string): JoinToken {
  return { id: randomBytes(6).toString("hex"), secret: randomBytes(24).toString("base64url"), caHash };
}

export const formatJoinToken = ({ id, secret, caHash }: JoinToken): string =>
  ["qrt1", id, secret, ...(caHash === undefined ? [] : [caHash])].join(".");

/** Returns undefined if `text` is not a join token. */
export function parseJoinToken(text: string): JoinToken | undefined {
  const match = /^qrt1\.([0-9a-f]{12})\.([\w-]{32})(?:\.([0-9a-f]{64}))?$/.exec(text);
  return match === null ? undefined : { id: match[1]!, secret: match[2]!, caHash: match[3] };
}

const digestOf = (secret: string): Buffer => createHash("sha256").update(secret).digest();

/**
 * Binds a token to the peer CA with an HMAC under the CA's key. A plain CA hash would prove nothing: the holder can
 * edit the token's text, and until a rotation ends, a thief of the old CA keys can write token records.
 */
const sealOf = ({ key }: Pick<TokenAuthority, "key">, id: string, digest: string): string =>
  createHmac("sha256", String(key.export({ format: "jwk" }).d))
    .update(`join-token/${id}/${digest}`)
    .digest("hex");

/** The token of members with shared CAs. It is not stored or revocable: the CA keys give full access anyway. */
export const sharedTokenOf = (authority: Pick<TokenAuthority, "key">): string =>
  sharedTokenPrefix + sealOf(authority, "shared", "");

/** Returns the command that stores a token. It is not applied if the token's ID is in use. */
export function storeTokenCommand(token: JoinToken, options: TokenOptions): SettingCommand {
  const { nowMs, ttlMs, description, historyId, authority } = options;
  const digest = digestOf(token.secret).toString("hex");
  const record: TokenRecord = {
    digest,
    createdMs: nowMs,
    ...(ttlMs === 0 ? {} : { expiresMs: nowMs + ttlMs }),
    description,
    historyId: historyId.toString(16),
    ...(authority && { seal: sealOf(authority, token.id, digest) }),
  };
  const value = JSON.stringify(record);
  return { kind: "setting", name: settingPrefix + token.id, value, expected: { value: undefined } };
}

export const revokeTokenCommand = (id: string): SettingCommand => ({
  kind: "setting",
  name: settingPrefix + id,
  value: undefined,
});

export interface StoredToken {
  readonly id: string;
  readonly value: string;
  readonly record: TokenRecord;
}

export function storedToken(settings: Settings, id: string): StoredToken | undefined {
  const value = settings.get(settingPrefix + id);
  return value === undefined ? undefined : { id, value, record: JSON.parse(value) as TokenRecord };
}

/** Returns the command that changes or deletes a record. It is not applied if the record has changed since it was read. */
export const replaceTokenCommand = ({ id, value }: StoredToken, record: TokenRecord | undefined): SettingCommand => ({
  kind: "setting",
  name: settingPrefix + id,
  value: record && JSON.stringify(record),
  expected: { value },
});

/** Returns the reason why a stored token is invalid regardless of its expiry, as a predicate of "the token". */
export function scopeProblem(
  id: string,
  record: TokenRecord,
  { historyId, authority }: TokenScope,
): string | undefined {
  // A forced cluster may start from data that predates a revocation, so all earlier tokens are invalid.
  if (historyId !== undefined && record.historyId !== historyId.toString(16)) {
    return "was created before --force-new-cluster";
  }
  if (authority === undefined) return undefined;
  if (record.seal === undefined) return "is not bound to the cluster's CA";
  return record.seal === sealOf(authority, id, record.digest) ? undefined : "belongs to a CA that was replaced";
}

/** Returns all tokens, including expired ones. */
export const listTokens = (settings: Settings): (TokenRecord & { readonly id: string })[] =>
  settings
    .list(settingPrefix)
    .map(([name, value]) => ({ ...(JSON.parse(value) as TokenRecord), id: name.slice(settingPrefix.length) }));

/**
 * Checks the token of a member that wants to join. Call it after a read barrier, or a partitioned member
 * would accept a revoked token. The reason can be sent to the caller: without the secret, it reveals nothing.
 *
 * @param sharedToken Also accepted; see {@link sharedTokenOf}.
 */
export function verifyJoinToken(
  settings: Settings,
  text: string,
  scope: TokenScope,
  sharedToken?: string,
): TokenVerification {
  const reject = (reason: string): TokenVerification => ({
    ok: false,
    reason: `${reason}; create a new one with \`quorate token create\``,
  });
  if (scope.authority?.isRotating === true) return { ok: false, reason: rotationReason };
  if (sharedToken !== undefined && timingSafeEqual(digestOf(text), digestOf(sharedToken))) return { ok: true, id: "" };
  if (text.startsWith(sharedTokenPrefix))
    return { ok: false, reason: "the leader must run with --shared-ca-dir too, and with the same CAs" };
  const token = parseJoinToken(text);
  if (token === undefined) return reject("the join token is malformed");
  const record = storedToken(settings, token.id)?.record;
  if (record === undefined || !timingSafeEqual(Buffer.from(record.digest, "hex"), digestOf(token.secret))) {
    return reject(`join token ${token.id} is unknown or revoked`);
  }
  const problem = scopeProblem(token.id, record, scope);
  if (problem !== undefined) return reject(`join token ${token.id} ${problem}`);
  if (record.expiresMs !== undefined && scope.nowMs >= record.expiresMs) {
    return reject(`join token ${token.id} expired at ${new Date(record.expiresMs).toISOString()}`);
  }
  return { ok: true, id: token.id };
}

/** The common name of a certificate that was obtained with a token. It names the token and the use. */
export const enrolledName = (id: string, number: number): string => `join-token:${id}:${number}`;

/** Returns undefined for the certificate of a member, which has no common name. */
export function parseEnrolledName(commonName = ""): { readonly id: string; readonly number: number } | undefined {
  const match = /^join-token:([0-9a-f]{12}):(\d+)$/.exec(commonName);
  return match === null ? undefined : { id: match[1]!, number: Number(match[2]) };
}
