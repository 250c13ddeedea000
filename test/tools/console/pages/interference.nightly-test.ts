// The rules for every page hold when input repeats, a colleague changes the data, or a request is lost.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Locator, Page, Route } from "playwright-core";
import { JobHandle, Queue, Registry, startSchedule } from "../../../../recipes/index.ts";
import { type Client, connect } from "../../../../sdk/index.ts";
import { startTestServer } from "../../../../server/testing/index.ts";
import { waitFor } from "../../../support/wait.ts";
import { startConsole } from "../console.ts";
import { ignoreStatus, openPage } from "./browser.ts";
import { logIn, password, timeoutMs } from "./every-page.ts";

interface Scene {
  readonly client: Client;
  readonly page: Page;
  readonly dialog: Locator;
  open(path: string): Promise<unknown>;
}

const button = (within: Page | Locator, name: string): Locator => within.getByRole("button", { name });

const unavailable = { status: 503, json: { error: { code: "UNAVAILABLE", message: "no leader" } } };

/** The request takes effect, and its response is lost. */
async function loseResponse(route: Route): Promise<void> {
  await route.fetch({ headers: await route.request().allHeaders() });
  await route.fulfill(unavailable);
}

async function repeatInput({ client, page, dialog, open }: Scene): Promise<void> {
  await open("configs");
  await button(page, "New configuration").click();
  await dialog.getByLabel("Name").fill("releases/shop");
  await dialog.getByRole("textbox", { name: /^Values/ }).fill("a: 1");
  await button(dialog, "Review changes").click();
  await button(dialog, "Publish").hover();
  await page.mouse.down({ clickCount: 2 });
  await page.mouse.up({ clickCount: 2 });
  await button(dialog, "Back").click();
  assert.deepEqual(await client.kv.keys({ prefix: "releases/" }), []);

  await open("rbac");
  await button(page, "Manage ann").click();
  await button(dialog, "Delete user").focus();
  await page.keyboard.down("Enter");
  await button(dialog, "Confirm deletion").waitFor();
  await page.keyboard.down("Enter");
  await page.keyboard.up("Enter");
  await button(dialog, "Close").click();
  assert((await client.auth.users.list()).users.includes("ann"));
}

async function changeRoles({ client, page, dialog, open }: Scene): Promise<void> {
  await open("rbac");
  await button(page, "Manage ann").click();
  await client.auth.users.grantRole("ann", "root");
  await dialog.getByRole("checkbox", { name: "root", checked: true }).click();
  await page.getByRole("row", { name: "ann" }).getByText("No permissions").waitFor();
}

async function replacePause({ client, page, dialog, open }: Scene): Promise<void> {
  await new JobHandle(client, "jobs/report").pause({ by: "al", reason: "a deploy" });
  await open("jobs/jobs/report");
  await button(page, "Resume").click();
  await dialog.getByText(/Paused by root as al.*a deploy/).waitFor();
  await new JobHandle(client, "jobs/report").resume();
  await new JobHandle(client, "jobs/report").pause({ by: "bo" });
  await button(dialog, "Resume").click();
  await dialog.getByText("root as bo has paused it again").waitFor();
  assert.equal((await new JobHandle(client, "jobs/report").inspect())?.pause?.by, "bo");
}

async function keepFailing({ client, page, open }: Scene): Promise<void> {
  await open("jobs");
  for (let runs = 1; runs <= 10; runs++) {
    await new JobHandle(client, "jobs/report").requestRun();
    await waitFor(
      "the run has failed",
      async () => (await new JobHandle(client, "jobs/report").inspect())?.consecutiveFailures === runs,
    );
    if (runs === 9) await page.getByText("Failures in a row: 9").waitFor();
  }
  await page.getByText("Failures in a row: at least 10").waitFor();
}

async function loseWrites({ client, page, dialog, open }: Scene): Promise<void> {
  await open("keys");
  await button(page, "Import").click();
  const buffer = Buffer.from('{"key":"bulk/1","value":"1"}\n');
  await dialog.getByLabel("File").setInputFiles({ name: "keys.jsonl", mimeType: "text/plain", buffer });
  await page.route(/keys\/(import|delete-batch)$/, loseResponse);
  await button(dialog, "Write 1 key").click();
  await dialog.getByText("Confirmed writes: 0; more keys may have been written").waitFor();

  await open("keys?prefix=bulk/");
  await button(page, "Delete prefix").waitFor();
  await page.route(/keys\/count/, (route) => route.fulfill(unavailable));
  await button(page, "Delete prefix").click();
  await page.getByRole("alert").getByText("no leader").waitFor();
  await page.unroute(/keys\/count/);
  await button(page, "Delete prefix").click();
  await button(dialog, "Delete prefix").click();
  await dialog.getByText("may have deleted more keys").waitFor();
  assert.deepEqual(await client.kv.keys({ prefix: "bulk/" }), []);
}

async function grantRange({ client, page, open }: Scene): Promise<void> {
  await client.auth.roles.grantPermission("ann", "read", { from: "jobs/a", to: "jobs/z" });
  await open("jobs");
  await page.getByText("jobs may be missing").waitFor();
  await open("coordination");
  await page.getByText("The list is truncated").waitFor();
}

async function denyQueue({ client, page, dialog, open }: Scene): Promise<void> {
  const queue = new Queue(client, "queues/mails", { retry: { maxAttempts: 1 } });
  await queue.add("hello");
  await using _consumer = queue.consume(() => Promise.reject(new Error("no route"))).on("warning", () => {});
  await client.auth.roles.grantPermission("ann", "read", { prefix: "queues/" });
  await open("coordination?queue=queues/mails");
  await button(page, "Retry dead letters").click();
  await client.auth.roles.revokePermission("ann", { prefix: "queues/" });
  await dialog.getByText("Permission denied").waitFor();
  assert.doesNotMatch(await dialog.innerText(), /now \d/);
}

async function denyServices({ client, page, open }: Scene): Promise<void> {
  const grant = () => client.auth.roles.grantPermission("ann", "read", { prefix: "services/" });
  await grant();
  for (const [path, shows] of Object.entries({ services: "payroll", "services/payroll": "10.9.8.7" })) {
    const content = page.getByRole("table").getByText(shows).first();
    await open(path);
    await content.waitFor();
    await client.auth.roles.revokePermission("ann", { prefix: "services/" });
    await page.getByRole("alert").getByText("Permission denied").first().waitFor();
    await content.waitFor({ state: "detached" });
    await grant();
    await content.waitFor();
  }
}

async function silenceStreams({ page, open }: Scene): Promise<void> {
  await page.clock.install();
  for (const path of ["services", "services/payroll"]) {
    await open(path);
    await page.getByRole("table").first().waitFor();
    const released = Promise.withResolvers<void>();
    await page.route(/api\/services/, (route) => released.promise.then(() => route.continue()), { times: 1 });
    // For the page, no message arrives during the jump.
    await page.clock.fastForward("01:00");
    const warning = page.getByText(/Showing data from.*waiting for a response/).first();
    await warning.waitFor();
    released.resolve();
    await warning.waitFor({ state: "detached" });
  }
}

test("pages and dialogs stay true under interference", async (t) => {
  await using member = await startTestServer();
  await using client = await connect({ endpoints: member.endpoint, credentials: { username: "root", password } });
  for (const name of ["root", "ann"]) {
    await client.auth.roles.add(name);
    await client.auth.users.add(name, password);
    await client.auth.users.grantRole(name, name);
  }
  await client.auth.enable();
  await using schedule = startSchedule(client, "jobs/report", "0 3 1 1 *", () => Promise.reject(new Error("broken")));
  schedule.on("warning", () => {});
  await using _registration = await new Registry(client).register({ service: "payroll", address: "10.9.8.7:80" });
  await using server = await startConsole({ endpoints: member.endpoint });
  const check = (title: string, user: string, play: (scene: Scene) => Promise<void>): Promise<void> =>
    t.test(title, async () => {
      await using browserPage = await openPage(`${server.url}rbac`);
      const { page, errors } = browserPage;
      page.setDefaultTimeout(timeoutMs);
      await logIn(page, user);
      await play({ client, page, dialog: page.getByRole("dialog"), open: (path) => page.goto(server.url + path) });
      for (const status of [403, 409, 503]) ignoreStatus(errors, status);
    });

  await check("a double click or a held Enter does not confirm the next step", "root", repeatInput);
  await check("the dialog of a user follows their roles", "root", changeRoles);
  await check("Resume ends only the pause that it shows", "root", replacePause);
  await check("failures beyond the stored results are a lower bound", "root", keepFailing);
  await check("an import or a deletion whose response is lost claims no total", "root", loseWrites);
  await check("a list says that it has not searched a readable range", "ann", grantRange);
  await check("a denial is not shown as no dead letters", "ann", denyQueue);
  await check("services leave the page with their permission, and return with it", "ann", denyServices);
  await check("a silent stream is reported and replaced", "root", silenceStreams);
});
