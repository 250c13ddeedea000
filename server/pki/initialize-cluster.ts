// The replicated part of `quorate init`: the root user, auth, and the first join token.
import type { InternalCommand } from "../replica/options.ts";
import type { Replica } from "../replica/replica.ts";
import { systemUser } from "../state/auth/auth-command.ts";
import { requiredFeatureVersions } from "../state/feature-version.ts";
import { defaultTokenTtlMs, formatJoinToken, generateJoinToken, type TokenAuthority } from "./join-token.ts";
import { propose, registerJoinToken } from "./token-store.ts";

/** Set last, so that an interrupted initialization is resumed, and a finished one does not undo later changes. */
const doneSetting = "pki/initialized";

/**
 * Returns the join token, or undefined if the cluster was already initialized or cannot store tokens yet.
 *
 * @throws ReplicaError, StateError
 */
export async function initializeCluster(
  replica: Replica,
  authority: TokenAuthority,
  nowMs: number,
): Promise<string | undefined> {
  const { auth, settings } = replica.machine;
  if (settings.get(doneSetting) !== undefined) return undefined;
  const apply = (command: InternalCommand) => propose(replica, command, systemUser);
  if (!auth.isEnabled) {
    const name = "root";
    if (auth.role(name) === undefined) await apply({ kind: "role-add", name });
    if (auth.user(name) === undefined) await apply({ kind: "user-add", name, passwordHash: "", hasNoPassword: true });
    await apply({ kind: "user-grant-role", name, role: name });
    await apply({ kind: "auth-enable" });
  }
  if (replica.machine.featureVersion < requiredFeatureVersions.setting) return undefined;
  const token = generateJoinToken(authority.hash);
  await registerJoinToken(replica, token, {
    nowMs,
    authority,
    ttlMs: defaultTokenTtlMs,
    description: "created by quorate init",
  });
  await apply({ kind: "setting", name: doneSetting, value: "true" });
  return formatJoinToken(token);
}
