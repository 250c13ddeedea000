// A partial result says so.
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { clusterSource, connectService, loadConfig, Registry, Semaphore } from "../../../../recipes/index.ts";
import { logIn, openEveryPage, password, quietLogger } from "./every-page.ts";

test("every page says what it leaves out, and leads to the rest", async (t) => {
  await using site = await openEveryPage();
  const { client, url } = site;
  const page = site.pageAt("keys?key");

  await t.test("history continues past its first page", async () => {
    for (let version = 1; version <= 60; version++) await client.kv.put("counter", `value ${version}.`);
    await page.goto(`${url}keys?key=counter`);
    await page.getByText("History", { exact: true }).click();
    await page.locator(".partial").getByRole("button", { name: "Load older versions" }).click();
    await page.getByText("value 1.").waitFor();
    await page.getByText("End of history.").waitFor();
    assert.equal(await page.locator(".history tbody tr").count(), 60);
  });

  await t.test("a key that was deleted more than 10,000 revisions ago can be restored", async () => {
    await client.kv.put("lost", "found");
    await client.kv.delete("lost");
    for (let batch = 0; batch < 51; batch++)
      await Promise.all(Array.from({ length: 200 }, () => client.kv.put("noise", "")));
    await page.goto(`${url}keys?key=lost`);
    await page.getByRole("button", { name: "Restore" }).click();
    await page.getByRole("dialog").getByRole("button", { name: "Restore" }).click();
    await page.getByText("Restored").waitFor();
    assert.equal((await client.kv.get("lost"))?.value, "found");
  });

  await t.test("lists of versions, zones and tags say how many they omit", async () => {
    const tags = Array.from({ length: 15 }, (_, index) => `tag-${index}`);
    for (let index = 1; index <= 6; index++) {
      const metadata = { version: `v${index}`, tags };
      await new Registry(client).register({ service: "mixed", address: `a:${index}`, zone: `z${index}`, metadata });
    }
    await page.goto(`${url}services`);
    await page.getByRole("searchbox").fill("v6");
    await page.getByRole("row", { name: /^mixed .*v4 .*and 2 more z1 .*and 2 more/ }).waitFor();
    await page.getByRole("link", { name: "mixed" }).click();
    await page.getByRole("row", { name: /^a:1 .*tag-11 and 3 more/ }).waitFor();
    await page.getByText("and 2 more").waitFor();
  });

  await t.test("the list of previous holders says how many it omits", async () => {
    const permits = new Semaphore(client, "limits/busy", { permits: 22 });
    const held = [];
    for (let count = 0; count < 22; count++) held.push(await permits.acquire());
    await page.goto(`${url}coordination/limits/busy`);
    await page.getByText("22 of 22 permits in use").waitFor();
    for (const permit of held) await permit.release();
    await page.getByRole("region", { name: "Previous holders" }).getByText("2 more are not shown.").waitFor();
  });

  await t.test("a limited user is told so on every page", async () => {
    await page.getByRole("button", { name: "Log out" }).click();
    await logIn(page, "ann");
    await site.onEveryPage(async (tab) => {
      await tab.page.getByRole("banner").getByText("ann", { exact: true }).waitFor();
      const denial = tab.page.getByText(/permission denied|You have no permissions/i);
      if (!tab.isPublic) await tab.page.locator(".partial").or(denial).first().waitFor();
    });
  });

  await t.test("a limited user sees the settings that a readable service rejects", async () => {
    await client.auth.roles.grantPermission("ann", "read", { prefix: "services/shop/" });
    await client.auth.roles.grantPermission("ann", "readwrite", { prefix: "config/shop/" });
    await client.kv.put("config/shop/limit", "1");
    await using _shop = await connectService({
      name: "shop",
      connection: {
        endpoints: site.members.map(({ endpoint }) => endpoint),
        credentials: { username: "root", password },
      },
      logger: quietLogger,
      config: (own) =>
        loadConfig({
          schema: z.object({ limit: z.number() }),
          logger: quietLogger,
          sources: [clusterSource(own, { prefix: "config/shop/" })],
        }),
    });
    await page.goto(`${url}keys?key=config/shop/limit`);
    await page.getByRole("button", { name: "Edit" }).click();
    await page.getByRole("textbox", { name: "New value" }).fill("many");
    await page.getByRole("button", { name: "Review changes" }).click();
    await page.getByLabel("Write it although it is not JSON").check();
    await page.getByRole("button", { name: "Save" }).click();
    await page.getByText("Saved. If a service rejects the value").waitFor();
    for (const one of [page, site.pageAt("configs")])
      await one.getByRole("alert").getByText("config/shop/limit").first().waitFor();
  });
});
