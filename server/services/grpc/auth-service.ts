// The Auth service: users, roles, permissions and login. Its authorization rules are in access-table.ts.

import { type ByteString, byteStringFrom } from "../../../lib/bytes/byte-string.ts";
import {
  AuthDefinition,
  type AuthRoleGrantPermissionRequest,
  type AuthUserAddRequest,
  type AuthUserChangePasswordRequest,
  type ResponseHeader,
} from "../../../proto/gen/etcdserverpb/rpc.ts";
import type { AuthCommand } from "../../core/state/auth/auth-command.ts";
import { rootName } from "../../core/state/auth/auth-store.ts";
import {
  nameOfText,
  type Permission,
  permissionTypeOf,
  textOfName,
  toPermissionMessage,
} from "../../core/state/auth/user-role-codec.ts";
import { StateError } from "../../core/state/errors.ts";
import { isEmptyRange, keyRangeOf, startOf } from "../../core/state/key-range.ts";
import type { CallContext } from "../../transport/call-context.ts";
import { checkConnection } from "../auth/access.ts";
import { AccessError } from "../auth/access-error.ts";
import type { Caller } from "../auth/caller.ts";
import type { Passwords } from "../auth/passwords.ts";
import type { TokenProvider } from "../auth/tokens.ts";
import { type BoundService, bindService } from "./bound-service.ts";
import type { CertificateOptions } from "./certificate-renewal.ts";
import { beforeUserAdd, beforeUserDelete } from "./certificate-revocation.ts";
import { expectResult } from "./kv-service.ts";
import type { ServiceOptions } from "./service-options.ts";

export interface AuthServiceOptions extends ServiceOptions, CertificateOptions {
  readonly tokens: TokenProvider;
  readonly passwords: Passwords;
}

/** User and role names are stored as database keys, so their length is limited. */
const maxNameBytes = 1000;
/** New passwords have at most 72 bytes, but a user restored from an older etcd may have a longer one. */
const maxLoginPasswordLength = 4096;

const path = (method: string): string => `/${AuthDefinition.fullName}/${method}`;

export function createAuthService(options: AuthServiceOptions): BoundService {
  const { replica, header, interceptor } = options;
  const { auth } = replica.machine;
  const change = (command: AuthCommand, caller: Caller) => proposeChange(options, command, caller);
  /** Creates a handler that proposes a single auth command. */
  const changing = <Request>(method: string, toCommand: (request: Request) => AuthCommand) =>
    interceptor.unary(path(method), async (request: Request, _context, caller) => change(toCommand(request), caller));

  return bindService(AuthDefinition, {
    authEnable: changing("AuthEnable", () => ({ kind: "auth-enable" })),
    authDisable: changing("AuthDisable", () => ({ kind: "auth-disable" })),
    authStatus: interceptor.unary(path("AuthStatus"), async () => {
      await replica.readBarrier();
      return { header: header.fields(), enabled: auth.isEnabled, authRevision: BigInt(auth.revision) };
    }),
    authenticate: interceptor.unary(
      path("Authenticate"),
      async ({ name, password }, context) => {
        await replica.readBarrier();
        const token = await authenticate(options, name, password, context);
        context.user = nameOfText(name);
        context.connection.account?.identify(context.user);
        checkConnection(context);
        return { header: header.fields(), token };
      },
      ({ name, password }) => checkLoginSize(name, password, auth.isEnabled),
    ),

    userAdd: interceptor.unary(path("UserAdd"), (request, context, caller) =>
      addUser(options, request, context, caller),
    ),
    userGet: interceptor.unary(path("UserGet"), async ({ name }, _context, caller) => {
      await replica.readBarrier();
      caller.check({ kind: "user-get", name: nameOfText(name) });
      const user = auth.user(nameOfText(name));
      if (user === undefined) throw new StateError("user-not-found");
      return { header: header.fields(), roles: user.roles.map(textOfName) };
    }),
    userList: interceptor.unary(path("UserList"), async (_request, _context, caller) => {
      await replica.readBarrier();
      caller.check("root");
      return { header: header.fields(), users: auth.userNames().map(textOfName) };
    }),
    userDelete: interceptor.unary(path("UserDelete"), async ({ name }, _context, caller) => {
      await beforeUserDelete(options, name, caller.principal);
      return change({ kind: "user-delete", name: nameOfText(name) }, caller);
    }),
    userChangePassword: interceptor.unary(path("UserChangePassword"), (request, context, caller) =>
      changePassword(options, request, context, caller),
    ),
    userGrantRole: changing("UserGrantRole", ({ user, role }) => ({
      kind: "user-grant-role",
      name: nameOfText(user),
      role: nameOfText(role),
    })),
    userRevokeRole: changing("UserRevokeRole", ({ name, role }) => ({
      kind: "user-revoke-role",
      name: nameOfText(name),
      role: nameOfText(role),
    })),

    roleAdd: changing("RoleAdd", ({ name }) => {
      const role = checkedName(name);
      if (role === "") throw new AccessError("role-empty");
      return { kind: "role-add", name: role };
    }),
    roleGet: interceptor.unary(path("RoleGet"), async ({ role: name }, _context, caller) => {
      await replica.readBarrier();
      caller.check({ kind: "role-get", name: nameOfText(name) });
      const role = auth.role(nameOfText(name));
      if (role === undefined) throw new StateError("role-not-found");
      const permissions = role.name === rootName ? [everything] : role.permissions;
      return { header: header.fields(), perm: permissions.map(toPermissionMessage) };
    }),
    roleList: interceptor.unary(path("RoleList"), async (_request, _context, caller) => {
      await replica.readBarrier();
      caller.check("root");
      return { header: header.fields(), roles: auth.roleNames().map(textOfName) };
    }),
    roleDelete: changing("RoleDelete", ({ role }) => ({ kind: "role-delete", name: nameOfText(role) })),
    roleGrantPermission: changing("RoleGrantPermission", ({ name, perm }) => ({
      kind: "role-grant-permission",
      name: nameOfText(name),
      permission: checkedPermission(perm),
    })),
    roleRevokePermission: changing("RoleRevokePermission", ({ role, key, rangeEnd }) => ({
      kind: "role-revoke-permission",
      name: nameOfText(role),
      range: keyRangeOf(byteStringFrom(key), byteStringFrom(rangeEnd)),
    })),
  });
}

async function proposeChange(
  { replica, header }: AuthServiceOptions,
  command: AuthCommand,
  { principal }: Caller,
): Promise<{ header: ResponseHeader }> {
  const { result } = await replica.proposeInternal(command, principal);
  return { header: header.fields(expectResult(result, "auth").revision) };
}

async function authenticate(
  { replica, tokens, passwords }: AuthServiceOptions,
  name: string,
  password: string,
  context: CallContext,
): Promise<string> {
  const { auth } = replica.machine;
  for (;;) {
    if (!auth.isEnabled) throw new StateError("auth-not-enabled");
    const user = auth.user(nameOfText(name));
    const isMatch = await passwords.verify(name, password, user?.passwordHash, context);
    if (user?.hasNoPassword) throw new AccessError("no-password");
    if (user === undefined || !isMatch) throw new AccessError("authentication-failed");
    const token = await tokens.issue(user);
    if (token !== undefined) return token;
  }
}

/** Runs before the call waits for anything, so that anonymous clients cannot make the member hold large requests. */
function checkLoginSize(name: string, password: string, isAuthEnabled: boolean): void {
  if (name.length <= maxNameBytes && password.length <= maxLoginPasswordLength) return;
  throw isAuthEnabled ? new AccessError("authentication-failed") : new StateError("auth-not-enabled");
}

function checkedPermission(perm: AuthRoleGrantPermissionRequest["perm"]): Permission {
  if (perm === undefined) throw new AccessError("permission-missing");
  const range = keyRangeOf(byteStringFrom(perm.key), byteStringFrom(perm.rangeEnd));
  if (startOf(range) === "" || isEmptyRange(range)) throw new StateError("invalid-auth-management");
  return { type: permissionTypeOf(perm.permType), range };
}

/** The permission reported for the root role, which has full access without any stored permissions. */
const everything: Permission = { type: "read-write", range: { kind: "interval", from: "", to: undefined } };

function checkedName(text: string): ByteString {
  const name = nameOfText(text);
  if (name.length > maxNameBytes) throw new AccessError("name-too-long");
  return name;
}

async function addUser(options: AuthServiceOptions, request: AuthUserAddRequest, context: CallContext, caller: Caller) {
  const { name, password, hashedPassword } = request;
  const user = checkedName(name);
  if (user === "") throw new StateError("user-empty");
  // As in etcd, the password of a new user takes precedence over a hash.
  if (password === "" && hashedPassword !== "") throw new AccessError("password-hashed");
  const hasNoPassword = request.options?.noPassword ?? false;
  const passwordHash = hasNoPassword ? "" : await options.passwords.hash(name, password, context);
  await beforeUserAdd(options, name, caller.principal);
  return proposeChange(options, { kind: "user-add", name: user, passwordHash, hasNoPassword }, caller);
}

async function changePassword(
  options: AuthServiceOptions,
  { name, password, hashedPassword }: AuthUserChangePasswordRequest,
  context: CallContext,
  caller: Caller,
) {
  const { replica, passwords } = options;
  const user = nameOfText(name);
  if (hashedPassword !== "") throw new AccessError("password-hashed");
  await replica.readBarrier();
  caller.check("root");
  // etcd reports success, although such a user can never log in with the password.
  if (password !== "" && replica.machine.auth.user(user)?.hasNoPassword) throw new AccessError("password-disabled");
  // As in etcd, an empty password disables password login.
  const passwordHash = password === "" ? "" : await passwords.hash(name, password, context);
  return proposeChange(options, { kind: "user-change-password", name: user, passwordHash }, caller);
}
