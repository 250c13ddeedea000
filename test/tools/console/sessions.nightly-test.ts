// Login sessions: logout ends open streams, and one user cannot lock out others.
import assert from "node:assert/strict";
import { test } from "node:test";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { StatusResponse } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { grpcStatus } from "../../../sdk/connection/grpc-status.ts";
import { type Client, type ClientOptions, connect } from "../../../sdk/index.ts";
import { startTestServer, type TestServer } from "../../../server/testing/index.ts";
import { Authenticator } from "../../../tools/console/auth.ts";
import { ApiError } from "../../../tools/console/http/api-error.ts";
import { SessionStore } from "../../../tools/console/sessions.ts";
import type { ErrorResponse } from "../../../tools/console/shared/session.ts";
import { ScriptedServer } from "../../sdk/scripted-server.ts";
import { TestPki } from "../../server/transport/support/certificates.ts";
import { startMember } from "../../server/transport/support/member.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";
import { waitFor } from "../../support/wait.ts";
import { callApi, textOf } from "./api-client.ts";
import { startConsole } from "./console.ts";

const root = { name: "root", password: "first" };
const limits = { idleTimeoutMs: 60_000, maxAgeMs: 60_000 };

async function startWithAuth(): Promise<TestServer> {
  const member = await startTestServer();
  await enableAuth(member);
  return member;
}

async function enableAuth(
  { endpoint }: Pick<TestServer, "endpoint">,
  options: Partial<ClientOptions> = {},
): Promise<void> {
  const client = await connect({ endpoints: endpoint, ...options });
  await client.auth.roles.add("root");
  await client.auth.users.add(root.name, root.password);
  await client.auth.users.grantRole("root", "root");
  await client.auth.enable();
  await client.close();
}

/** Reads the stream until the console closes it. */
async function restOf(reader: ReadableStreamDefaultReader<string>): Promise<string> {
  let rest = "";
  for (let next = await reader.read(); !next.done; next = await reader.read()) rest += next.value;
  return rest;
}

async function streamServices({ url }: { readonly url: string }, cookie = "") {
  const { body } = await fetch(new URL("api/services", url), { headers: { "quorate-console": "page", cookie } });
  const reader = body!.pipeThrough(new TextDecoderStream()).getReader();
  assert.match((await reader.read()).value!, /"isWhole":true/);
  return reader;
}

test("logout ends a service stream that another tab has open", async () => {
  await using member = await startWithAuth();
  await using server = await startConsole({ endpoints: member.endpoint });
  const { cookie = "" } = await callApi(server, "/login", { body: root });
  const reader = await streamServices(server, cookie);
  await callApi(server, "/logout", { cookie, body: {} });
  const rest = await restOf(reader);
  assert.match(rest, /LOGIN_REQUIRED/);
  assert.doesNotMatch(rest, /staleMs/);
});

test("enabling auth ends an anonymous service stream", async () => {
  await using member = await startTestServer();
  await using server = await startConsole({ endpoints: member.endpoint });
  const reader = await streamServices(server);
  await enableAuth(member);
  assert.match(await restOf(reader), /LOGIN_REQUIRED/);
});

test("anonymous users do not inherit the identity of the console's client certificate", async () => {
  using pki = new TestPki();
  const authority = pki.authority("authority");
  const { certFile, keyFile } = authority.issue({ commonName: "root", hosts: ["127.0.0.1"] });
  const tls = { caFile: authority.certFile, certFile, keyFile };
  const args = [`--cert-file=${certFile}`, `--key-file=${keyFile}`, `--trusted-ca-file=${tls.caFile}`];
  await using member = await startMember({ clientScheme: "https", args: [...args, "--client-cert-auth"] });
  await using server = await startConsole({ endpoints: member.endpoint, tls });
  const statusOf = async (cookie?: string): Promise<number> => (await callApi(server, "/rbac", { cookie })).status;
  const early = await callApi(server, "/login", { body: { name: "somebody", password: "unchecked" } });
  assert.equal(await statusOf(), 200);
  await enableAuth(member, { tls });
  assert.deepEqual([await statusOf(), await statusOf(early.cookie)], [401, 401]);
  assert.equal(await statusOf((await callApi(server, "/login", { body: root })).cookie), 200);
});

test("sends no token without a certificate, and reports an unsupported etcd version", async () => {
  await using old = await ScriptedServer.start();
  const tokens: unknown[] = [];
  old.on("/etcdserverpb.Auth/AuthStatus", (call) => {
    tokens.push(call.metadata["token"]);
    call.end(grpcStatus.unimplemented, "unknown method");
  });
  await using server = await startConsole({ endpoints: old.endpoint });
  await waitFor("the version is reported", async () => /requires etcd 3\.5/.test(await textOf(server, "/session")));
  assert.deepEqual(new Set(tokens), new Set([undefined]));
});

test("detects enabled auth without quorum, even if Status is served anonymously", async () => {
  await using old = await ScriptedServer.start();
  const status = StatusResponse.encode(StatusResponse.fromPartial({ header: old.header })).finish();
  old.on("/etcdserverpb.Maintenance/Status", (call) => call.answer(status));
  old.on("/etcdserverpb.Auth/AuthStatus", (call) => call.end(grpcStatus.unavailable, "etcdserver: no leader"));
  old.on("/etcdserverpb.KV/Range", (call) => call.end(grpcStatus.invalidArgument, "etcdserver: user name is empty"));
  await using server = await startConsole({ endpoints: old.endpoint });
  await waitFor("the auth status is known", async () => (await callApi(server, "/session")).status === 200);
  assert.match(await textOf(server, "/session"), /"isLoginRequired":true/);
});

test("uses the cached auth status if its refresh fails during an outage", async () => {
  const clock = new VirtualClock();
  let isDown = false;
  const call = async () => {
    if (isDown) throw new ApiError("UNAVAILABLE", "no member is reachable");
    return { isEnabled: false };
  };
  const client = { auth: { status: call }, kv: { count: call }, close: async () => undefined } as unknown as Client;
  const authenticator = new Authenticator({ connect: async () => client, hasCertificate: false, limits, clock });
  assert.equal(await authenticator.isAuthEnabled(), false);
  isDown = true;
  await clock.advance(60_000);
  assert.equal(await authenticator.isAuthEnabled(), false);
  await authenticator.close();
});

test("a new login ends the browser's previous session", async () => {
  await using member = await startWithAuth();
  await using server = await startConsole({ endpoints: member.endpoint });
  const first = await callApi(server, "/login", { body: root });
  const second = await callApi(server, "/login", { body: root, cookie: first.cookie });
  const statuses = [first, second].map(async ({ cookie }) => (await callApi(server, "/rbac", { cookie })).status);
  assert.deepEqual(await Promise.all(statuses), [401, 200]);
});

test("repeated logins evict only the same user's sessions", async () => {
  const client: Client = await connect({ endpoints: "http://127.0.0.1:1", lazy: true });
  const sessions = new SessionStore(systemClock, limits);
  const other = sessions.add("root", client);
  const first = sessions.add("ann", client);
  for (let count = 0; count < 300; count++) sessions.add("ann", client);
  assert.equal(sessions.find(first.id, false), undefined);
  assert.equal(sessions.find(other.id, false), other);
  await sessions.close();
});

test("password guessing from one address does not block logins from another", async () => {
  await using member = await startWithAuth();
  const authenticator = new Authenticator({
    connect: (identity) => connect({ endpoints: member.endpoint, lazy: true, ...identity }),
    hasCertificate: false,
    limits,
    clock: systemClock,
  });
  const guess = () => authenticator.logIn({ username: "root", password: "guess" }, "10.0.0.1");
  const guesses = Promise.allSettled(Array.from({ length: 12 }, guess));
  assert.match(
    (await authenticator.logIn({ username: root.name, password: root.password }, "10.0.0.2"))!,
    /^[\w-]{43}$/,
  );
  const codes = (await guesses).map((guessed) => guessed.status === "rejected" && guessed.reason.code);
  assert.deepEqual([...new Set(codes)].sort(), ["LOGIN_FAILED", "UNAVAILABLE"]);
  await authenticator.close();
});

test("the page of an earlier login can neither read nor write as the next user", async () => {
  await using member = await startWithAuth();
  await using server = await startConsole({ endpoints: member.endpoint });
  const { cookie } = await callApi(server, "/login", { body: root });
  const body = { key: "a", value: { text: "1", encoding: "utf-8" }, revision: 0 };
  for (const [path, request] of [
    ["/keys/list?prefix=a", {}],
    ["/keys/put", { body }],
  ] as const) {
    const stale = await callApi<ErrorResponse>(server, path, { ...request, cookie, pageUser: "ann" });
    assert.equal(stale.body.error?.code, "USER_CHANGED");
    assert.equal((await callApi(server, path, { ...request, cookie, pageUser: "root" })).status, 200);
  }
});
