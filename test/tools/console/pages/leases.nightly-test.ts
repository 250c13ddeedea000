import assert from "node:assert/strict";
import { test } from "node:test";
import { Mutex, openSession } from "../../../../recipes/index.ts";
import { formatLeaseId } from "../../../../sdk/for-recipes.ts";
import { connect } from "../../../../sdk/index.ts";
import { startTestServer } from "../../../../server/testing/index.ts";
import { startConsole } from "../console.ts";
import { expectAccessible, openPage } from "./browser.ts";

test("finds a lease by key prefix and revokes it after listing its keys", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await using server = await startConsole({ endpoints: member.endpoint });
  await using browserPage = await openPage(`${server.url}leases`);
  const { page } = browserPage;
  await page.getByRole("heading", { name: "No leases" }).waitFor();
  await expectAccessible(page);

  const session = await openSession(client, { ttl: "60s" });
  await new Mutex(client, "orders/42", { session }).acquire();
  const hostile = `x<img src="x" onerror="document.title='run'">\n${"long".repeat(2_000)}`;
  const { id } = await client.lease.grant({ ttl: "90s" });
  for (const key of ["cart/1", "cart/2", hostile]) await client.kv.put(key, "x", { leaseId: id });
  await page.getByText("Leases: 2").waitFor();
  await page.getByText("orders/42").waitFor();
  await expectAccessible(page);
  assert(
    await page.evaluate("document.documentElement.scrollWidth <= innerWidth"),
    "the page does not overflow horizontally",
  );

  assert.match(await page.title(), /^Leases/, "markup in a key name is not executed");

  await page.getByRole("searchbox").fill("cart/");
  await page.getByText("Found: 1 of 2").waitFor();
  await page.getByRole("button", { name: `Revoke lease ${formatLeaseId(id)}` }).click();
  const dialog = page.getByRole("dialog");
  await dialog.getByText("cart/2").waitFor();
  await expectAccessible(page);
  assert.equal(await client.kv.count({ prefix: "cart/" }), 2);
  await dialog.getByRole("button", { name: "Revoke lease" }).click();
  await page.getByRole("heading", { name: "No lease matches" }).waitFor();
  assert.equal(await client.kv.count({ prefix: "cart/" }), 0);

  await page.goto(`${server.url}leases/${formatLeaseId(session.id)}`);
  await page.getByText("orders/42").first().waitFor();
  await expectAccessible(page);
});

test("a read-only console shows no revoke button", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await client.lease.grant({ ttl: "60s" });
  await using server = await startConsole({ endpoints: member.endpoint, canWrite: false });
  await using browserPage = await openPage(`${server.url}leases`, {
    locale: "zh-CN",
    viewport: { width: 390, height: 800 },
  });
  await browserPage.page.getByText("租约总数：1").waitFor();
  assert.equal(await browserPage.page.getByRole("button", { name: "撤销" }).count(), 0);
  await expectAccessible(browserPage.page);
});
