// The Auth service: users, roles and permissions (RBAC).

import { Permission_Type } from "../../proto/gen/authpb/auth.ts";
import type { ResponseWithHeader } from "../call/methods.ts";
import { authMethods } from "../call/methods.ts";
import type { UnaryInvoker } from "../call/unary-invoker.ts";
import { type Header, toHeader } from "../keys/key-value.ts";
import { type KeyOrRange, keyText, toWireRange } from "../keys/keys.ts";
import type { CallOptions } from "../options.ts";

/** A permission of a role. Keys are absolute: the client's namespace does not apply. */
export interface RolePermission {
  readonly type: "read" | "write" | "readwrite";
  /** The key, or the start of the range, decoded as UTF-8. */
  readonly key: string;
  readonly keyBytes: Uint8Array;
  /** Exclusive end of the range. Empty for a single key; one zero byte for no upper bound. */
  readonly rangeEndBytes: Uint8Array;
}

const toWireType = {
  read: Permission_Type.READ,
  write: Permission_Type.WRITE,
  readwrite: Permission_Type.READWRITE,
} as const;
const fromWireType = new Map<number, RolePermission["type"]>([
  [Permission_Type.READ, "read"],
  [Permission_Type.WRITE, "write"],
  [Permission_Type.READWRITE, "readwrite"],
]);
const noNamespace = new Uint8Array(0);

const headerOnly = ({ header }: ResponseWithHeader): { readonly header: Header } => ({ header: toHeader(header) });

/** Authentication and RBAC, available as `client.auth`. Once auth is enabled, changes require the `root` role. */
export class Auth {
  readonly #invoker: UnaryInvoker;
  /** User management. */
  readonly users: Users;
  /** Role management. */
  readonly roles: Roles;

  /** @internal */
  constructor(invoker: UnaryInvoker) {
    this.#invoker = invoker;
    this.users = new Users(invoker);
    this.roles = new Roles(invoker);
  }

  /**
   * Enables authentication (`AuthEnable`). From then on every request needs credentials.
   *
   * @throws {QuorateError} `FAILED_PRECONDITION` unless the user `root` exists and has the role `root`.
   */
  async enable(options: CallOptions = {}): Promise<{ readonly header: Header }> {
    return headerOnly(await this.#invoker.unary(authMethods.enable, {}, options));
  }

  /** Disables authentication (`AuthDisable`). Users and roles are kept. */
  async disable(options: CallOptions = {}): Promise<{ readonly header: Header }> {
    return headerOnly(await this.#invoker.unary(authMethods.disable, {}, options));
  }

  /**
   * Returns whether auth is enabled, and the revision of the auth store, which every RBAC change increments
   * (`AuthStatus`).
   */
  async status(
    options: CallOptions = {},
  ): Promise<{ readonly header: Header; readonly isEnabled: boolean; readonly revision: bigint }> {
    const { header, enabled, authRevision } = await this.#invoker.unary(authMethods.status, {}, options);
    return { header: toHeader(header), isEnabled: enabled, revision: authRevision };
  }
}

/** User management, available as `client.auth.users`. */
export class Users {
  readonly #invoker: UnaryInvoker;

  /** @internal */
  constructor(invoker: UnaryInvoker) {
    this.#invoker = invoker;
  }

  /**
   * Creates a user (`UserAdd`). Without a password the user can authenticate only with a client certificate.
   *
   * @throws {QuorateError} `ALREADY_EXISTS` if the name is taken.
   */
  async add(
    name: string,
    password: string | undefined,
    options: CallOptions = {},
  ): Promise<{ readonly header: Header }> {
    const request = {
      name,
      password: password ?? "",
      options: { noPassword: password === undefined },
      hashedPassword: "",
    };
    return headerOnly(await this.#invoker.unary(authMethods.userAdd, request, options));
  }

  /**
   * Returns the names of a user's roles (`UserGet`).
   *
   * @throws {QuorateError} `NOT_FOUND` if the user does not exist.
   */
  async get(
    name: string,
    options: CallOptions = {},
  ): Promise<{ readonly header: Header; readonly roles: readonly string[] }> {
    const { header, roles } = await this.#invoker.unary(authMethods.userGet, { name }, options);
    return { header: toHeader(header), roles };
  }

  /** Lists the names of all users (`UserList`). */
  async list(options: CallOptions = {}): Promise<{ readonly header: Header; readonly users: readonly string[] }> {
    const { header, users } = await this.#invoker.unary(authMethods.userList, {}, options);
    return { header: toHeader(header), users };
  }

  /**
   * Deletes a user (`UserDelete`). `root` cannot be deleted while auth is enabled.
   *
   * @throws {QuorateError} `NOT_FOUND` if the user does not exist.
   */
  async delete(name: string, options: CallOptions = {}): Promise<{ readonly header: Header }> {
    return headerOnly(await this.#invoker.unary(authMethods.userDelete, { name }, options));
  }

  /**
   * Sets a user's password (`UserChangePassword`).
   *
   * @throws {QuorateError} `NOT_FOUND` if the user does not exist; `FAILED_PRECONDITION` if it was created without a
   * password. etcd reports success in that case, but the password does not work.
   */
  async changePassword(
    name: string,
    password: string,
    options: CallOptions = {},
  ): Promise<{ readonly header: Header }> {
    const request = { name, password, hashedPassword: "" };
    return headerOnly(await this.#invoker.unary(authMethods.userChangePassword, request, options));
  }

  /**
   * Grants a role to a user (`UserGrantRole`).
   *
   * @throws {QuorateError} `NOT_FOUND` if the user or the role does not exist.
   */
  async grantRole(user: string, role: string, options: CallOptions = {}): Promise<{ readonly header: Header }> {
    return headerOnly(await this.#invoker.unary(authMethods.userGrantRole, { user, role }, options));
  }

  /**
   * Revokes a role from a user (`UserRevokeRole`).
   *
   * @throws {QuorateError} `NOT_FOUND` if the user does not exist; `FAILED_PRECONDITION` if it does not have the role.
   */
  async revokeRole(user: string, role: string, options: CallOptions = {}): Promise<{ readonly header: Header }> {
    return headerOnly(await this.#invoker.unary(authMethods.userRevokeRole, { name: user, role }, options));
  }
}

/** Role management, available as `client.auth.roles`. */
export class Roles {
  readonly #invoker: UnaryInvoker;

  /** @internal */
  constructor(invoker: UnaryInvoker) {
    this.#invoker = invoker;
  }

  /**
   * Creates a role without permissions (`RoleAdd`).
   *
   * @throws {QuorateError} `ALREADY_EXISTS` if the name is taken.
   */
  async add(name: string, options: CallOptions = {}): Promise<{ readonly header: Header }> {
    return headerOnly(await this.#invoker.unary(authMethods.roleAdd, { name }, options));
  }

  /**
   * Returns the permissions of a role (`RoleGet`).
   *
   * @throws {QuorateError} `NOT_FOUND` if the role does not exist.
   */
  async get(
    role: string,
    options: CallOptions = {},
  ): Promise<{ readonly header: Header; readonly permissions: readonly RolePermission[] }> {
    const { header, perm } = await this.#invoker.unary(authMethods.roleGet, { role }, options);
    const permissions = perm.map(({ permType, key, rangeEnd }) => ({
      type: fromWireType.get(permType) ?? "readwrite",
      key: keyText(key),
      keyBytes: key,
      rangeEndBytes: rangeEnd,
    }));
    return { header: toHeader(header), permissions };
  }

  /** Lists the names of all roles (`RoleList`). */
  async list(options: CallOptions = {}): Promise<{ readonly header: Header; readonly roles: readonly string[] }> {
    const { header, roles } = await this.#invoker.unary(authMethods.roleList, {}, options);
    return { header: toHeader(header), roles };
  }

  /**
   * Deletes a role and revokes it from all users (`RoleDelete`).
   *
   * @throws {QuorateError} `NOT_FOUND` if the role does not exist.
   */
  async delete(role: string, options: CallOptions = {}): Promise<{ readonly header: Header }> {
    return headerOnly(await this.#invoker.unary(authMethods.roleDelete, { role }, options));
  }

  /**
   * Grants a role access to a key or range (`RoleGrantPermission`), replacing its permission for exactly that range.
   * Keys are absolute: the client's namespace does not apply.
   *
   * @throws {QuorateError} `NOT_FOUND` if the role does not exist.
   */
  async grantPermission(
    role: string,
    type: RolePermission["type"],
    keys: KeyOrRange,
    options: CallOptions = {},
  ): Promise<{ readonly header: Header }> {
    const perm = { permType: toWireType[type], ...toWireRange(keys, noNamespace) };
    return headerOnly(await this.#invoker.unary(authMethods.roleGrantPermission, { name: role, perm }, options));
  }

  /**
   * Revokes a permission (`RoleRevokePermission`). `keys` must be exactly the range that was granted.
   *
   * @throws {QuorateError} `NOT_FOUND` if the role does not exist; `FAILED_PRECONDITION` if it has no such permission.
   */
  async revokePermission(
    role: string,
    keys: KeyOrRange,
    options: CallOptions = {},
  ): Promise<{ readonly header: Header }> {
    const request = { role, ...toWireRange(keys, noNamespace) };
    return headerOnly(await this.#invoker.unary(authMethods.roleRevokePermission, request, options));
  }
}
