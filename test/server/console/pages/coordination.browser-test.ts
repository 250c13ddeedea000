// The pages of locks, elections and queues in a real browser.
import { test } from "node:test";
import { Election, Mutex, Queue } from "../../../../recipes/index.ts";
import { connect } from "../../../../sdk/index.ts";
import { startTestServer } from "../../../../server/testing/index.ts";
import { startConsole } from "../console.ts";
import { expectAccessible, look } from "./browser.ts";

test("who holds what is seen at a glance, and somebody is made to let go after asking", async () => {
  await using member = await startTestServer();
  await using one = await connect(member.endpoint);
  await using two = await connect(member.endpoint);
  await using server = await startConsole({ endpoints: member.endpoint });
  await using empty = await look(`${server.url}coordination`);
  await empty.page.getByText("Nobody holds anything").waitFor();
  await expectAccessible(empty.page);

  await new Mutex(one, "l/invoices", { label: "<b>nightly</b>" }).acquire();
  const next = new Mutex(two, "l/invoices", { label: "by hand" }).acquire();
  next.catch(() => undefined);
  await new Election(one, "e/leader").campaign("<i>10.0.0.1</i>");
  await new Queue(one, "q/mails").add("a");
  for (const colorScheme of ["light", "dark"] as const) {
    await using seen = await look(`${server.url}coordination`, { colorScheme, viewport: { width: 390, height: 800 } });
    await seen.page.getByText("<i>10.0.0.1</i>").waitFor();
    await expectAccessible(seen.page);
  }

  await using seen = await look(`${server.url}coordination`);
  const { page } = seen;
  await page.getByRole("link", { name: "q/mails" }).click();
  await page.getByText("Ready: 1").waitFor();
  await page.goBack();
  await page.getByRole("link", { name: "l/invoices" }).click();
  const holders = page.getByRole("table", { name: "Holders", exact: true });
  await holders.getByText("<b>nightly</b>").waitFor();
  await page.getByRole("region", { name: "Who waits" }).getByText("by hand").waitFor();
  await expectAccessible(page);
  await page.getByRole("button", { name: /^Release what/ }).click();
  const dialog = page.getByRole("dialog");
  await dialog.getByRole("radio", { name: "The whole session" }).click();
  await dialog.getByText(/^e\/leader\//).waitFor();
  await expectAccessible(page);
  await dialog.getByRole("radio", { name: "Only l/invoices" }).click();
  await dialog.getByRole("button", { name: "Release" }).click();
  await holders.getByText("by hand").waitFor();
  await next;
  await page.getByRole("region", { name: "Who had it before" }).getByText("<b>nightly</b>").waitFor();
});
