// RBAC authorization. One function, `allows`, covers every request, including nested txns. Services call it before they
// start a request, and the state machine calls it again when it applies the command.
import type { ByteString } from "../../../../lib/bytes/byte-string.ts";
import type { Command, Operation, PutOperation, RangeOperation, TxnOperation } from "../command.ts";
import { StateError } from "../errors.ts";
import type { KeyRange } from "../key-range.ts";
import type { LeaseStore } from "../lease/lease-store.ts";
import { type Principal, systemUser } from "./auth-command.ts";
import type { AuthStore, UserPermissions } from "./auth-store.ts";

export interface AuthState {
  readonly auth: AuthStore;
  readonly leases: LeaseStore;
}

/** A request to authorize: a command, or an operation that does not go through the Raft log. */
export type AccessRequest =
  | Command
  | RangeOperation
  /** Watch a key range. */
  | { readonly kind: "watch"; readonly range: KeyRange; readonly wantsPrevious: boolean }
  /** Keep a lease alive. */
  | { readonly kind: "lease-renew"; readonly id: bigint }
  /** List the keys attached to a lease, or learn that it has any. */
  | { readonly kind: "lease-keys"; readonly id: bigint }
  /** Get a user's roles or a role's permissions. */
  | { readonly kind: "user-get" | "role-get"; readonly name: ByteString };

/**
 * Whether `granted` permits the request. Checks every key that the request could read or write, in both branches of a
 * txn regardless of its comparisons. Request kinds that are not listed require the root role.
 */
export function allows(state: AuthState, granted: UserPermissions, request: AccessRequest): boolean {
  if (granted.isRoot) return true;
  const { leases } = state;
  switch (request.kind) {
    case "range":
    case "watch":
      return granted.readable.cover(request.range);
    case "put":
      return allowsPut(state, granted, request);
    case "delete-range":
      return granted.writable.cover(request.range) && (!request.wantsPrevious || granted.readable.cover(request.range));
    case "txn":
      return allowsTxn(state, granted, request);
    case "lease-grant":
      return true;
    // Revoking a lease deletes its keys and renewing it keeps them alive, so both require write access to all of them.
    case "lease-revoke":
      if (otherOwnerOf(leases, granted, request.id) !== undefined) return false;
      return !leases.hasKeyIn(request.id, granted.writable.gaps);
    case "lease-renew":
      // Users that share keys may renew each other's leases, as for the heartbeat of a persistent instance.
      if (otherOwnerOf(leases, granted, request.id) !== undefined && !leases.hasKeys(request.id)) return false;
      return !leases.hasKeyIn(request.id, granted.writable.gaps);
    case "lease-keys":
      return !leases.hasKeyIn(request.id, granted.readable.gaps);
    case "user-get":
      return request.name === granted.user.name;
    case "role-get":
      return granted.user.roles.includes(request.name);
    default:
      return false;
  }
}

/** Returns the owner of a lease if it has one, and that is not the user of `granted`. */
function otherOwnerOf(leases: LeaseStore, granted: UserPermissions, id: bigint): ByteString | undefined {
  const owner = leases.get(id)?.owner;
  return owner === granted.user.name ? undefined : owner;
}

function allowsPut(state: AuthState, granted: UserPermissions, { key, lease, wantsPrevious }: PutOperation): boolean {
  if (!granted.writable.include(key) || (wantsPrevious && !granted.readable.include(key))) return false;
  if (lease === 0n) return true;
  if (locksOutOwner(state, granted, lease, key)) return false;
  // Attaching a key to a lease requires write access to all keys that are already attached, since they share its
  // lifetime.
  return !state.leases.hasKeyIn(lease, granted.writable.gaps);
}

/** Whether attaching `key` to another user's lease would leave that user unable to renew, revoke or use it. */
function locksOutOwner({ auth, leases }: AuthState, granted: UserPermissions, id: bigint, key: ByteString): boolean {
  const owner = otherOwnerOf(leases, granted, id);
  const ownerGranted = owner === undefined ? undefined : auth.permissionsOf(owner);
  if (ownerGranted === undefined || ownerGranted.isRoot || ownerGranted.writable.include(key)) return false;
  // An owner that has lost its permission on an attached key must not block the users that have taken the keys over.
  const isLockedOut = leases.hasKeyIn(id, ownerGranted.writable.gaps);
  return !isLockedOut;
}

function allowsTxn(state: AuthState, granted: UserPermissions, { compares, success, failure }: TxnOperation): boolean {
  const allowsOperation = (operation: Operation): boolean =>
    operation.kind === "empty" || allows(state, granted, operation);
  return (
    compares.every(({ range }) => granted.readable.cover(range)) &&
    success.every(allowsOperation) &&
    failure.every(allowsOperation)
  );
}

/**
 * Authorizes a command at apply time, since permissions may have changed after it was proposed.
 * @throws StateError `user-empty`, `permission-denied`
 */
export function authorizeCommand({ auth, leases }: AuthState, command: Command, principal: Principal): void {
  if (!auth.isEnabled || principal === systemUser || isInternal(command)) return;
  if (principal === undefined) throw new StateError("user-empty");
  authorize({ auth, leases }, principal, command);
}

/** @throws StateError `permission-denied` */
export function authorize(state: AuthState, user: ByteString, request: AccessRequest): void {
  const granted = state.auth.permissionsOf(user);
  if (granted === undefined || !allows(state, granted, request)) throw new StateError("permission-denied");
}

/**
 * Whether only the server can issue this command. Earlier builds logged it without a principal while auth was disabled,
 * and a replay must give the same result.
 */
function isInternal(command: Command): boolean {
  switch (command.kind) {
    case "lease-checkpoint":
    case "member-publish":
    case "history-begin":
      return true;
    case "lease-revoke":
      return command.expiry !== undefined;
    default:
      return false;
  }
}

/**
 * Whether authorizing the command depends on the keys attached to a lease. Such a command must wait for an incremental
 * delete to finish, because members delete at different speeds and would decide differently.
 */
export function dependsOnLeaseKeys(command: Command | Operation): boolean {
  switch (command.kind) {
    case "put":
      return command.lease !== 0n;
    case "lease-revoke":
      return command.expiry === undefined;
    case "txn":
      return command.success.some(dependsOnLeaseKeys) || command.failure.some(dependsOnLeaseKeys);
    default:
      return false;
  }
}
