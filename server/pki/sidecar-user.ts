// The RBAC user as which the registry sidecar of a member with managed certificates connects.
import type { InternalCommand } from "../core/replica/options.ts";
import type { Replica } from "../core/replica/replica.ts";
import { systemUser } from "../core/state/auth/auth-command.ts";
import type { Permission } from "../core/state/auth/user-role-codec.ts";
import { StateError } from "../core/state/errors.ts";
import { propose } from "./token-store.ts";

export interface SidecarUser {
  /** The name of the user and of its role, in ASCII. Sidecars that need different permissions have different names. */
  readonly name: string;
  readonly permissions: readonly Permission[];
}

/**
 * Creates the user and its role. Does nothing if the user has a role or a password, so an operator's changes stay.
 * Several members may run it at once, and it resumes after a crash.
 *
 * @throws ReplicaError, StateError
 */
export async function createSidecarUser(replica: Replica, { name, permissions }: SidecarUser): Promise<void> {
  const user = replica.machine.auth.user(name);
  if (user !== undefined && (user.roles.length > 0 || !user.hasNoPassword)) return;
  await proposeAuthCommands(replica, [
    { kind: "role-add", name },
    ...permissions.map((permission) => ({ kind: "role-grant-permission", name, permission }) as const),
    { kind: "user-add", name, passwordHash: "", hasNoPassword: true },
    { kind: "user-grant-role", name, role: name },
  ]);
}

/** Proposes the commands in order. A user or role that exists already is not an error. */
export async function proposeAuthCommands(replica: Replica, commands: readonly InternalCommand[]): Promise<void> {
  for (const command of commands) {
    await propose(replica, command, systemUser).catch((error: unknown) => {
      if (!(error instanceof StateError && ["role-exists", "user-exists"].includes(error.code))) throw error;
    });
  }
}
