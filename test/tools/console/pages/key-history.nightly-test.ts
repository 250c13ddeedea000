// Restoring, editing and comparing the versions of a key do only what the page shows.
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../../sdk/index.ts";
import { startTestServer } from "../../../../server/testing/index.ts";
import { startConsole } from "../console.ts";
import { expectAccessible, ignoreStatus, openPage } from "./browser.ts";

test("the versions of a key", async (t) => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await using server = await startConsole({ endpoints: member.endpoint });
  await using browserPage = await openPage(server.url, { viewport: { width: 1_265, height: 720 } });
  const { page, errors } = browserPage;
  const press = (name: string) => page.getByRole("button", { name, exact: true }).last().click();

  await t.test("a restored key has its lease, unless the user decides otherwise", async () => {
    const { id: leaseId } = await client.lease.grant({ ttl: "10m" });
    await client.kv.put("leased", "value", { leaseId });
    await client.kv.delete("leased");
    await page.goto(`${server.url}keys?key=leased`);
    await press("Restore");
    await page.getByText("This version had the lease").waitFor();
    await press("Restore");
    await page.getByText("Restored", { exact: true }).waitFor();
    assert.equal((await client.kv.get("leased"))?.leaseId, leaseId);

    await client.lease.revoke(leaseId);
    await page.reload();
    await press("Restore");
    await page.getByRole("dialog").waitFor();
    await press("Restore");
    await page.getByText("The lease has ended").waitFor();
    assert.equal(await client.kv.get("leased"), undefined);
    await page.getByLabel("Restore it without a lease").check();
    await press("Restore");
    await page.getByText("Restored", { exact: true }).waitFor();
    assert.equal((await client.kv.get("leased"))?.leaseId, 0n);
    ignoreStatus(errors, 404);
  });

  await t.test("broken JSON replaces valid JSON only after a confirmation", async () => {
    await client.kv.put("json", '{"a": 1}');
    await page.goto(`${server.url}keys?key=json`);
    await press("Edit");
    await page.getByRole("textbox", { name: "New value" }).fill('{"a": 1,}');
    await press("Review changes");
    assert(await page.getByRole("button", { name: "Save" }).isDisabled());
    await page.getByLabel("Write it although it is not JSON").check();
    await press("Save");
    await page.getByText(/^Saved/).waitFor();
    assert.equal((await client.kv.get("json"))?.value, '{"a": 1,}');
  });

  await t.test("Compare and its result are in view at 1,280 pixels", async () => {
    for (let count = 0; count < 100; count++) await client.kv.put("long", `${"a long value ".repeat(9)}${count}`);
    await page.goto(`${server.url}keys?key=long`);
    await page.getByText("History", { exact: true }).click();
    const boxes = page.getByRole("checkbox", { name: /^Compare revision/ });
    const isUncovered = `(({ x, y }) => document.elementFromPoint(x + 2, y + 2).type === "checkbox")(
      document.querySelector("table input").getBoundingClientRect())`;
    await boxes.first().waitFor();
    assert(await page.evaluate(isUncovered));
    for (const index of [0, 1]) await boxes.nth(index).check();
    await page.getByRole("dialog", { name: /^From revision/ }).waitFor();
    await expectAccessible(page);
  });
});
