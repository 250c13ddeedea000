// Replicates join tokens.
import type { Replica } from "../replica/replica.ts";
import { type Principal, systemUser } from "../state/auth/auth-command.ts";
import type { SettingCommand } from "../state/command.ts";
import { type JoinToken, listTokens, revokeTokenCommand, storeTokenCommand, type TokenOptions } from "./join-token.ts";

type TokenReplica = Pick<Replica, "machine" | "proposeInternal">;

/** Expired tokens are kept this long, so that a member that uses one is told why it was rejected. */
const expiredRetentionMs = 7 * 24 * 3600_000;
const maxPrunedTokens = 16;

async function propose(replica: TokenReplica, command: SettingCommand, principal: Principal): Promise<boolean> {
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
  options: TokenOptions & { readonly caller?: { readonly principal: Principal } },
): Promise<boolean> {
  const principal = options.caller === undefined ? systemUser : options.caller.principal;
  const stale = listTokens(replica.machine.settings)
    .filter(({ expiresMs }) => expiresMs !== undefined && expiresMs + expiredRetentionMs < options.nowMs)
    .slice(0, maxPrunedTokens);
  await Promise.all(stale.map(({ id }) => revokeJoinToken(replica, id, principal)));
  return propose(replica, storeTokenCommand(token, options), principal);
}

/** @throws ReplicaError, StateError */
export async function revokeJoinToken(replica: TokenReplica, id: string, principal: Principal): Promise<void> {
  await propose(replica, revokeTokenCommand(id), principal);
}
