// Who may do what. One function decides about every request that touches keys, whole trees of them: services ask it before
// they begin, and the state machine asks it again when the command is applied.
import type { ByteString } from "../../lib/byte-string.ts";
import type { Command, Operation, PutOperation, RangeOperation, TxnOperation } from "../command.ts";
import { StateError } from "../errors.ts";
import type { KeyRange } from "../key-range.ts";
import type { LeaseStore } from "../lease/lease-store.ts";
import { type Author, byMembers } from "./auth-command.ts";
import type { AuthStore, Rights } from "./auth-store.ts";

export interface AccountState {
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
 * Whether somebody with these rights may do it. Every key that a request reads, writes or could write counts, in both
 * branches of a txn, whatever its comparisons say; what is not listed here takes the role root.
 */
export function allows(leases: LeaseStore, rights: Rights, request: AccessRequest): boolean {
  if (rights.isRoot) return true;
  switch (request.kind) {
    case "range":
    case "watch":
      return rights.readable.cover(request.range);
    case "put":
      return allowsPut(leases, rights, request);
    case "delete-range":
      return rights.writable.cover(request.range) && (!request.wantsPrevious || rights.readable.cover(request.range));
    case "txn":
      return allowsTxn(leases, rights, request);
    case "lease-grant":
      return true;
    // Whoever ends a lease deletes its keys, and whoever renews it keeps them.
    case "lease-revoke":
    case "lease-renew":
      return !leases.hasKeyIn(request.id, rights.writable.gaps);
    case "lease-keys":
      return !leases.hasKeyIn(request.id, rights.readable.gaps);
    case "user-get":
      return request.name === rights.user.name;
    case "role-get":
      return rights.user.roles.includes(request.name);
    default:
      return false;
  }
}

function allowsPut(leases: LeaseStore, rights: Rights, { key, lease, wantsPrevious }: PutOperation): boolean {
  if (!rights.writable.include(key) || (wantsPrevious && !rights.readable.include(key))) return false;
  // The end of the lease would be the end of its other keys, too.
  return lease === 0n || !leases.hasKeyIn(lease, rights.writable.gaps);
}

function allowsTxn(leases: LeaseStore, rights: Rights, { compares, success, failure }: TxnOperation): boolean {
  const allowsOperation = (operation: Operation): boolean =>
    operation.kind === "empty" || allows(leases, rights, operation);
  return (
    compares.every(({ range }) => rights.readable.cover(range)) &&
    success.every(allowsOperation) &&
    failure.every(allowsOperation)
  );
}

/**
 * Refuses a command whose author may not give it now, whatever was true when it was proposed.
 * @throws StateError `user-empty`, `permission-denied`
 */
export function checkAuthor({ auth, leases }: AccountState, command: Command, author: Author): void {
  if (!auth.isEnabled || author === byMembers || isOfMembers(command)) return;
  if (author === undefined) throw new StateError("user-empty");
  checkRights({ auth, leases }, author, command);
}

/** @throws StateError `permission-denied` */
export function checkRights({ auth, leases }: AccountState, user: ByteString, request: AccessRequest): void {
  const rights = auth.rightsOf(user);
  if (rights === undefined || !allows(leases, rights, request)) throw new StateError("permission-denied");
}

/** What no client can ask for. It may have been proposed before accounts counted, and must not be lost. */
function isOfMembers(command: Command): boolean {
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
