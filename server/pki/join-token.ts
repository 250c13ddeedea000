// Join tokens: the credential with which a member joins a cluster. The text is `qrt1.<id>.<secret>[.<CA hash>]`. The
// cluster stores only a digest of the secret, as the cluster setting `join-token/<id>`.
import { createHash, randomBytes, timingSafeEqual } from "node:crypto";
import type { SettingsTable } from "../state/cluster/settings-table.ts";
import type { SettingCommand } from "../state/command.ts";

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
}

export interface TokenOptions {
  readonly nowMs: number;
  /** 0 for a token that never expires. */
  readonly ttlMs: number;
  readonly description: string;
}

export type TokenVerification =
  | { readonly ok: true; readonly id: string }
  | { readonly ok: false; readonly reason: string };

type Settings = Pick<SettingsTable, "get" | "list">;

export const defaultTokenTtlMs = 24 * 3600_000;
const settingPrefix = "join-token/";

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

/** Returns the command that stores a token. It is not applied if the token's ID is in use. */
export function storeTokenCommand(token: JoinToken, options: TokenOptions): SettingCommand {
  const { nowMs, ttlMs, description } = options;
  const record: TokenRecord = {
    digest: digestOf(token.secret).toString("hex"),
    createdMs: nowMs,
    ...(ttlMs === 0 ? {} : { expiresMs: nowMs + ttlMs }),
    description,
  };
  const value = JSON.stringify(record);
  return { kind: "setting", name: settingPrefix + token.id, value, expected: { value: undefined } };
}

export const revokeTokenCommand = (id: string): SettingCommand => ({
  kind: "setting",
  name: settingPrefix + id,
  value: undefined,
});

/** Returns all tokens, including expired ones. */
export const listTokens = (settings: Settings): (TokenRecord & { readonly id: string })[] =>
  settings
    .list(settingPrefix)
    .map(([name, value]) => ({ ...(JSON.parse(value) as TokenRecord), id: name.slice(settingPrefix.length) }));

/**
 * Checks the token of a member that wants to join. Call it after a read barrier, or a partitioned member
 * would accept a revoked token. The reason can be sent to the caller: without the secret, it reveals nothing.
 */
export function verifyJoinToken(
  settings: Settings,
  text: string,
  { nowMs }: { readonly nowMs: number },
): TokenVerification {
  const reject = (reason: string): TokenVerification => ({
    ok: false,
    reason: `${reason}; create a new one with \`quorate token create\``,
  });
  const token = parseJoinToken(text);
  if (token === undefined) return reject("the join token is malformed");
  const value = settings.get(settingPrefix + token.id);
  const record = value === undefined ? undefined : (JSON.parse(value) as TokenRecord);
  if (record === undefined || !timingSafeEqual(Buffer.from(record.digest, "hex"), digestOf(token.secret))) {
    return reject(`join token ${token.id} is unknown or revoked`);
  }
  if (record.expiresMs !== undefined && nowMs >= record.expiresMs) {
    return reject(`join token ${token.id} expired at ${new Date(record.expiresMs).toISOString()}`);
  }
  return { ok: true, id: token.id };
}
