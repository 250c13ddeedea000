// The action that a user came for is in view.
import assert from "node:assert/strict";
import { test } from "node:test";
import { openEveryPage } from "./every-page.ts";

/** Lists the buttons that only scrolling sideways reveals. */
const clippedButtons = `[...document.querySelectorAll("main button")]
  .filter((button) => {
    const right = Math.min(innerWidth, button.closest(".table, .card, main").getBoundingClientRect().right);
    return button.getBoundingClientRect().right > right + 1;
  })
  .map((button) => button.textContent)`;

test("no page hides a button beyond its right edge at 1,280 pixels", async () => {
  await using site = await openEveryPage();
  for (const value of ["a long value ".repeat(20), "123456 euros"]) await site.client.kv.put("payroll/salary", value);
  const key = site.pageAt("keys?key");
  await key.getByText("History", { exact: true }).click();
  await key.getByText("a long value").waitFor();
  await site.onEveryPage(async ({ page }) => assert.deepEqual(await page.evaluate(clippedButtons), []));
});

test("every page of a read-only console says how to edit", async () => {
  await using site = await openEveryPage({ canWrite: false });
  await site.onEveryPage(({ page }) => page.getByText("Start the console with --write").waitFor());
});
