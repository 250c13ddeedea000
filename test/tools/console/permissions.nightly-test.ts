// Cached views must not be served to a user whose permissions were revoked.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Mutex, openSession } from "../../../recipes/index.ts";
import { connect } from "../../../sdk/index.ts";
import type { ServiceListUpdate } from "../../../tools/console/shared/services.ts";
import type { ErrorResponse } from "../../../tools/console/shared/session.ts";
import { quorateTarget, targets } from "../../support/server-under-test.ts";
import { goValue } from "../discovery/http-support.ts";
import { callApi } from "./api-client.ts";
import { startConsole } from "./console.ts";
import { waitForLine } from "./lines.ts";

for (const target of targets()) {
  test(`${target.name}: a user whose role was revoked cannot read the cached service list`, async (context) => {
    const member = await target.start();
    context.after(() => member.dispose());
    await using client = await connect(member.endpoint);
    await client.kv.put("services/shop/cart/a:1", goValue("a:1"));
    await client.auth.roles.add("root");
    for (const name of ["root", "ann"]) {
      await client.auth.users.add(name, "secret");
      await client.auth.users.grantRole(name, "root");
    }
    await client.auth.enable();
    await using root = await connect({
      endpoints: member.endpoint,
      credentials: { username: "root", password: "secret" },
    });
    await using server = await startConsole({ endpoints: member.endpoint });
    const { cookie } = await callApi(server, "/login", { body: { name: "ann", password: "secret" } });
    const open = () => waitForLine<Partial<ServiceListUpdate & ErrorResponse>>(server, "/services", undefined, cookie);
    assert.equal((await open()).services?.length, 1);
    await root.auth.users.revokeRole("ann", "root");
    assert.equal((await open()).error?.code, "FORBIDDEN");
  });
}

test("in a namespace, a restricted user sees the prefixes and locks that the role has inside it", async (context) => {
  const member = await quorateTarget().start({ args: ["--bcrypt-cost=4"] });
  context.after(() => member.dispose());
  await using root = await connect({
    endpoints: member.endpoint,
    credentials: { username: "root", password: "secret" },
  });
  for (const name of ["root", "ann", "bob"]) {
    await root.auth.roles.add(name);
    await root.auth.users.add(name, "secret");
    await root.auth.users.grantRole(name, name);
  }
  for (const prefix of ["staging/shop/", "other/"]) await root.auth.roles.grantPermission("ann", "read", { prefix });
  await root.auth.roles.grantPermission("bob", "read", { prefix: "staging/" });
  await root.auth.enable();
  await using session = await openSession(root);
  for (const name of ["staging/shop/a", "staging/b", "other/c"]) await new Mutex(root, name, { session }).acquire();
  await using server = await startConsole({ endpoints: member.endpoint, namespace: "staging/" });
  for (const [name, expected] of [
    ["ann", ["shop/a"]],
    ["bob", ["b", "shop/a"]],
  ] as const) {
    const { cookie } = await callApi(server, "/login", { body: { name, password: "secret" } });
    const { body } = await callApi<{ locks: { name: string }[] }>(server, "/coordination", { cookie });
    assert.deepEqual(body.locks.map((lock) => lock.name).sort(), expected);
  }
});
