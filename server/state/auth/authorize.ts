// Who may do what. One function decides about every request that touches keys, whole trees of them: services ask it before
// they begin, and the state machine asks it again when the command is applied.
import type { ByteString } from "../../lib/byte-string.ts";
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

/** What somebody wants to do: a command, or one of the things that do not go through the log. */
export type AccessRequest =
  | Command
  | RangeOperation
  /** To hear of changes. */
  | { readonly kind: "watch"; readonly range: KeyRange; readonly wantsPrevious: boolean }
  /** To give a lease its full time again. */
  | { readonly kind: "lease-renew"; readonly id: bigint }
  /** To hear which keys hang on a lease, or that they do. */
  | { readonly kind: "lease-keys"; readonly id: bigint }
  /** To see a user's roles, or what a role may do. */
  | { readonly kind: "user-get" | "role-get"; readonly name: ByteString };

/**
 * Whether somebody with these granted may do it. Every key that a request reads, writes or could write counts, in both
 * branches of a txn, whatever its comparisons say; what is not listed here takes the role root.
 */
export function allows(leases: LeaseStore, granted: UserPermissions, request: AccessRequest): boolean {
  if (granted.isRoot) return true;
  switch (request.kind) {
    case "range":
    case "watch":
      return granted.readable.cover(request.range);
    case "put":
      return allowsPut(leases, granted, request);
    case "delete-range":
      return granted.writable.cover(request.range) && (!request.wantsPrevious || granted.readable.cover(request.range));
    case "txn":
      return allowsTxn(leases, granted, request);
    case "lease-grant":
      return true;
    // Whoever ends a lease deletes its keys, and whoever renews it keeps them.
    case "lease-revoke":
    case "lease-renew":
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

function allowsPut(leases: LeaseStore, granted: UserPermissions, { key, lease, wantsPrevious }: PutOperation): boolean {
  if (!granted.writable.include(key) || (wantsPrevious && !granted.readable.include(key))) return false;
  // The end of the lease would be the end of its other keys, too.
  return lease === 0n || !leases.hasKeyIn(lease, granted.writable.gaps);
}

function allowsTxn(
  leases: LeaseStore,
  granted: UserPermissions,
  { compares, success, failure }: TxnOperation,
): boolean {
  const allowsOperation = (operation: Operation): boolean =>
    operation.kind === "empty" || allows(leases, granted, operation);
  return (
    compares.every(({ range }) => granted.readable.cover(range)) &&
    success.every(allowsOperation) &&
    failure.every(allowsOperation)
  );
}

/**
 * Refuses a command whose principal may not give it now, whatever was true when it was proposed.
 * @throws StateError `user-empty`, `permission-denied`
 */
export function authorizeCommand({ auth, leases }: AuthState, command: Command, principal: Principal): void {
  if (!auth.isEnabled || principal === systemUser || isInternal(command)) return;
  if (principal === undefined) throw new StateError("user-empty");
  authorize({ auth, leases }, principal, command);
}

/** @throws StateError `permission-denied` */
export function authorize({ auth, leases }: AuthState, user: ByteString, request: AccessRequest): void {
  const granted = auth.permissionsOf(user);
  if (granted === undefined || !allows(leases, granted, request)) throw new StateError("permission-denied");
}

/** What no client can ask for. It may have been proposed before accounts counted, and must not be lost. */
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
 * Whether it depends on the keys of a lease who may give this command. While a wide deletion takes keys away, members would
 * come to different answers.
 */
export function dependsOnLeaseKeys(command: Command): boolean {
  switch (command.kind) {
    case "put":
      return command.lease !== 0n;
    case "lease-revoke":
      return command.expiry === undefined;
    case "txn":
      return command.success.some(operationDepends) || command.failure.some(operationDepends);
    default:
      return false;
  }
}

function operationDepends(operation: Operation): boolean {
  return (operation.kind === "put" || operation.kind === "txn") && dependsOnLeaseKeys(operation);
}
