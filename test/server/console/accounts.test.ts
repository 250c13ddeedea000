import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../sdk/index.ts";
import type { AccountOrder, Accounts } from "../../../server/console/shared/accounts.ts";
import type { FolderPage, KeyPage } from "../../../server/console/shared/keys.ts";
import type { SessionState } from "../../../server/console/shared/session.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import { type AskOptions, ask, textOf } from "./ask.ts";
import { startConsole } from "./console.ts";

test("creates users and roles, enables auth, and limits a non-root user to readable prefixes", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await using server = await startConsole({ endpoints: member.endpoint });
  for (const key of ["/app/a", "/app/b", "/other", "/single"]) await client.kv.put(key, "1");
  const order = async (one: AccountOrder, options: AskOptions = {}): Promise<number> =>
    (await ask(server, "/accounts", { ...options, body: one })).status;
  const logIn = async (name: string, password: string) =>
    (await ask(server, "/login", { body: { name, password } })).cookie;
  const orders: readonly AccountOrder[] = [
    { do: "add-user", user: "ann", password: "pass" },
    { do: "add-role", role: "app" },
    { do: "grant", role: "app", access: "read", reach: "below", place: "/app/" },
    { do: "grant", role: "app", access: "readwrite", reach: "key", place: "/single" },
    { do: "grant", role: "app", access: "write", reach: "all", place: "" },
    { do: "grant-role", user: "ann", role: "app" },
  ];
  for (const one of orders) assert.equal(await order(one), 200, one.do);
  const before = (await ask(server, "/accounts")).body as Accounts;
  assert.equal(before.areOn, false);
  const granted = before.roles[0]!.permissions.map(({ access, reach, key }) => [access, reach, key.name]);
  assert.deepEqual(granted.sort(), [
    ["read", "below", "/app/"],
    ["readwrite", "key", "/single"],
    ["write", "all", "\\u{0}"],
  ]);
  const all = before.roles[0]!.permissions.find(({ reach }) => reach === "all")!;
  assert.equal(await order({ do: "revoke", role: "app", key: all.key.id, end: all.end.id }), 200);
  assert.equal(await order({ do: "switch-on", password: "first" }), 200);

  const ann = { cookie: await logIn("ann", "pass") };
  const own = (await ask(server, "/accounts", ann)).body as Accounts;
  assert.deepEqual([own.mayManage, own.areOn, own.users], [false, true, [{ name: "ann", roles: ["app"] }]]);
  assert.equal(await order({ do: "add-role", role: "more" }, ann), 403);
  const folder = async (id: string) => (await ask(server, `/keys/folder?folder=${id}`, ann)).body as FolderPage;
  const root = await folder("");
  assert.equal(root.isLimited, true);
  assert.deepEqual(
    root.entries.map(({ id }) => id),
    ["/app/", "/single"],
  );
  assert.deepEqual(
    (await folder("/app/")).entries.map(({ id }) => id),
    ["/app/a", "/app/b"],
  );

  const list = async (prefix: string) =>
    (await ask<KeyPage>(server, `/keys/list?prefix=${prefix}`, ann)).body.keys?.map(({ id }) => id);
  assert.deepEqual(await list("/a"), ["/app/a", "/app/b"]);
  assert.equal(await list("/o"), undefined);
  const found = await textOf(server, "/keys/search?folder=&text=a", ann);
  assert.match(found, /"\/app\/b"/);
  assert.match(found, /"searched":3,"total":3,"end":"all"/);

  const manager = { cookie: await logIn("root", "first") };
  assert.equal(((await ask(server, "/accounts", manager)).body as Accounts).users.length, 2);
  const needsLogin = async () => (await ask<SessionState>(server, "/session")).body.isLoginNeeded;
  assert.equal(await needsLogin(), true);
  assert.equal(await order({ do: "switch-off" }, manager), 200);
  assert.equal((await ask<Accounts>(server, "/accounts", manager)).body.areOn, false);
  await ask(server, "/logout", { ...manager, body: {} });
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
  for (const body of wrong) assert.equal((await ask(server, "/accounts", { body })).status, 400, JSON.stringify(body));
});
