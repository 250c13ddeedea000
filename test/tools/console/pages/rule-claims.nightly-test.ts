// The console claims only what it knows.
import assert from "node:assert/strict";
import { test } from "node:test";
import { openSession, Registry } from "../../../../recipes/index.ts";
import type { Overview } from "../../../../tools/console/shared/overview.ts";
import { openPage } from "./browser.ts";
import { contentOf, logIn, openEveryPage, type Site, timeoutMs } from "./every-page.ts";

const expectNoOutage = (site: Site): Promise<void> =>
  site.onEveryPage(async (tab) => {
    await contentOf(tab).waitFor();
    assert.doesNotMatch(await tab.page.locator("main").innerText(), /quorum (is )?lost|is unreachable/i);
  });

test("refused credentials are not an outage", async () => {
  await using site = await openEveryPage({ hasAuth: false });
  const overview = site.pageAt("overview");
  await site.client.auth.enable();
  await logIn(overview, "bob");
  await expectNoOutage(site);
  await overview.getByText("3 of 3", { exact: true }).waitFor();

  // The health monitor polls with the credentials of bob.
  await using colleague = await openPage(site.url);
  colleague.page.setDefaultTimeout(timeoutMs);
  await logIn(colleague.page, "root");
  await colleague.page.getByText("3 of 3", { exact: true }).waitFor();
  await site.context.close();
  await site.client.auth.users.changePassword("bob", "another");
  const before = Number((await site.client.kv.put("changed", "")).revision);
  await colleague.page.waitForResponse(async (response) => {
    if (!response.url().endsWith("/api/overview")) return false;
    const { members } = (await response.json()) as Overview;
    // A loaded machine can make a member time out, which the console rightly reports.
    for (const { outage } of members) assert.doesNotMatch(outage?.reason ?? "", /authentication|user name/);
    return members.some(({ revision = 0 }) => revision >= before);
  });
});

test("removals and exports are described as far as they are known", async () => {
  await using site = await openEveryPage();
  const { client, pageAt } = site;
  const page = pageAt("services/");
  const removed = page.getByRole("table", { name: "Recently removed instances" });
  const start = async (service: string, address: string) => {
    const session = await openSession(client);
    const registration = await new Registry(client, { session }).register({ service, address });
    registration.on("warning", () => {});
    return { crash: () => client.lease.revoke(session.id), registration };
  };

  await page.getByRole("button", { name: "Drain 10.9.8.7:80" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Drain" }).click();
  await page.getByRole("row", { name: /10.9.8.7:80 Drained/ }).waitFor();
  await page.getByText("No instances removed").waitFor();

  const crashed = await start("payroll", "a:1");
  await page.getByRole("button", { name: "Drain a:1" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Drain" }).click();
  await page.getByRole("row", { name: /a:1 Drained/ }).waitFor();
  await crashed.crash();
  await removed.getByRole("row", { name: /a:1 Unknown/ }).waitFor();
  await page.locator(".story").getByText("a:1 was deregistered or drained").waitFor();

  const replaced = await start("payroll", "b:1");
  await start("payroll", "b:1");
  await replaced.crash();
  await removed.getByRole("row", { name: /b:1 Replaced without a shutdown/ }).waitFor();

  const last = await start("mailer", "c:1");
  await pageAt("services").getByRole("link", { name: "mailer" }).waitFor();
  await last.registration.close();
  await pageAt("services")
    .getByRole("row", { name: /^mailer 0 No instances/ })
    .waitFor();

  const keys = pageAt("keys?prefix");
  await keys.goto(`${site.url}keys`);
  await keys.getByRole("button", { name: "Import" }).click();
  const entry = JSON.stringify({ key: "large", value: "x".repeat(300_000) });
  const buffer = Buffer.from(`${entry}\n{"end":1}\n`);
  await keys.getByLabel(/^File/).setInputFiles({ name: "keys.jsonl", mimeType: "application/x-ndjson", buffer });
  await keys.getByRole("button", { name: "Write 1 key" }).waitFor();
  assert.doesNotMatch(await keys.getByRole("dialog").innerText(), /truncated|mismatch/);
});
