import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../sdk/index.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import type { ChildrenPage, KeyPage } from "../../../tools/console/shared/keys.ts";
import type { RbacRequest, RbacState } from "../../../tools/console/shared/rbac.ts";
import type { SessionState } from "../../../tools/console/shared/session.ts";
import { runInProcess } from "../cli/run-program.ts";
import { callApi, type RequestOptions, textOf } from "./api-client.ts";
import { startConsole } from "./console.ts";

test("creates users and roles, enables auth, and limits a non-root user to readable prefixes", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await using server = await startConsole({ endpoints: member.endpoint });
  for (const key of ["/app/a", "/app/b", "/other", "/single"]) await client.kv.put(key, "1");
  const request = async (one: RbacRequest, options: RequestOptions = {}): Promise<number> =>
    (await callApi(server, "/rbac", { ...options, body: one })).status;
  const logIn = async (name: string, password: string) =>
    (await callApi(server, "/login", { body: { name, password } })).cookie;
  const requests: readonly RbacRequest[] = [
    { do: "add-user", user: "ann", password: "pass" },
    { do: "add-role", role: "app" },
    { do: "grant", role: "app", access: "read", scope: "prefix", path: "/app/" },
    { do: "grant", role: "app", access: "readwrite", scope: "key", path: "/single" },
    { do: "grant", role: "app", access: "write", scope: "all", path: "" },
    { do: "grant-role", user: "ann", role: "app" },
  ];
  for (const one of requests) assert.equal(await request(one), 200, one.do);
  const before = (await callApi(server, "/rbac")).body as RbacState;
  assert.equal(before.isAuthEnabled, false);
  const granted = before.roles[0]!.permissions.map(({ access, scope, key }) => [access, scope, key.name]);
  assert.deepEqual(granted.sort(), [
    ["read", "prefix", "/app/"],
    ["readwrite", "key", "/single"],
    ["write", "all", "\\u{0}"],
  ]);
  const all = before.roles[0]!.permissions.find(({ scope }) => scope === "all")!;
  assert.equal(await request({ do: "revoke", role: "app", key: all.key.id, end: all.end.id }), 200);
  assert.equal(await request({ do: "enable-auth", password: "first" }), 200);

  const ann = { cookie: await logIn("ann", "pass") };
  const own = (await callApi(server, "/rbac", ann)).body as RbacState;
  assert.deepEqual([own.canManage, own.isAuthEnabled, own.users], [false, true, [{ name: "ann", roles: ["app"] }]]);
  assert.equal(await request({ do: "add-role", role: "more" }, ann), 403);
  const prefix = async (id: string) => (await callApi(server, `/keys/children?prefix=${id}`, ann)).body as ChildrenPage;
  const root = await prefix("");
  assert.equal(root.isLimited, true);
  assert.deepEqual(
    root.entries.map(({ id }) => id),
    ["/app/", "/single"],
  );
  assert.deepEqual(
    (await prefix("/app/")).entries.map(({ id }) => id),
    ["/app/a", "/app/b"],
  );

  const list = async (prefix: string) =>
    (await callApi<KeyPage>(server, `/keys/list?prefix=${prefix}`, ann)).body.keys?.map(({ id }) => id);
  assert.deepEqual(await list("/a"), ["/app/a", "/app/b"]);
  assert.equal(await list("/o"), undefined);
  const found = await textOf(server, "/keys/search?prefix=&text=a", ann);
  assert.match(found, /"\/app\/b"/);
  assert.match(found, /"searched":3,"total":3,"end":"all"/);

  const manager = { cookie: await logIn("root", "first") };
  assert.equal(((await callApi(server, "/rbac", manager)).body as RbacState).users.length, 2);
  const needsLogin = async () => (await callApi<SessionState>(server, "/session")).body.isLoginRequired;
  assert.equal(await needsLogin(), true);
  assert.equal(await request({ do: "disable-auth" }, manager), 200);
  assert.equal((await callApi<RbacState>(server, "/rbac", manager)).body.isAuthEnabled, false);
  await callApi(server, "/logout", { ...manager, body: {} });
  assert.equal(await needsLogin(), false);
  assert.equal((await client.auth.status()).isEnabled, false);
});

test("rejects a malformed RBAC request", async () => {
  await using member = await startTestServer();
  await using server = await startConsole({ endpoints: member.endpoint });
  const wrong = [
    null,
    {},
    { do: "toString" },
    { do: "add-user", user: "a" },
    { do: "grant", role: "a", access: "own" },
  ];
  for (const body of wrong) assert.equal((await callApi(server, "/rbac", { body })).status, 400, JSON.stringify(body));
});

test("auth is not enabled with a password that root cannot use", async () => {
  await using member = await startTestServer();
  await using server = await startConsole({ endpoints: member.endpoint });
  await runInProcess(["user", "add", "root", "--no-password", `--endpoints=${member.endpoint}`]);
  const { body } = await callApi(server, "/rbac", { body: { do: "enable-auth", password: "secret" } });
  assert.match(JSON.stringify(body), /root was created without a password; run `quorate auth enable`/);
  assert.equal(((await callApi(server, "/rbac")).body as RbacState).isAuthEnabled, false);
});
