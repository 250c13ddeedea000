import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { caFileOf, leafFileOf } from "../../../../server/pki/pki-paths.ts";
import { asRoot, ManagedCluster } from "../../../server/pki/managed-cluster.ts";
import { startConsole } from "../console.ts";
import { expectAccessible, ignoreStatus, openPage } from "./browser.ts";

test("shows backups, tokens and certificates to an operator, and to no other user", async () => {
  await using cluster = new ManagedCluster();
  const node = await cluster.start(await cluster.define("init", `--backup-location=${join(cluster.dir, "backups")}`));
  await asRoot(node, "user", "add", "alice:pw", "--role=root");
  await asRoot(node, "user", "add", "bob:pw");
  await asRoot(node, "app", "create", "shop", `--output=${join(cluster.dir, "shop.json")}`);
  const leaf = leafFileOf(node.pki.path, "server");
  const tls = { caFile: caFileOf(node.pki.path, "client"), certFile: leaf, keyFile: leaf };
  await using server = await startConsole({ endpoints: node.clientUrl, tls });
  await using browserPage = await openPage(new URL("security", server.url).href);
  const { page, errors } = browserPage;
  const logIn = async (name: string): Promise<void> => {
    await page.getByLabel("Username").fill(name);
    await page.getByLabel("Password").fill("pw");
    await page.getByRole("button", { name: "Log in" }).click();
  };

  await logIn("alice");
  await page.getByText(/Backups are scheduled every 1 hr.*The last one was saved/).waitFor();
  await page.getByText("Snapshots do not contain the current CAs").waitFor();
  await page.getByRole("row", { name: /in 23 hr.* 0 created by quorate init/ }).waitFor();
  await page.getByRole("row", { name: /shop in 89 days.* renewable/ }).waitFor();
  await expectAccessible(page);
  const { recoveryKey } = JSON.parse(await asRoot(node, "cert", "create-recovery-key"));
  await page.reload();
  await page.getByText(`begins with ${recoveryKey.slice(0, 13)}.`).waitFor();

  await page.getByRole("button", { name: "Log out" }).click();
  await logIn("bob");
  await page
    .getByText(/permission denied/i)
    .first()
    .waitFor();
  assert.equal(await page.getByRole("row").count(), 0);
  for (const status of [401, 403]) ignoreStatus(errors, status);
  assert.deepEqual(errors, []);
});
