// The replicated RBAC state: whether auth is enabled, users, roles and permissions. Every change increments the auth
// revision, which lets callers detect stale authorization decisions. The MVCC revision is not affected.
import type { ByteString } from "../../../../lib/bytes/byte-string.ts";
import { OrderedMap } from "../../../../lib/collections/ordered-map.ts";
import type { Backend } from "../../storage/backend.ts";
import { decodeCheckedRow, encodeCheckedRow } from "../checked-row.ts";
import { type AuthPosition, initialAuthPosition, readAuthPosition, writeAuthPosition } from "../meta.ts";
import { type Principal, systemUser } from "./auth-command.ts";
import { GrantedRanges } from "./granted-ranges.ts";
import { decodeRole, decodeUser, encodeRole, encodeUser, type Role, type User } from "./user-role-codec.ts";

/** The name of the role that has all permissions, and of the user who must have that role while auth is enabled. */
export const rootName: ByteString = "root";

/** The effective permissions of a user, merged from all of the user's roles. */
export interface UserPermissions {
  readonly user: User;
  /** Whether the user has the root role, which allows everything, including cluster and auth administration. */
  readonly isRoot: boolean;
  readonly readable: GrantedRanges;
  readonly writable: GrantedRanges;
}

export class AuthStore {
  readonly #backend: Backend;
  #position = initialAuthPosition;
  #users = new OrderedMap<User>();
  #roles = new OrderedMap<Role>();
  /** Cache of effective permissions by user name. Cleared on every change. */
  readonly #granted = new Map<ByteString, UserPermissions>();
  /** Cache of the number of users without the root role. Cleared on every change. */
  #nonRootCount: number | undefined;
  /** The auth revision at which the tables were loaded, and that of each password that was set since. */
  #loadedRevision = 0;
  readonly #passwordRevisions = new Map<ByteString, number>();

  constructor(backend: Backend) {
    this.#backend = backend;
    this.reload();
  }

  /** Loads the state from the tables. Called at startup and after a snapshot is installed. */
  reload(): void {
    this.#position = readAuthPosition(this.#backend);
    this.#loadedRevision = this.#position.revision;
    this.#passwordRevisions.clear();
    this.#granted.clear();
    this.#nonRootCount = undefined;
    this.#users = new OrderedMap();
    this.#roles = new OrderedMap();
    for (const { key, value } of this.#backend.scan("authUsers", "", undefined)) {
      this.#users.set(key, decodeUser(decodeCheckedRow("authUsers", key, value)));
    }
    for (const { key, value } of this.#backend.scan("authRoles", "", undefined)) {
      this.#roles.set(key, decodeRole(decodeCheckedRow("authRoles", key, value)));
    }
  }

  get isEnabled(): boolean {
    return this.#position.isEnabled;
  }

  get revision(): number {
    return this.#position.revision;
  }

  /**
   * Returns the principal to record in a log entry. A client's is omitted while auth is disabled. The server's own never
   * is, because auth may be enabled before the entry is applied.
   */
  principalToLog(principal: Principal): Principal {
    return this.isEnabled || principal === systemUser ? principal : undefined;
  }

  /** Enables or disables auth. Does not increment the auth revision. */
  setEnabled(isEnabled: boolean): void {
    this.#setPosition({ ...this.#position, isEnabled });
  }

  user(name: ByteString): User | undefined {
    return this.#users.get(name);
  }

  role(name: ByteString): Role | undefined {
    return this.#roles.get(name);
  }

  /** Returns all user names in byte order. */
  userNames(): readonly ByteString[] {
    return [...this.#users.keys("", undefined)];
  }

  /** Returns all role names in byte order. */
  roleNames(): readonly ByteString[] {
    return [...this.#roles.keys("", undefined)];
  }

  /** Returns the users that have `role`, ordered by name. */
  usersWith(role: ByteString): readonly User[] {
    return this.userNames().flatMap((name) => {
      const user = this.#users.get(name);
      return user?.roles.includes(role) ? [user] : [];
    });
  }

  /** Whether several users lack the root role. If only one does, its limits need not leave room for another. */
  get hasSeveralTenants(): boolean {
    this.#nonRootCount ??= this.userNames().length - this.usersWith(rootName).length;
    return this.#nonRootCount > 1;
  }

  /**
   * Returns an auth revision since which the user has had its current password. It is not stored, so it differs between
   * members and must not affect how a command is applied.
   */
  passwordRevisionOf(name: ByteString): number {
    return this.#passwordRevisions.get(name) ?? this.#loadedRevision;
  }

  setUser(user: User): void {
    if (this.#users.get(user.name)?.passwordHash !== user.passwordHash)
      this.#passwordRevisions.set(user.name, this.revision + 1);
    this.#users.set(user.name, user);
    this.#backend.set("authUsers", user.name, encodeCheckedRow(user.name, encodeUser(user)));
  }

  /** Removes an existing user. */
  removeUser(name: ByteString): void {
    this.#users.delete(name);
    this.#passwordRevisions.delete(name);
    this.#backend.remove("authUsers", name);
  }

  setRole(role: Role): void {
    this.#roles.set(role.name, role);
    this.#backend.set("authRoles", role.name, encodeCheckedRow(role.name, encodeRole(role)));
  }

  /** Removes an existing role. The caller must also revoke it from all users. */
  removeRole(name: ByteString): void {
    this.#roles.delete(name);
    this.#backend.remove("authRoles", name);
  }

  /**
   * Increments the auth revision and clears the permission cache. Call once per command that changes users or roles.
   */
  countChange(): void {
    this.#granted.clear();
    this.#nonRootCount = undefined;
    this.#setPosition({ ...this.#position, revision: this.#position.revision + 1 });
  }

  /** Returns a user's effective permissions, or undefined if the user does not exist. */
  permissionsOf(name: ByteString): UserPermissions | undefined {
    const known = this.#granted.get(name);
    if (known !== undefined) return known;
    const user = this.#users.get(name);
    if (user === undefined) return undefined;
    const permissions = user.roles.flatMap((role) => this.#roles.get(role)?.permissions ?? []);
    const granted = {
      user,
      isRoot: user.roles.includes(rootName),
      readable: new GrantedRanges(permissions.filter(({ type }) => type !== "write").map(({ range }) => range)),
      writable: new GrantedRanges(permissions.filter(({ type }) => type !== "read").map(({ range }) => range)),
    };
    this.#granted.set(name, granted);
    return granted;
  }

  #setPosition(position: AuthPosition): void {
    this.#position = position;
    writeAuthPosition(this.#backend, position);
  }
}
