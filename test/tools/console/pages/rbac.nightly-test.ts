import { test } from "node:test";
import { connect } from "../../../../sdk/index.ts";
import { startTestServer } from "../../../../server/testing/index.ts";
import { startConsole } from "../console.ts";
import { expectAccessible, openPage } from "./browser.ts";

test("creates a user and role, enables auth, and shows a non-root user their permissions", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await using server = await startConsole({ endpoints: member.endpoint });
  await client.kv.put("/app/limits", "900");
  await using browserPage = await openPage(new URL("rbac", server.url).href);
  const { page, errors } = browserPage;
  const dialog = page.getByRole("dialog");
  const closed = () => dialog.waitFor({ state: "detached" });
  await page.getByRole("button", { name: "New role" }).click();
  await dialog.getByLabel("Name").fill("reader");
  await dialog.getByRole("button", { name: "Create" }).click();
  await closed();
  await page.getByRole("button", { name: "Grant reader" }).click();
  await dialog.getByRole("textbox", { name: "Key or prefix" }).fill("/app/");
  await dialog.getByRole("button", { name: "Grant" }).click();
  await closed();
  await page.getByRole("button", { name: "New user" }).click();
  await dialog.getByLabel("Username").fill("ann");
  await dialog.getByLabel("Password").fill("pass");
  await dialog.getByRole("button", { name: "Create" }).click();
  await closed();
  await page.getByRole("button", { name: "Manage ann" }).click();
  await dialog.getByLabel("reader").check();
  await expectAccessible(page);
  await dialog.getByRole("button", { name: "Close" }).click();
  await page.getByRole("row", { name: "ann" }).getByText("Read: prefix /app/").waitFor();
  await expectAccessible(page);

  await page.getByRole("button", { name: "Enable authentication" }).click();
  await expectAccessible(page);
  await dialog.getByLabel("Root password").fill("secret");
  await dialog.getByLabel("Confirm password").fill("secret");
  await dialog.getByRole("checkbox").check();
  await dialog.getByRole("button", { name: "Enable" }).click();
  await closed();
  await page.getByText("Authentication is enabled").waitFor();

  await page.getByRole("button", { name: "Log out" }).click();
  await dialog.getByLabel("Username").fill("ann");
  await dialog.getByLabel("Password").fill("pass");
  await dialog.getByRole("button", { name: "Log in" }).click();
  await page.getByRole("heading", { name: "Logged in as ann" }).waitFor();
  await page.getByText("Read: prefix /app/").waitFor();
  await expectAccessible(page);
  await page.getByRole("link", { name: "Keys" }).click();
  await page.getByText("You have read access to these keys").waitFor();
  await page.getByRole("treeitem", { name: "limits" }).click();
  await page.getByText("900").waitFor();
  await expectAccessible(page);
  // The browser logs rejected requests, which are expected while switching users.
  errors.splice(0, errors.length, ...errors.filter((text) => !/status of 40[013]/.test(text)));
});
