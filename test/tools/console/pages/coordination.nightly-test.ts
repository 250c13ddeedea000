// Browser tests of the lock, election, queue and shards pages.
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { Election, Mutex, Queue, startShards, startSingleton } from "../../../../recipes/index.ts";
import { connect } from "../../../../sdk/index.ts";
import { startTestServer } from "../../../../server/testing/index.ts";
import { startConsole } from "../console.ts";
import { expectAccessible, openPage } from "./browser.ts";

test("lists holders and waiters, and force-releases a lock after confirmation", async () => {
  await using member = await startTestServer();
  await using one = await connect(member.endpoint);
  await using two = await connect(member.endpoint);
  await using server = await startConsole({ endpoints: member.endpoint });
  await using empty = await openPage(`${server.url}coordination`);
  await empty.page.getByText("No locks or queues").waitFor();
  await expectAccessible(empty.page);

  await new Mutex(one, "l/invoices", { label: "<b>nightly</b>" }).acquire();
  const next = new Mutex(two, "l/invoices", { label: "by hand" }).acquire();
  next.catch(() => undefined);
  await new Election(one, "e/leader").campaign("<i>10.0.0.1</i>");
  await new Queue(one, "q/mails").add("a");
  await startShards(two, "s/rooms", { shards: 3 }, ({ signal }) => once(signal, "abort")).waitForJoin();
  for (const colorScheme of ["light", "dark"] as const) {
    await using browserPage = await openPage(`${server.url}coordination`, {
      colorScheme,
      viewport: { width: 390, height: 800 },
    });
    await browserPage.page.getByText("<i>10.0.0.1</i>").waitFor();
    await expectAccessible(browserPage.page);
  }

  await using browserPage = await openPage(`${server.url}coordination`);
  const { page } = browserPage;
  await page.getByRole("link", { name: "q/mails" }).click();
  await page.getByText(": 1 ready").waitFor();
  await page.goBack();
  await page.getByRole("link", { name: "s/rooms" }).click();
  await page.getByText("Shards: 3, members: 1").waitFor();
  await page.goBack();
  await page.getByRole("link", { name: "l/invoices" }).click();
  const holders = page.getByRole("table", { name: "Holders", exact: true });
  await holders.getByText("<b>nightly</b>").waitFor();
  await page.getByRole("region", { name: "Waiters" }).getByText("by hand").waitFor();
  await expectAccessible(page);
  await page.getByRole("button", { name: /^Release the lock/ }).click();
  const dialog = page.getByRole("dialog");
  // The dialog can change its size when the lease is loaded, which can make a click miss.
  await dialog.getByText("Also deletes the other keys").waitFor();
  await dialog.getByRole("radio", { name: "Revoke the holder's lease" }).click();
  await dialog.getByText(/^e\/leader\//).waitFor();
  await expectAccessible(page);
  await dialog.getByRole("radio", { name: "Release only l/invoices" }).click();
  await dialog.getByRole("button", { name: "Release" }).click();
  await holders.getByText("by hand").waitFor();
  await next;
  await page.getByRole("region", { name: "Previous holders" }).getByText("<b>nightly</b>").waitFor();
});

test("pages through shards, and finds the owner of an ID or a key", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await using server = await startConsole({ endpoints: member.endpoint });
  await using shards = startShards(client, "s/rooms", { shards: 60 }, ({ signal }) => once(signal, "abort"));
  await shards.waitForJoin();
  for (const id of shards.ids) await shards.waitForOwner(id);
  await using browserPage = await openPage(`${server.url}coordination?shards=s%2Frooms`);
  const { page } = browserPage;
  const ids = page.getByRole("rowheader");
  const showsOnly = async (id: string): Promise<void> => {
    await page.locator("tbody tr:only-child").getByRole("rowheader", { name: id, exact: true }).waitFor();
  };
  await page.getByRole("button", { name: "Next" }).click();
  await page.getByText("2 of 2").waitFor();
  assert.equal(await ids.first().textContent(), "50");
  await expectAccessible(page);
  await page.getByRole("searchbox").fill("7");
  await showsOnly("7");
  assert.notEqual(shards.shardOf("7"), "7");
  await page.getByRole("button", { name: "Key", exact: true }).click();
  await showsOnly(shards.shardOf("7"));
  await page.getByRole("button", { name: "Unhealthy (0)" }).click();
  await page.getByText("No matching shards.").waitFor();
  assert.equal(await page.getByRole("searchbox").inputValue(), "");
});

test("the page of a singleton does not call it a lock, even after it has stopped", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await using server = await startConsole({ endpoints: member.endpoint });
  await using job = startSingleton(client, "reports", ({ signal }) => once(signal, "abort"));
  await using browserPage = await openPage(`${server.url}coordination/reports`);
  const { page } = browserPage;
  await page.getByRole("heading", { name: "Singleton" }).waitFor();
  assert.doesNotMatch(await page.getByRole("main").innerText(), /\block/i);
  await job.close();
  await page.reload();
  await page.getByText("was the leader").waitFor();
  assert.doesNotMatch(await page.getByRole("main").innerText(), /\block/i);
});
