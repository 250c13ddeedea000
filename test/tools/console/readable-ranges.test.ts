// Listing, browsing and searching keys as a user whose permissions are prefixes and ranges.
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../sdk/index.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import type { ChildrenPage, KeyPage, SearchUpdate } from "../../../tools/console/shared/keys.ts";
import { callApi, textOf } from "./api-client.ts";
import { startConsole } from "./console.ts";

test("a limited user reaches every readable key once, and no other", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  const numbered = Array.from({ length: 450 }, (_, index) => `k/a/${String(index).padStart(3, "0")}`);
  const readable = [...numbered, "k/m", "k/n/1", "k/n/2", "k/o", "k/z"];
  await Promise.all([...readable, "k/b", "k/p"].map((key) => client.kv.put(key, "")));
  for (const name of ["root", "ann"]) {
    await client.auth.roles.add(name);
    await client.auth.users.add(name, "secret");
    await client.auth.users.grantRole(name, name);
  }
  for (const keys of [{ prefix: "k/a/" }, { from: "k/c", to: "k/n/2" }, { from: "k/n", to: "k/p" }, "k/o", "k/z"]) {
    await client.auth.roles.grantPermission("ann", "read", keys);
  }
  await client.auth.enable();
  await using server = await startConsole({ endpoints: member.endpoint });
  const { cookie } = await callApi(server, "/login", { body: { name: "ann", password: "secret" } });

  const listed: string[] = [];
  for (let from: string | undefined = "k/"; from !== undefined;) {
    const path: string = `/keys/list?${new URLSearchParams({ prefix: "k/", from })}`;
    const { body } = await callApi<KeyPage>(server, path, { cookie });
    listed.push(...body.keys.map(({ id }) => id));
    from = body.next;
  }
  assert.deepEqual(listed, readable);

  const lines = (await textOf(server, "/keys/search?text=k", { cookie })).trim().split("\n");
  assert.deepEqual(
    lines.flatMap((line) => (JSON.parse(line) as SearchUpdate).found.map(({ id }) => id)),
    readable,
  );

  const { body } = await callApi<ChildrenPage>(server, "/keys/children?prefix=k/", { cookie });
  assert.deepEqual([body.entries.map(({ id }) => id), body.isLimited], [["k/a/", "k/m", "k/n/", "k/o", "k/z"], true]);
});
