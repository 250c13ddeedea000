// Replicates join tokens and records their uses.

import type { InternalCommand } from "../core/replica/options.ts";
import type { Replica } from "../core/replica/replica.ts";
import { type Principal, systemUser } from "../core/state/auth/auth-command.ts";
import {
  type JoinToken,
  listTokens,
  replaceTokenCommand,
  revokeTokenCommand,
  storedToken,
  storeTokenCommand,
  type TokenOptions,
  type TokenRecord,
  type TokenUse,
} from "./join-token.ts";

type TokenReplica = Pick<Replica, "machine" | "proposeInternal">;

/** Expired tokens are kept this long, so that a member that uses one is told why it was rejected. */
const expiredRetentionMs = 7 * 24 * 3600_000;
const maxPrunedTokens = 16;
/** Keeps a record within the size limit of a setting. */
const maxListedUses = 32;
/** Attempts to change a record that other members change at the same time. */
const maxAttempts = 32;

/**
 * Resolves to whether the command changed a setting, so it is `false` for a command of another kind.
 *
 * @throws ReplicaError, StateError
 */
export async function propose(replica: TokenReplica, command: InternalCommand, principal: Principal): Promise<boolean> {
  const { result } = await replica.proposeInternal(command, principal);
  if (result.kind === "rejected") throw result.error;
  return result.kind === "setting" && result.isApplied;
}

/**
 * Stores a token and deletes some that expired long ago. Returns false if its ID is in use.
 *
 * @param options.caller Default: the member itself.
 * @throws ReplicaError, StateError
 */
export async function registerJoinToken(
  replica: TokenReplica,
  token: JoinToken,
  options: Omit<TokenOptions, "historyId"> & { readonly caller?: { readonly principal: Principal } },
): Promise<boolean> {
  const { settings, historyId } = replica.machine;
  const principal = options.caller === undefined ? systemUser : options.caller.principal;
  const stale = listTokens(settings)
    .filter(({ expiresMs }) => expiresMs !== undefined && expiresMs + expiredRetentionMs < options.nowMs)
    .slice(0, maxPrunedTokens);
  await Promise.all(stale.map(({ id }) => propose(replica, revokeTokenCommand(id), principal)));
  return propose(replica, storeTokenCommand(token, { ...options, historyId }), principal);
}

/**
 * Deletes a token. Returns its last record, or undefined if uses kept changing it or it was already deleted.
 *
 * @throws ReplicaError, StateError
 */
export async function revokeJoinToken(
  replica: TokenReplica,
  id: string,
  principal: Principal,
): Promise<TokenRecord | undefined> {
  // Try a conditional delete first, to return the exact record. If a use changes the record meanwhile, delete it
  // unconditionally, so that the token's holder cannot delay the revocation.
  const stored = storedToken(replica.machine.settings, id);
  if (stored && (await propose(replica, replaceTokenCommand(stored, undefined), principal))) return stored.record;
  await propose(replica, revokeTokenCommand(id), principal);
  return undefined;
}

/**
 * Adds a use to a token, or completes the one with the same number or member ID. Call it before granting anything: the
 * write is conditional, so either the revocation reports the use or the use fails.
 *
 * @returns The number of the use, or the reason for denying it.
 * @throws ReplicaError, StateError
 */
export async function recordTokenUse(
  replica: TokenReplica,
  id: string,
  change: Omit<TokenUse, "number"> & { readonly number?: number | undefined },
): Promise<number | "revoked" | "busy"> {
  for (let attempt = 0; attempt < maxAttempts; attempt++) {
    const stored = storedToken(replica.machine.settings, id);
    if (stored === undefined) return "revoked";
    const { uses = [], useCount = 0 } = stored.record;
    const earlier = uses.find(({ number, memberId }) =>
      change.memberId === undefined
        ? number === change.number
        : memberId === change.memberId || (memberId === undefined && number === change.number),
    );
    const use = { ...change, ...earlier, number: earlier?.number ?? useCount + 1 };
    const record = {
      ...stored.record,
      useCount: Math.max(useCount, use.number),
      uses: earlier ? uses.map((each) => (each === earlier ? use : each)) : [...uses, use].slice(-maxListedUses),
    };
    if (await propose(replica, replaceTokenCommand(stored, record), systemUser)) return use.number;
  }
  return "busy";
}
