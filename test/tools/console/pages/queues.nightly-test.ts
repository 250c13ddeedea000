// Browser tests of the page of a queue.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Queue } from "../../../../recipes/index.ts";
import { connect } from "../../../../sdk/index.ts";
import { startTestServer } from "../../../../server/testing/index.ts";
import { waitFor } from "../../../support/wait.ts";
import { startConsole } from "../console.ts";
import { expectAccessible, ignoreStatus, openPage } from "./browser.ts";

test("a user finds, reads and retries one dead letter, and every write changes only what the page showed", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  const queue = new Queue(client, "queues/mails");
  const values = Array.from({ length: 120 }, (_, index) =>
    JSON.stringify({ to: `user${index}@example.com`, body: "<b>x</b>".repeat(40) }),
  );
  await queue.addAll(values);
  const consumer = queue.consume((item) => item.deadLetter(new Error("550 mailbox unavailable")), { concurrency: 8 });
  await waitFor("all are dead letters", async () => (await queue.inspect()).deadLetters === values.length);
  await consumer.close();
  await using server = await startConsole({ endpoints: member.endpoint });
  await using browserPage = await openPage(`${server.url}coordination?queue=queues/mails`);
  const { page, errors } = browserPage;
  const dialog = page.getByRole("dialog");
  const click = (name: string | RegExp) => page.getByRole("button", { name, exact: true }).last().click();

  for (const shown of ["Page 2", "Page 3"]) {
    await click("Next");
    await page.getByText(shown).waitFor();
  }
  await waitFor("the last page is shown", async () => (await page.getByRole("row").count()) === 21);
  await expectAccessible(page);
  await page.getByRole("searchbox").fill("user77@");
  await waitFor("one item matches", async () => (await page.getByRole("row").count()) === 2);
  await click(/^Open/);
  await dialog.getByText("550 mailbox unavailable").waitFor();
  await dialog.getByText("user77@example.com").waitFor();
  await expectAccessible(page);
  await click("Retry…");
  const [found] = (await queue.list({ match: "user77@" })).items;
  await queue.deadLetters.retry(found!.id);
  await (await queue.take()).deadLetter("failed again");
  await click("Retry");
  await dialog.getByText("since the page showed it").waitFor();
  await click("Cancel");
  await click(/^Open/);
  await dialog.getByText("failed again").waitFor();
  await click("Retry…");
  await click("Retry");
  await page.getByText("Dead letters requeued: 1").waitFor();
  await page.getByRole("button", { name: "Dead letters (119)" }).waitFor();

  await click("Discard dead letters…");
  await (await queue.take()).deadLetter("after the question");
  await click("Discard");
  await page.getByText("Dead letters discarded: 119").waitFor();
  assert.equal(await queue.deadLetters.discardAll(), 1);
  await page.getByText("This queue is empty").waitFor();

  await click("Pause…");
  await dialog.getByRole("textbox").fill("mail outage");
  await click("Pause");
  await page.getByText("mail outage").waitFor();
  await click("Resume…");
  await queue.resume();
  await queue.pause({ by: "bob" });
  await click("Resume");
  await dialog.getByText("bob has paused it again").waitFor();
  await click("Cancel");
  await page.getByText("Paused by bob (stated)").waitFor();
  await click("Resume…");
  await click("Resume");
  await page.getByText("Resumed").waitFor();
  assert.equal(await queue.getPause(), undefined);
  ignoreStatus(errors, 409);
});
