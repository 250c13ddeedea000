// A member with users, and raw watch streams that show every response.
import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import { WatchRequest, WatchResponse } from "../../../../proto/gen/etcdserverpb/rpc.ts";
import { type CallFailure, type RpcMethod, rpcMethods } from "../../../../sdk/for-recipes.ts";
import { type Client, connect } from "../../../../sdk/index.ts";
import { quorateTarget, type ServerUnderTest } from "../../../support/server-under-test.ts";
import { waitFor } from "../../../support/wait.ts";

export const password = "pw";
export const key = Buffer.from("k");
const noEnd = new Uint8Array(0);

export async function connectTo(t: TestContext, endpoint: string, user?: string): Promise<Client> {
  const client = await connect({
    endpoints: endpoint,
    liveness: { probeAfter: "15s", deadAfter: "30s" },
    ...(user === undefined ? {} : { credentials: { username: user, password } }),
  });
  t.after(() => client.close());
  return client;
}

export const callAuth = (client: Client, method: keyof typeof rpcMethods.auth, request: object): Promise<unknown> =>
  client.raw.call(rpcMethods.auth[method] as RpcMethod<object, object>, request);

/** Starts a member with auth disabled, the user root, and `readers`, who may read {@link key} through a role of their own name. */
export async function startWithUsers(
  t: TestContext,
  readers: readonly string[],
  args: readonly string[] = [],
): Promise<{ readonly server: ServerUnderTest; readonly anonymous: Client }> {
  const server = await quorateTarget().start({ args: ["--bcrypt-cost=4", ...args] });
  t.after(() => server.dispose());
  const anonymous = await connectTo(t, server.endpoint);
  for (const name of ["root", ...readers]) {
    await callAuth(anonymous, "userAdd", { name, password, options: { noPassword: false }, hashedPassword: "" });
    await callAuth(anonymous, "roleAdd", { name });
    await callAuth(anonymous, "roleGrantPermission", { name, perm: { permType: 0, key, rangeEnd: noEnd } });
    await callAuth(anonymous, "userGrantRole", { user: name, role: name });
  }
  return { server, anonymous };
}

export const logIn = async (client: Client, name: string): Promise<string> =>
  (await client.raw.call(rpcMethods.auth.authenticate, { name, password })).token;

/** Watches {@link key}. `next` resolves to `event <value>`, `canceled: <reason>` or `ended: <gRPC status>`. */
export async function openWatch(client: Client, token: string | undefined): Promise<{ next(): Promise<string> }> {
  const received: string[] = [];
  const call = await client.raw.forwardStream("/etcdserverpb.Watch/Watch", token === undefined ? {} : { token }, {
    onMessage: (message) => {
      const { created, canceled, cancelReason, events } = WatchResponse.decode(message);
      if (canceled) received.push(`canceled: ${cancelReason.replace(/^.*etcdserver: /, "")}`);
      else if (created) received.push("created");
      for (const { kv } of events) received.push(`event ${Buffer.from(kv!.value)}`);
    },
    onEnd: (failure: CallFailure | undefined) => received.push(`ended: ${failure?.status}`),
  });
  const options = { startRevision: 0n, progressNotify: false, filters: [], prevKv: false, fragment: false };
  const value = { key, rangeEnd: noEnd, watchId: 0n, ...options };
  call.write(WatchRequest.encode({ requestUnion: { $case: "createRequest", value } }).finish());
  const next = async (): Promise<string> => {
    await waitFor("a watch response", () => received.length > 0);
    return received.shift()!;
  };
  assert.equal(await next(), "created");
  return { next };
}
