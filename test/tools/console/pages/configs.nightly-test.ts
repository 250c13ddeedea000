// Browser tests of the configuration pages.
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import {
  ConfigReleases,
  generateEncryptionKey,
  loadConfig,
  openSession,
  releaseSource,
} from "../../../../recipes/index.ts";
import { type Client, connect } from "../../../../sdk/index.ts";
import { startTestServer } from "../../../../server/testing/index.ts";
import { waitFor } from "../../../support/wait.ts";
import { startConsole } from "../console.ts";
import { expectAccessible, ignoreStatus, openPage } from "./browser.ts";

const schema = z.object({
  limit: z.number().refine((limit) => limit !== 13, "<b>unlucky</b>"),
  token: z.string().optional(),
});
const logger = { debug() {}, info() {}, warn() {}, error() {} };

/** Checks the page of a running canary in a read-only console, in Chinese and on a narrow screen. */
async function expectReadOnlyCanary(endpoint: string, name: string): Promise<void> {
  await using readOnly = await startConsole({ endpoints: endpoint, canWrite: false });
  await using narrow = await openPage(`${readOnly.url}configs`, {
    locale: "zh-CN",
    colorScheme: "dark",
    viewport: { width: 390, height: 800 },
  });
  await narrow.page.getByRole("link", { name }).click();
  await narrow.page.getByRole("region", { name: "版本 4 正在灰度发布" }).getByText("13").waitFor();
  assert.equal(await narrow.page.getByRole("button", { name: /发布|回滚|恢复/ }).count(), 0);
  assert(await narrow.page.evaluate("document.documentElement.scrollWidth <= innerWidth"));
  await expectAccessible(narrow.page);
}

/** Publishes a canary whose instance then crashes. That fails the release, but only a publisher rolls it back. */
async function crashCanary(
  client: Client,
  releases: ConfigReleases,
  encryptionKeys: string[],
): Promise<AsyncDisposable> {
  const session = await openSession(client);
  const sources = [releaseSource(client, releases.name, { instance: "c", encryptionKeys, session })];
  const config = await loadConfig({ schema: z.object({ limit: z.number() }), logger, sources });
  await releases.publish({ limit: 13, token: "***" }, { canary: { instances: ["c"] } });
  await session.close();
  return config;
}

test("creates, edits, withdraws, promotes and restores releases", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await using server = await startConsole({ endpoints: member.endpoint });
  await using browserPage = await openPage(`${server.url}configs`);
  const { page, errors } = browserPage;
  const dialog = page.getByRole("dialog");
  const click = (name: string) => page.getByRole("button", { name, exact: true }).click();
  const confirm = (name: string) => dialog.getByRole("button", { name, exact: true }).click();
  const review = async (values: string): Promise<void> => {
    await dialog.getByRole("textbox", { name: /^Values/ }).fill(values);
    await confirm("Review changes");
  };

  await page.getByText("No releases").waitFor();
  await click("New configuration");
  await dialog.getByLabel("Name").fill("config/shop");
  await review("limit: 1");
  await confirm("Publish");
  await page.getByRole("region", { name: "Values of version 1" }).waitFor();

  const [name, encryptionKeys] = ["config/shop", [generateEncryptionKey()]];
  const shop = new ConfigReleases(client, name, { encryptionKeys });
  const start = (instance: string) =>
    loadConfig({
      schema,
      logger,
      sources: [releaseSource(client, name, { instance, encryptionKeys, labels: { id: instance }, required: false })],
    });
  await using _a = await start("a");
  await using b = await start("b");
  await click("Publish");
  await review("limit: 2");
  await shop.publish({ limit: 1, token: "hunter2" }, { secrets: ["token"], wait: true });
  await confirm("Publish");
  await dialog
    .getByRole("alert")
    .getByText(/version/)
    .waitFor();
  ignoreStatus(errors, 409);
  await confirm("Close");

  await page.getByRole("region", { name: "Values of version 2" }).getByText("***").waitFor();
  await click("Publish");
  await review("limit: many");
  await dialog.getByRole("alert").getByText("limit: invalid value").waitFor();
  // The secret is gone, and without keys the console cannot tell whether it is the new text.
  await dialog.getByRole("alert").getByText("limit: the value may be").waitFor();
  assert(await dialog.getByRole("button", { name: "Publish" }).isDisabled());
  await confirm("Back");
  await review('{ "limit": 13, "token": "***", "timeot": 1 }');
  await dialog.getByText("no registered schema has this key").waitFor();
  await confirm("By label");
  await dialog.getByLabel(/^Labels/).fill("id = a");
  await expectAccessible(page);
  await confirm("Publish");
  await dialog.getByText(/version 3 was rolled back: a rejected it.*<b>unlucky<\/b>/).waitFor();
  ignoreStatus(errors, 409);
  await confirm("Close");

  await page.getByRole("row", { name: /^3 Rolled back.*<b>unlucky<\/b>/ }).waitFor();
  await using _c = await crashCanary(client, shop, encryptionKeys);
  await page.getByText(/c disappeared without shutting down/).waitFor();
  assert(await page.getByRole("button", { name: "Promote" }).isDisabled());
  await expectAccessible(page);

  await expectReadOnlyCanary(member.endpoint, name);

  await click("Roll back");
  await dialog.getByLabel("Reason").fill("too unlucky");
  const withdrawn = page.getByRole("row", { name: /^4 Rolled back.*too unlucky/ });
  await confirm("Roll back");
  await withdrawn.waitFor();

  await shop.publish({ limit: 4, token: "hunter3" }, { canary: { instances: ["a"] }, bakeTime: 0 });
  await page.getByRole("row", { name: /^a Canary.* 5 Applied/ }).waitFor();
  await click("Promote");
  await dialog.getByRole("row", { name: 'token "***" "***"' }).waitFor();
  assert(!(await page.content()).includes("hunter"));
  await confirm("Promote");
  await waitFor("the promoted release arrives", () => b.current.limit === 4);

  // Values and diffs move the buttons below them when they load, which can make a click miss.
  await page.getByRole("region", { name: "Values of version 5" }).getByText("***").waitFor();
  await click("Changes in version 5");
  await dialog.getByRole("row", { name: "limit 1 4" }).waitFor();
  await dialog.getByLabel("Compare with").selectOption("3");
  await dialog.getByRole("row", { name: "limit 13 4" }).waitFor();
  await confirm("Close");
  await click("Restore version 2");
  await dialog.getByRole("row", { name: "limit 4 1" }).waitFor();
  await confirm("Restore");
  await confirm("Restore the old secrets");
  ignoreStatus(errors, 400);
  await confirm("Restore");
  await waitFor("the restored values arrive", () => b.current.token === "hunter2");
});

test("leads to plain keys, with and without releases", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await client.kv.put("config/greeter/greeting", "bonjour");
  await using server = await startConsole({ endpoints: member.endpoint, canWrite: false });
  for (const hasReleases of [false, true]) {
    if (hasReleases) await new ConfigReleases(client, "releases/shop").publish({ limit: 1 }, { create: true });
    await using browserPage = await openPage(`${server.url}configs`);
    const { page } = browserPage;
    await page.getByRole("heading", { name: hasReleases ? "Releases" : "No releases", exact: true }).waitFor();
    await expectAccessible(page);
    await page.getByRole("link", { name: "Browse config/" }).click();
    await page.getByRole("treeitem", { name: "greeting" }).click();
    await page.getByText("bonjour").first().waitFor();
  }
});

for (const [prefix, link] of [
  ["config/greeter/", "Browse config/"],
  ["settings/", "Browse all keys"],
] as const) {
  test(`leads a user who can read only ${prefix} to those keys`, async () => {
    await using member = await startTestServer();
    await using client = await connect(member.endpoint);
    await client.kv.put(`${prefix}greeting`, "bonjour");
    await client.kv.put("config/payroll/token", "hunter2");
    for (const name of ["root", "greeter"]) {
      await client.auth.roles.add(name);
      await client.auth.users.add(name, "secret");
      await client.auth.users.grantRole(name, name);
    }
    await client.auth.roles.grantPermission("greeter", "read", { prefix });
    await client.auth.enable();
    await using server = await startConsole({ endpoints: member.endpoint });
    await using browserPage = await openPage(`${server.url}configs`);
    const { page, errors } = browserPage;
    const dialog = page.getByRole("dialog");
    await dialog.getByLabel("Username").fill("greeter");
    await dialog.getByLabel("Password").fill("secret");
    await dialog.getByRole("button", { name: "Log in" }).click();
    await page.getByRole("link", { name: link }).click();
    await page.getByRole("treeitem", { name: "greeting" }).click();
    await page.getByText("bonjour").first().waitFor();
    assert.doesNotMatch(await page.content(), /payroll|hunter2/);
    ignoreStatus(errors, 403);
  });
}
