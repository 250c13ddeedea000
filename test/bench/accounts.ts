// Enables auth and logs in the benchmark user. The user may access only the benchmark prefix, so every call incurs a
// permission check.

import { Permission_Type } from "../../proto/gen/authpb/auth.ts";
import {
  AuthenticateRequest,
  AuthenticateResponse,
  AuthRoleAddRequest,
  AuthRoleGrantPermissionRequest,
  AuthUserAddRequest,
  AuthUserGrantRoleRequest,
} from "../../proto/gen/etcdserverpb/rpc.ts";
import { H2Client } from "./load/h2-client.ts";
import type { LoadTarget } from "./load/load-spec.ts";
import { keyPrefix, keyPrefixEnd } from "./load/messages.ts";
import { unaryCall } from "./load/unary-call.ts";

const userName = "bench";
const password = "a password for the bench";

/** Resolves with the user's token. */
export async function enableAuth(target: LoadTarget): Promise<string> {
  const client = await H2Client.open(target, () => undefined);
  const call = (method: string, message: Uint8Array): Promise<Buffer> => {
    const answer = unaryCall(client, `/etcdserverpb.Auth/${method}`, Buffer.from(message));
    client.flush();
    return answer;
  };
  const addUser = async (name: string, role: string): Promise<void> => {
    await call("UserAdd", AuthUserAddRequest.encode(AuthUserAddRequest.fromPartial({ name, password })).finish());
    const grant = AuthUserGrantRoleRequest.fromPartial({ user: name, role });
    await call("UserGrantRole", AuthUserGrantRoleRequest.encode(grant).finish());
  };
  try {
    await call("RoleAdd", AuthRoleAddRequest.encode(AuthRoleAddRequest.fromPartial({ name: userName })).finish());
    const perm = {
      permType: Permission_Type.READWRITE,
      key: Buffer.from(keyPrefix),
      rangeEnd: Buffer.from(keyPrefixEnd),
    };
    const grant = AuthRoleGrantPermissionRequest.fromPartial({ name: userName, perm });
    await call("RoleGrantPermission", AuthRoleGrantPermissionRequest.encode(grant).finish());
    await addUser("root", "root");
    await addUser(userName, userName);
    await call("AuthEnable", Buffer.alloc(0));
    const login = AuthenticateRequest.encode({ name: userName, password }).finish();
    return AuthenticateResponse.decode(await call("Authenticate", login)).token;
  } finally {
    client.close();
  }
}
