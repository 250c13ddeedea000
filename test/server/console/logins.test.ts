// Logins: they end everywhere, and whoever has few rights, or none, keeps nobody else out.
import assert from "node:assert/strict";
import type { IncomingMessage } from "node:http";
import { test } from "node:test";
import { StatusResponse } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { grpcStatus } from "../../../sdk/connection/grpc-status.ts";
import { type Client, type ClientOptions, connect } from "../../../sdk/index.ts";
import { Visitors } from "../../../server/console/auth.ts";
import { Logins } from "../../../server/console/sessions.ts";
import { systemClock } from "../../../server/lib/system-clock.ts";
import { startTestServer, type TestServer } from "../../../server/testing/index.ts";
import { ScriptedServer } from "../../sdk/scripted-server.ts";
import { waitFor } from "../../support/wait.ts";
import { TestPki } from "../transport/support/certificates.ts";
import { startMember } from "../transport/support/member.ts";
import { ask, textOf } from "./ask.ts";
import { startConsole } from "./console.ts";

const root = { name: "root", password: "first" };
const rules = { idleMsMax: 60_000, ageMsMax: 60_000 };

async function startWithAccounts(): Promise<TestServer> {
  const member = await startTestServer();
  await switchOn(member);
  return member;
}

async function switchOn(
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

/** What comes until the console ends it. */
async function restOf(reader: ReadableStreamDefaultReader<string>): Promise<string> {
  let rest = "";
  for (let next = await reader.read(); !next.done; next = await reader.read()) rest += next.value;
  return rest;
}

async function followServices({ url }: { readonly url: string }, cookie = "") {
  const { body } = await fetch(new URL("api/services", url), { headers: { "quorate-console": "page", cookie } });
  const reader = body!.pipeThrough(new TextDecoderStream()).getReader();
  assert.match((await reader.read()).value!, /"isWhole":true/);
  return reader;
}

test("a list of services that another tab follows ends with the login", async () => {
  await using member = await startWithAccounts();
  await using server = await startConsole({ endpoints: member.endpoint });
  const { cookie = "" } = await ask(server, "/login", { body: root });
  const reader = await followServices(server, cookie);
  await ask(server, "/logout", { cookie, body: {} });
  const rest = await restOf(reader);
  assert.match(rest, /LOGIN_NEEDED/);
  assert.doesNotMatch(rest, /staleMs/);
});

test("whoever follows services without a login is not told more once the cluster has accounts", async () => {
  await using member = await startTestServer();
  await using server = await startConsole({ endpoints: member.endpoint });
  const reader = await followServices(server);
  await switchOn(member);
  assert.match(await restOf(reader), /LOGIN_NEEDED/);
});

test("the console's own certificate gives no visitor the rights of the account that it names", async () => {
  using pki = new TestPki();
  const authority = pki.authority("authority");
  const { certFile, keyFile } = authority.issue({ commonName: "root", hosts: ["127.0.0.1"] });
  const tls = { caFile: authority.certFile, certFile, keyFile };
  const args = [`--cert-file=${certFile}`, `--key-file=${keyFile}`, `--trusted-ca-file=${tls.caFile}`];
  await using member = await startMember({ clientScheme: "https", args: [...args, "--client-cert-auth"] });
  await using server = await startConsole({ endpoints: member.endpoint, tls });
  const statusOf = async (cookie?: string): Promise<number> => (await ask(server, "/accounts", { cookie })).status;
  const early = await ask(server, "/login", { body: { name: "somebody", password: "unchecked" } });
  assert.equal(await statusOf(), 200);
  await switchOn(member, { tls });
  assert.deepEqual([await statusOf(), await statusOf(early.cookie)], [401, 401]);
  assert.equal(await statusOf((await ask(server, "/login", { body: root })).cookie), 200);
});

test("an old etcd is sent no token without need, and one that is too old is called so", async () => {
  await using old = await ScriptedServer.start();
  const tokens: unknown[] = [];
  old.on("/etcdserverpb.Auth/AuthStatus", (call) => {
    tokens.push(call.metadata["token"]);
    call.end(grpcStatus.unimplemented, "unknown method");
  });
  await using server = await startConsole({ endpoints: old.endpoint });
  await waitFor("it says so", async () => /needs etcd 3\.5/.test(await textOf(server, "/session")));
  assert.deepEqual(new Set(tokens), new Set([undefined]));
});

test("a member without a quorum that tells its status to everybody has accounts all the same", async () => {
  await using old = await ScriptedServer.start();
  const status = StatusResponse.encode(StatusResponse.fromPartial({ header: old.header })).finish();
  old.on("/etcdserverpb.Maintenance/Status", (call) => call.answer(status));
  old.on("/etcdserverpb.Auth/AuthStatus", (call) => call.end(grpcStatus.unavailable, "etcdserver: no leader"));
  old.on("/etcdserverpb.KV/Range", (call) => call.end(grpcStatus.invalidArgument, "etcdserver: user name is empty"));
  await using server = await startConsole({ endpoints: old.endpoint });
  await waitFor("it knows", async () => (await ask(server, "/session")).status === 200);
  assert.match(await textOf(server, "/session"), /"isLoginNeeded":true/);
});

test("a browser that logs in anew gives up the login that it had", async () => {
  await using member = await startWithAccounts();
  await using server = await startConsole({ endpoints: member.endpoint });
  const first = await ask(server, "/login", { body: root });
  const second = await ask(server, "/login", { body: root, cookie: first.cookie });
  const statuses = [first, second].map(async ({ cookie }) => (await ask(server, "/accounts", { cookie })).status);
  assert.deepEqual(await Promise.all(statuses), [401, 200]);
});

test("whoever logs in again and again ends no logins but their own", async () => {
  const client: Client = await connect({ endpoints: "http://127.0.0.1:1", lazy: true });
  const logins = new Logins(systemClock, rules);
  const other = logins.add("root", client);
  const first = logins.add("ann", client);
  for (let count = 0; count < 300; count++) logins.add("ann", client);
  assert.equal(logins.find(first.id, false), undefined);
  assert.equal(logins.find(other.id, false), other);
  await logins.close();
});

test("guesses from one address keep nobody out who comes from another", async () => {
  await using member = await startWithAccounts();
  const visitors = new Visitors({
    connect: (identity) => connect({ endpoints: member.endpoint, lazy: true, ...identity }),
    hasCertificate: false,
    cookieName: "test",
    isSecure: false,
    rules,
    clock: systemClock,
  });
  const from = (remoteAddress: string) => ({ headers: {}, socket: { remoteAddress } }) as unknown as IncomingMessage;
  const guess = () => visitors.logIn(from("10.0.0.1"), { name: "root", password: "guess" });
  const guesses = Promise.allSettled(Array.from({ length: 12 }, guess));
  assert.match(await visitors.logIn(from("10.0.0.2"), root), /^test=/);
  const codes = (await guesses).map((guessed) => guessed.status === "rejected" && guessed.reason.code);
  assert.deepEqual([...new Set(codes)].sort(), ["LOGIN_FAILED", "UNAVAILABLE"]);
  await visitors.close();
});
