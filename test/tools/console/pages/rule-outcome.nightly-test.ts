// A write whose outcome is unknown says so, and then finds out. ../write-faults.nightly-test.ts covers every route.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Page } from "playwright-core";
import { connect } from "../../../../sdk/index.ts";
import { Faults } from "../../../support/faults.ts";
import { quorateTarget } from "../../../support/server-under-test.ts";
import { startConsole } from "../console.ts";
import { expectAccessible, ignoreFailedRequests, openPage } from "./browser.ts";

const press = (page: Page, name: string) => page.getByRole("button", { name, exact: true }).last().click();
const noticeOn = (page: Page) => page.getByText("The outcome of this change is not known yet");

async function save(page: Page, value: string): Promise<void> {
  await press(page, "Edit");
  await page.getByRole("textbox", { name: "New value" }).fill(value);
  await press(page, "Review changes");
  await press(page, "Save");
}

test("a write whose outcome is unknown says so, and then finds out", async (t) => {
  await using stack = new AsyncDisposableStack();
  const member = stack.use(await quorateTarget().start());
  const client = stack.use(await connect(member.endpoint));
  await client.kv.put("app/key", "first");
  const faults = stack.use(new Faults());
  const { url } = stack.use(await startConsole({ endpoints: member.endpoint, dial: faults.dial }));
  const { page, errors } = stack.use(await openPage(`${url}keys?key=app/key`));
  ignoreFailedRequests(page, errors);
  page.setDefaultTimeout(60_000);
  const stored = async () => (await client.kv.get("app/key"))?.version;
  /** Lets the console carry out every write, and loses its response. */
  const loseResponses = () =>
    page.route("**/api/**", async (route) => {
      if (route.request().method() !== "POST") return route.continue();
      await route.fetch();
      await route.abort();
    });

  await t.test("the member is paused after the write", async () => {
    const held = faults.holdResponse("KV/Txn");
    await save(page, "second");
    await held.reached;
    await member.pause();
    held.drop();
    await noticeOn(page).waitFor();
    await expectAccessible(page);
    member.resume();
    await page.getByText(/^Saved/).waitFor();
    assert.deepEqual([await stored(), await noticeOn(page).count()], [2n, 0]);
  });

  await t.test("after the user has stopped waiting, a second Save does not conflict with the first", async () => {
    await page.getByText(/^Saved/).waitFor({ state: "detached" });
    await loseResponses();
    await save(page, "third");
    await press(page, "Stop waiting");
    await page
      .getByRole("alert")
      .getByText(/^The outcome of this change is unknown/)
      .waitFor();
    await page.unrouteAll({ behavior: "wait" });
    await press(page, "Save");
    await page.getByText(/^Saved/).waitFor();
    assert.equal(await stored(), 3n);
  });

  await t.test("a user who leaves the page is still told", async () => {
    await loseResponses();
    await save(page, "fourth");
    await noticeOn(page).waitFor();
    await page.getByRole("link", { name: "Leases" }).click();
    await page.getByText("The outcome of your last change is unknown").waitFor();
    await press(page, "Dismiss");
    await page.goBack();
    await press(page, "Discard");
  });

  await t.test("a dialog shows it, and does not claim an exact count", async () => {
    await page.getByRole("link", { name: "Prefix: app/" }).click();
    await press(page, "Delete prefix");
    await page.getByRole("dialog").waitFor();
    await press(page, "Delete prefix");
    await page.getByRole("dialog").getByRole("button", { name: "Stop waiting" }).waitFor();
    await page.unrouteAll({ behavior: "wait" });
    await page.getByText("more keys may have been deleted than were counted").waitFor();
    assert.equal(await stored(), undefined);
  });

  await t.test("enabling auth ends with the login of root", async () => {
    await page.goto(`${url}rbac`);
    await page.getByRole("button", { name: /^Enable/ }).click();
    for (const label of ["Root password", "Confirm password"]) await page.getByLabel(label).fill("secret");
    await page.getByRole("checkbox").check();
    const held = faults.holdResponse("Auth/AuthEnable");
    await press(page, "Enable");
    await held.reached;
    held.drop();
    await page.getByRole("button", { name: "Log out" }).waitFor();
    await page.getByRole("dialog").waitFor({ state: "detached" });
  });
});
