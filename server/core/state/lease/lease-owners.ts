// What ownership means for a lease's lifetime: the limit on a user's leases, and the removal of a deleted user's. The
// permissions that depend on it are in auth/authorize.ts.

import type { ByteString } from "../../../../lib/bytes/byte-string.ts";
import type { Principal } from "../auth/auth-command.ts";
import { type AuthStore, rootName } from "../auth/auth-store.ts";
import type { AuthState } from "../auth/authorize.ts";
import type { Command } from "../command.ts";
import { LeaseLimitError } from "../errors.ts";
import type { Steps, WorkBudget } from "../work-budget.ts";

/** A user's share of the capacity is fixed, so that other users' leases cannot lower it. This many users can reach theirs within the capacity. */
const sharesPerCapacity = 8;

/**
 * Other commands wait while a user's deletion removes its leases. Above this many, that is left to the checkpoints, which
 * take a thousand at a time, or to the creation of a user with the same name.
 */
export const maxLeasesPerDeletion = 50_000;

const hasRootRole = (auth: AuthStore, user: ByteString): boolean => auth.user(user)?.roles.includes(rootName) === true;

/** Returns how many leases a user may own. Users with the root role have no limit, and the only other user has the whole capacity. */
export function leaseLimitOf({ auth }: AuthState, user: ByteString, capacity: number): number {
  if (hasRootRole(auth, user)) return Number.POSITIVE_INFINITY;
  return auth.hasSeveralTenants ? Math.floor(capacity / sharesPerCapacity) : capacity;
}

/**
 * @param capacity Undefined for no limit.
 * @throws LeaseLimitError if the user may not own another lease.
 */
export function checkLeaseLimit(state: AuthState, user: Principal, capacity: number | undefined): void {
  if (user === undefined || capacity === undefined) return;
  const count = state.leases.countOf(user);
  const limit = leaseLimitOf(state, user, capacity);
  if (count >= limit) throw new LeaseLimitError(user, count, limit);
}

function isOwnerDeleted({ auth, leases }: AuthState, id: bigint): boolean {
  const owner = leases.get(id)?.owner;
  return owner !== undefined && auth.user(owner) === undefined;
}

/**
 * Removes a lease if its owner was deleted and it has no keys, and returns whether it did. A lease with keys must run out its
 * TTL: one of them may be a lock, which its holder trusts until then.
 */
export function removeIfAbandoned(state: AuthState, id: bigint): boolean {
  if (!isOwnerDeleted(state, id) || state.leases.hasKeys(id)) return false;
  state.leases.remove(id);
  return true;
}

/** Removes the leases without keys of a deleted user, and returns their IDs. */
export function* removeLeasesOf(state: AuthState, user: ByteString, budget: WorkBudget): Steps<readonly bigint[]> {
  const removedIds: bigint[] = [];
  for (const id of state.leases.idsOf(user)) {
    if (removeIfAbandoned(state, id)) removedIds.push(id);
    if (budget.spend(3)) yield;
  }
  return removedIds;
}

/**
 * Whether a command removes leases depending on their keys. It must then wait for an incremental delete, which detaches keys
 * at a different speed on each member.
 */
export function mayRemoveAbandoned(state: AuthState, command: Command): boolean {
  if (command.kind === "user-delete" || command.kind === "user-add") return state.leases.countOf(command.name) > 0;
  return command.kind === "lease-checkpoint" && command.checkpoints.some(({ id }) => isOwnerDeleted(state, id));
}
