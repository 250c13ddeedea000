// The replicated part of `quorate init` and of --shared-ca-dir: the root user, auth, and the first join token.
import { putSetting } from "../core/replica/membership/records.ts";
import type { Replica } from "../core/replica/replica.ts";
import { defaultTokenTtlMs, formatJoinToken, generateJoinToken, type TokenAuthority } from "./join-token.ts";
import { proposeAuthCommands } from "./sidecar-user.ts";
import { registerJoinToken } from "./token-store.ts";

/** Set last, so that an interrupted initialization is resumed, and a finished one does not undo later changes. */
const doneSetting = "pki/initialized";

/**
 * Returns the join token, or undefined if the cluster was already initialized.
 *
 * @param authority Undefined if no token is needed. Several members may then run this at once.
 * @throws ReplicaError, StateError
 */
export async function initializeCluster(
  replica: Replica,
  authority: TokenAuthority | undefined,
  nowMs: number,
): Promise<string | undefined> {
  const { auth, settings } = replica.machine;
  if (settings.get(doneSetting) !== undefined) return undefined;
  if (!auth.isEnabled) {
    const name = "root";
    await proposeAuthCommands(replica, [
      { kind: "role-add", name },
      { kind: "user-add", name, passwordHash: "", hasNoPassword: true },
      { kind: "user-grant-role", name, role: name },
      { kind: "auth-enable" },
    ]);
  }
  const token = authority && generateJoinToken(authority.hash);
  if (token !== undefined) {
    const description = "created by quorate init";
    await registerJoinToken(replica, token, { nowMs, authority, ttlMs: defaultTokenTtlMs, description });
  }
  await putSetting(replica, { name: doneSetting, value: "true" });
  return token && formatJoinToken(token);
}
