// A dialog keeps what was entered, and does only what it shows.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Page, Route } from "playwright-core";
import { z } from "zod";
import { ConfigReleases, loadConfig, releaseSource } from "../../../../recipes/index.ts";
import { openEveryPage, quietLogger, type Site } from "./every-page.ts";

/** The button that opens a dialog of the page, and the one that sends its request. `undefined` if it has no dialog. */
const dialogs: { readonly [path: string]: readonly [open: RegExp, confirm: string] | undefined } = {
  overview: undefined,
  services: undefined,
  "services/payroll": [/^Drain/, "Drain"],
  configs: [/^New configuration/, "Review changes"],
  "configs/releases/payroll": [/^Publish/, "Review changes"],
  coordination: undefined,
  "coordination/leaders/payroll": [/^Release/, "Release"],
  "coordination?queue=queues/payroll": [/^Retry/, "Retry"],
  "coordination?shards=shards/payroll": undefined,
  jobs: undefined,
  "jobs/jobs/payroll": [/^Pause/, "Pause"],
  leases: [/^Revoke/, "Revoke lease"],
  "keys?prefix=payroll/": [/^New key/, "Create"],
  "keys?key=payroll/salary": [/^Delete/, "Delete"],
  rbac: [/^New user/, "Create"],
  security: undefined,
};

const press = (page: Page, name: string) => page.getByRole("dialog").getByRole("button", { name, exact: true }).click();

async function expectLockedAndKept(page: Page, [open, confirm]: readonly [RegExp, string]): Promise<void> {
  const dialog = page.getByRole("dialog");
  await page.getByRole("button", { name: open }).first().click();
  await dialog.getByRole("button", { name: confirm, exact: true }).waitFor();
  const fields = await dialog.getByRole("textbox").all();
  for (const field of fields) await field.fill("typed");
  const held = Promise.withResolvers<Route>();
  await page.route("**/api/**", (route) =>
    route.request().method() === "POST" ? held.resolve(route) : route.continue(),
  );
  await press(page, confirm);
  const request = await held.promise;
  await dialog.getByText("Waiting for its result").waitFor();
  assert.equal(await dialog.locator(":is(button, input, textarea, select):enabled").count(), 0);
  for (let count = 0; count < 3; count++) await page.keyboard.press("Escape");
  await request.fulfill({ status: 503, json: { error: { code: "UNAVAILABLE", message: "no leader" } } });
  await dialog.getByText("no leader").waitFor();
  if (fields.length > 0) await page.keyboard.press("Escape");
  for (const field of fields) assert.equal(await field.inputValue(), "typed");
  await press(page, "Close");
  await page.unrouteAll();
}

async function review(page: Page, values: string): Promise<void> {
  await page.getByRole("textbox", { name: /^Values/ }).fill(values);
  await press(page, "Review changes");
}

async function publishAfterRejection({ client, pageAt }: Site): Promise<void> {
  const page = pageAt("configs/");
  const schema = z.object({ bonusRate: z.number().refine((rate) => rate !== 13) });
  const sources = [releaseSource(client, "releases/payroll", { instance: "a" })];
  await using _instance = await loadConfig({ schema, logger: quietLogger, sources });
  await page.getByRole("button", { name: "Publish" }).click();
  await review(page, "bonusRate: 13");
  await press(page, "Publish");
  await page.getByRole("dialog").getByText("version 2 was rolled back").waitFor();
  await press(page, "Back");
  await review(page, "bonusRate: 2");
  await page.getByText("The stable version is 3 now").waitFor();
  await press(page, "By instance");
  await page.getByLabel(/^Instance IDs/).fill("a");
  await press(page, "Back");
  await review(page, "bonusRate: 3");
  await press(page, "Publish");
  await page.getByRole("dialog").waitFor({ state: "detached" });
  const { stable, rollout } = await new ConfigReleases(client, "releases/payroll").status();
  assert.deepEqual([stable?.version, rollout?.stage, rollout?.release.version], [3, "canary", 4]);
  await page.getByRole("button", { name: "Roll back" }).click();
  await page.getByText("This restores the values of version 3").waitFor();
}

test("dialogs keep their input, and do only what they show", async (t) => {
  await using site = await openEveryPage();
  const { client, pageAt } = site;

  await t.test("on every page, a dialog stays until its request has a result", () =>
    site.onEveryPage(async ({ page, path }) => {
      const name = path.startsWith("leases/") ? "leases" : path;
      assert(name in dialogs, "the page has a row in the table of dialogs");
      if (dialogs[name] !== undefined) await expectLockedAndKept(page, dialogs[name]);
    }),
  );

  await t.test("corrected values can be published, and Back keeps a canary", () => publishAfterRejection(site));

  await t.test("a new configuration is refused among other keys", async () => {
    const page = pageAt("configs");
    await page.getByRole("button", { name: "New configuration" }).click();
    const causes = {
      payroll: "such as payroll/salary",
      "payroll/salary": "plain keys",
      "services/x": "service registry",
    };
    for (const [name, cause] of Object.entries(causes)) {
      await page.getByRole("dialog").getByLabel("Name").fill(name);
      await review(page, "a: 1");
      await page
        .getByRole("alert")
        .filter({ hasText: `failed to create ${name}:` })
        .getByText(cause)
        .waitFor();
    }
  });

  await t.test("a new configuration beside plain keys needs a confirmation", async () => {
    const page = pageAt("configs");
    await page.getByRole("dialog").getByLabel("Name").fill("payroll/settings");
    await review(page, "a: 1");
    await page.getByText("payroll/ holds plain keys, such as payroll/salary.").waitFor();
    await press(page, "Publish");
    await page.locator("input[type=checkbox]:user-invalid").waitFor();
    assert.deepEqual(await client.kv.keys({ prefix: "payroll/settings" }), []);
    await page.getByLabel("Store the internal records under payroll/ anyway").check();
    await press(page, "Publish");
    await page.getByRole("region", { name: "Values of version 1" }).waitFor();
  });

  await t.test("granting Read keeps Write", async () => {
    const page = pageAt("rbac");
    await client.auth.roles.grantPermission("ann", "write", { prefix: "app/" });
    await page.getByRole("article", { name: "ann" }).getByText("Write: prefix app/").first().waitFor();
    await page.getByRole("button", { name: "Grant ann" }).click();
    await page.getByRole("textbox", { name: "Key or prefix" }).fill("app/");
    await press(page, "Grant");
    await page.getByRole("article", { name: "ann" }).getByText("Read/write: prefix app/").first().waitFor();
  });

  await t.test("releasing a leader leaves its lease alone by default", async () => {
    const page = pageAt("coordination/");
    await page.getByRole("button", { name: /^Release/ }).click();
    assert(await page.getByRole("radio", { name: /^Release only/ }).isChecked());
  });
});
