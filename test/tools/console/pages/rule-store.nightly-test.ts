// A page is current after the changes that no revision shows: a restore, and a revoked permission.
import assert from "node:assert/strict";
import { appendFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { ConfigReleases } from "../../../../recipes/index.ts";
import { connect } from "../../../../sdk/index.ts";
import { targets } from "../../../support/server-under-test.ts";
import { scopedTempDir } from "../../../support/temp-dir.ts";
import { callApi } from "../api-client.ts";
import { startConsole } from "../console.ts";
import { ignoreFailedRequests, openPage } from "./browser.ts";
import { logIn, password } from "./every-page.ts";

async function open(stack: AsyncDisposableStack, url: string) {
  const { page, errors } = stack.use(await openPage(url));
  ignoreFailedRequests(page, errors);
  page.setDefaultTimeout(60_000);
  return page;
}

for (const target of targets()) {
  test(`${target.name}: no page shows or writes on the data from before a restore`, async () => {
    await using stack = new AsyncDisposableStack();
    const member = stack.use(await target.start());
    const client = stack.use(await connect({ endpoints: member.endpoint, storeReplacedPolicy: "follow" }));
    const snapshot = join(stack.use(scopedTempDir()).path, "snapshot.db");
    const { revision } = await client.kv.put("key", "backed up");
    for await (const { blob } of client.maintenance.snapshot()) appendFileSync(snapshot, blob);
    for (const value of ["later", "lost"]) await client.kv.put("key", value);
    const server = stack.use(await startConsole({ endpoints: member.endpoint }));
    const page = await open(stack, `${server.url}keys?key=key`);
    await page.getByText("History", { exact: true }).click();
    await page.getByRole("row", { name: /later/ }).waitFor();
    await page.getByRole("button", { name: "Delete", exact: true }).click();
    const { storeId } = await callApi(server, "/keys/key?key=key");

    await member.restore(snapshot, target.name === "etcd" ? [] : ["--exact"]);
    await page.getByText("The store was restored or replaced").waitFor();
    await page.getByText("backed up").waitFor();
    assert.equal(
      await page
        .getByText(/^(lost|later)$/)
        .or(page.getByRole("dialog"))
        .count(),
      0,
    );
    const body = { key: "key", revision: Number(revision) };
    assert.match(JSON.stringify((await callApi(server, "/keys/delete", { body, storeId })).body), /STORE_CHANGED/);
  });

  test(`${target.name}: a history ends with its permission, and values with their configuration`, async () => {
    await using stack = new AsyncDisposableStack();
    const member = stack.use(await target.start({ args: ["--bcrypt-cost=4"] }));
    const { auth } = stack.use(await connect(member.endpoint));
    for (const user of ["root", "ann"]) {
      await auth.roles.add(user);
      await auth.users.add(user, password);
      await auth.users.grantRole(user, user);
    }
    for (const prefix of ["shop/config/", "billing/config/"])
      await auth.roles.grantPermission("ann", "read", { prefix });
    await auth.enable();
    const client = stack.use(
      await connect({ endpoints: member.endpoint, credentials: { username: "root", password } }),
    );
    const releases = new ConfigReleases(client, "billing/config/web");
    await releases.publish({ formerName: 1 });
    for (const value of ["old secret", "new secret"]) await client.kv.put("shop/config/key", value);
    const { url } = stack.use(await startConsole({ endpoints: member.endpoint }));
    const page = await open(stack, `${url}configs/billing/config/web`);
    await logIn(page, "ann");
    await page.getByText("formerName").waitFor();
    await page.route("**/configs/detail*", (route) => route.abort());
    await releases.delete();
    await releases.publish({ presentName: 1 });
    await page.unrouteAll();
    await page.getByText("presentName").waitFor();

    await page.goto(`${url}keys?key=shop/config/key`);
    for (const name of ["shop/config/", "billing/config/"]) await page.getByRole("treeitem", { name }).waitFor();
    await page.getByText("History", { exact: true }).click();
    await page.getByText("old secret").waitFor();
    await client.auth.users.revokeRole("ann", "ann");
    await page
      .getByText(/secret/)
      .first()
      .waitFor({ state: "detached" });
  });
}
