import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../../sdk/index.ts";
import { startTestServer } from "../../../../server/testing/index.ts";
import { startConsole } from "../console.ts";
import { expectAccessible, openPage } from "./browser.ts";

/** Headless Chromium hides the scroll bar, which takes 15 of the 1,280 pixels. */
const width = 1_265;

/** Counts the rows that the elements occupy. */
const rowsOf = (selector: string): string => `new Set([...document.querySelectorAll("${selector}")]
  .map((element) => element.getBoundingClientRect())
  .map(({ top, bottom }) => Math.round((top + bottom) / 2 / 8))).size`;

test("the menu fits 1,280 pixels", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  const longName = "firstname.middlename.lastname@platform-engineering.example.com";
  const wrong: string[] = [];
  for (const user of [undefined, longName]) {
    if (user !== undefined) {
      await client.auth.roles.add("root");
      for (const name of ["root", user]) {
        await client.auth.users.add(name, "secret");
        await client.auth.users.grantRole(name, "root");
      }
      await client.auth.enable();
    }
    for (const namespace of ["", "production/eu-central-1/payments/"]) {
      await using server = await startConsole({ endpoints: member.endpoint, canWrite: false, namespace });
      await using browserPage = await openPage(`${server.url}coordination`, { viewport: { width, height: 720 } });
      const { page } = browserPage;
      if (user !== undefined) {
        await page.getByLabel("Username").fill(user);
        await page.getByLabel("Password").fill("secret");
        await page.getByRole("button", { name: "Log in" }).click();
      }
      await page.getByText("No locks or queues").waitFor();
      await expectAccessible(page);
      for (const [language, title] of Object.entries({ en: "Coordination", zh: "协调" })) {
        await page.getByLabel("Language").selectOption(language);
        await page.getByRole("heading", { name: title, exact: true }).waitFor();
        const checks = {
          "the menu wraps": `${rowsOf(".bar nav a")} > 1`,
          // Only a namespace may move the account to a row of its own.
          "the header wraps": `${namespace === ""} && ${rowsOf(".bar > *")} > 1`,
          "the page overflows": `document.documentElement.scrollWidth > ${width}`,
        };
        for (const [fault, script] of Object.entries(checks))
          if (await page.evaluate(script)) wrong.push(`${fault}: ${language}, user ${user}, namespace ${namespace}`);
      }
    }
  }
  assert.deepEqual(wrong, []);
});
