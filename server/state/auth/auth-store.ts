// The replicated accounts: whether they count, users, roles, and what each user may do. Every change raises the auth
// revision, by which whoever decided something earlier sees that it may not hold any more. The store's own revision stays.
import type { ByteString } from "../../lib/byte-string.ts";
import { OrderedMap } from "../../lib/ordered-map.ts";
import type { Backend } from "../../storage/backend.ts";
import { decodeCheckedRow, encodeCheckedRow } from "../checked-row.ts";
import { type AuthPosition, initialAuthPosition, readAuthPosition, writeAuthPosition } from "../meta.ts";
import type { Principal } from "./auth-command.ts";
import { GrantedRanges } from "./granted-ranges.ts";
import { decodeRole, decodeUser, encodeRole, encodeUser, type Role, type User } from "./user-role-codec.ts";

/** Who has the role of this name may do everything; the user of this name must have it while accounts are on. */
export const rootName: ByteString = "root";

/** What a user may do. */
export interface UserPermissions {
  readonly user: User;
  /** Everything, members and accounts included. */
  readonly isRoot: boolean;
  readonly readable: GrantedRanges;
  readonly writable: GrantedRanges;
}

export class AuthStore {
  readonly #backend: Backend;
  #position = initialAuthPosition;
  #users = new OrderedMap<User>();
  #roles = new OrderedMap<Role>();
  /** Of users that asked since the last change. */
  readonly #granted = new Map<ByteString, UserPermissions>();

  constructor(backend: Backend) {
    this.#backend = backend;
    this.reload();
  }

  /** Takes up what the tables hold: at the start, and when a snapshot has replaced them. */
  reload(): void {
    this.#position = readAuthPosition(this.#backend);
    this.#granted.clear();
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

  /** How the log names a command's principal: only where accounts count, so that without them earlier versions can read it. */
  principalToLog(principal: Principal): Principal {
    return this.isEnabled ? principal : undefined;
  }

  /** Switches accounts on or off. That alone does not count as a change of them. */
  setEnabled(isEnabled: boolean): void {
    this.#setPosition({ ...this.#position, isEnabled });
  }

  user(name: ByteString): User | undefined {
    return this.#users.get(name);
  }

  role(name: ByteString): Role | undefined {
    return this.#roles.get(name);
  }

  /** Names in byte order. */
  userNames(): readonly ByteString[] {
    return [...this.#users.keys("", undefined)];
  }

  /** Names in byte order. */
  roleNames(): readonly ByteString[] {
    return [...this.#roles.keys("", undefined)];
  }

  /** Users that have a role, in byte order of their names. */
  usersWith(role: ByteString): readonly User[] {
    return this.userNames().flatMap((name) => {
      const user = this.#users.get(name);
      return user?.roles.includes(role) ? [user] : [];
    });
  }

  setUser(user: User): void {
    this.#users.set(user.name, user);
    this.#backend.set("authUsers", user.name, encodeCheckedRow(user.name, encodeUser(user)));
  }

  /** Removes a user that is there. */
  removeUser(name: ByteString): void {
    this.#users.delete(name);
    this.#backend.remove("authUsers", name);
  }

  setRole(role: Role): void {
    this.#roles.set(role.name, role);
    this.#backend.set("authRoles", role.name, encodeCheckedRow(role.name, encodeRole(role)));
  }

  /** Removes a role that is there. Users that have it keep its name until they are told otherwise. */
  removeRole(name: ByteString): void {
    this.#roles.delete(name);
    this.#backend.remove("authRoles", name);
  }

  /** To be called once with every command that changed users or roles. */
  countChange(): void {
    this.#granted.clear();
    this.#setPosition({ ...this.#position, revision: this.#position.revision + 1 });
  }

  /** What a user may do; undefined for one that does not exist. */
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
