// Browser tests of the jobs page, and of retrying dead letters.
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { JobHandle, Queue, type ScheduleContext, startSchedule, startSingleton } from "../../../../recipes/index.ts";
import { connect } from "../../../../sdk/index.ts";
import { startTestServer } from "../../../../server/testing/index.ts";
import { waitFor } from "../../../support/wait.ts";
import { startConsole } from "../console.ts";
import { expectAccessible, ignoreStatus, openPage } from "./browser.ts";
import { logIn, password } from "./every-page.ts";

test("a limited user finds a failing schedule, pauses it, runs it and resumes it", async () => {
  await using member = await startTestServer();
  await using client = await connect({ endpoints: member.endpoint, credentials: { username: "root", password } });
  for (const name of ["root", "ann"]) {
    await client.auth.roles.add(name);
    await client.auth.users.add(name, password);
    await client.auth.users.grantRole(name, name);
  }
  for (const keys of ["jobs/report", { prefix: "jobs/report/" }, { prefix: "shop/" }]) {
    await client.auth.roles.grantPermission("ann", "readwrite", keys);
  }
  await client.auth.enable();
  let isFixed = false;
  const report = (): void => {
    if (!isFixed) throw Object.assign(new TypeError("hunter2"), { code: "E_REPORT" });
  };
  await using schedule = startSchedule(client, "jobs/report", "0 3 1 1 *", report);
  schedule.on("warning", () => {});
  await using _cleanup = startSingleton(client, "shop/cleanup", ({ signal }) => once(signal, "abort"));
  await using _hidden = startSchedule(client, "jobs/payroll", "0 3 1 1 *", () => undefined);
  await waitFor(
    "all jobs have started",
    async () => (await new JobHandle(client, "jobs/payroll").inspect())?.nextRunAt !== undefined,
  );

  await using server = await startConsole({ endpoints: member.endpoint });
  await using browserPage = await openPage(`${server.url}jobs`);
  const { page, errors } = browserPage;
  const order = async (name: string, reason?: string): Promise<void> => {
    await page.getByRole("button", { name: new RegExp(`^${name}.*…`) }).click();
    if (reason !== undefined) await page.getByLabel("Reason").fill(reason);
    await page.getByRole("dialog").getByRole("button", { name, exact: true }).click();
    await page.getByRole("dialog").waitFor({ state: "detached" });
  };
  await logIn(page, "ann");
  await page.getByRole("row", { name: /^shop.cleanup Active Singleton/ }).waitFor();
  await page.getByRole("row", { name: /^jobs.report Active 0 3 1 1 \* .*in \d/ }).waitFor();
  await page.getByText("Only jobs that you have permission to read").waitFor();
  assert.doesNotMatch(await page.content(), /payroll/);
  await expectAccessible(page);

  await page.getByRole("link", { name: "jobs/report" }).click();
  await order("Run");
  await page.getByRole("row", { name: /Failed TypeError E_REPORT [\d.]+ (ms|sec).* ann$/ }).waitFor();
  await order("Pause", "<b>broken</b>");
  await page.getByText(/Paused by ann · .* ago · <b>broken<\/b>/).waitFor();
  await expectAccessible(page);
  isFixed = true;
  await order("Run");
  await page.getByRole("row", { name: /Succeeded/ }).waitFor();
  await order("Resume");
  await page.getByText("Active").waitFor();
  assert.equal((await new JobHandle(client, "jobs/report").inspect())?.pause, undefined);
  assert.doesNotMatch(await page.content(), /hunter2/);
  ignoreStatus(errors, 403);
});

test("shows a retry, waiting requests and a restarting singleton, and withdraws a request", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  const from = new Date("2020-01-01T00:00:00Z");
  const report = ({ scheduledAt, signal }: ScheduleContext): Promise<unknown> => {
    assert(scheduledAt.getTime() === from.getTime());
    return once(signal, "abort");
  };
  await using schedule = startSchedule(client, "jobs/report", "* * * * * *", report, {
    retry: { backoff: "1h" },
    gracePeriod: 0,
  });
  schedule.on("warning", () => {});
  await using poll = startSingleton(client, "jobs/poll", () => assert.fail(), { restartDelay: "1m" });
  poll.on("warning", () => {});
  const job = new JobHandle(client, "jobs/report");
  await waitFor("a pending retry", async () => (await job.inspect())?.retry !== undefined);
  await job.requestRun({ from, to: new Date("2020-01-01T00:00:03Z"), by: "<b>ann</b>", reason: "repair" });
  await job.requestRun({ by: "bo" });

  await using server = await startConsole({ endpoints: member.endpoint });
  await using browserPage = await openPage(`${server.url}jobs`);
  const { page } = browserPage;
  await page.getByRole("row", { name: /^jobs.poll Restarting Failures in a row/ }).waitFor();
  await page.getByRole("row", { name: /^jobs.report Retrying .* Requests waiting: 2/ }).waitFor();
  await page.getByRole("link", { name: "jobs/report" }).click();
  await page
    .getByText(/<b>ann<\/b> \(stated\) has requested past slots, of which 3 .*00:00:01Z to .*00:00:03Z/)
    .waitFor();
  await page.getByText(/Z, attempt 2/).waitFor();
  await expectAccessible(page);
  const dialog = page.getByRole("dialog");
  await page.getByRole("button", { name: "Pause…" }).click();
  await dialog.getByText("Waiting requests (2) run despite the pause").waitFor();
  await dialog.getByRole("button", { name: "Cancel" }).click();
  await page.getByRole("button", { name: "Withdraw…" }).first().click();
  await dialog.getByRole("button", { name: "Withdraw", exact: true }).click();
  await dialog.waitFor({ state: "detached" });
  assert.deepEqual(
    (await job.inspect())?.requests.map(({ by }) => by),
    ["bo"],
  );
});

test("retries the dead letters of a queue", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  const queue = new Queue(client, "queues/mails", { retry: { maxAttempts: 1 } });
  await queue.add("hello");
  const consumer = queue.consume(() => Promise.reject(new Error("no route"))).on("warning", () => {});
  await waitFor("the item is a dead letter", async () => (await queue.inspect()).deadLetters === 1);
  await consumer.close();
  await using server = await startConsole({ endpoints: member.endpoint });
  await using browserPage = await openPage(`${server.url}coordination?queue=queues/mails`);
  const { page } = browserPage;
  await page.getByRole("button", { name: "Retry dead letters" }).click();
  await expectAccessible(page);
  await page.getByRole("dialog").getByRole("button", { name: "Retry" }).click();
  await page.getByText("Dead letters requeued: 1").waitFor();
  const { ready, delayed, deadLetters } = await queue.inspect();
  assert.deepEqual([ready + delayed, deadLetters], [1, 0]);
});
