// Browses a member with far more keys than a page can show: 100,000, or a million in a long run.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Locator } from "playwright-core";
import { type Client, connect, op } from "../../../../sdk/index.ts";
import { startTestServer } from "../../../../server/testing/index.ts";
import { iterations } from "../../../support/iterations.ts";
import { waitFor } from "../../../support/wait.ts";
import { startConsole } from "../console.ts";
import { expectAccessible, openPage } from "./browser.ts";

const keysPerTxn = 5_000;
const keyCount = iterations(100_000, 1_000_000);
const flatKeyCount = keyCount * 0.8;

/** Most keys share one prefix; the rest are spread over similarly named prefixes, 20 in each. */
const nameOf = (index: number): string =>
  index < flatKeyCount ? `/flat/item-${index}` : `/folders/service-${Math.floor(index / 20)}/${index % 20}`;

async function fill(client: Client): Promise<void> {
  for (let start = 0; start < keyCount; start += keysPerTxn) {
    const puts = Array.from({ length: keysPerTxn }, (_, offset) => op.put(nameOf(start + offset), "1"));
    await client
      .txn()
      .then(...puts)
      .commit();
  }
  await client.kv.put("/zebra", "last");
}

test(`browses and searches ${keyCount} keys`, async (context) => {
  await using member = await startTestServer({ settings: { maxTxnOps: keysPerTxn, maxRequestBytes: 2 ** 24 } });
  await using client = await connect({ endpoints: member.endpoint, requestTimeout: "60s" });
  await fill(client);
  await using server = await startConsole({ endpoints: member.endpoint });
  await using browserPage = await openPage("about:blank");
  const { page } = browserPage;
  const row = (name: string) => page.getByRole("treeitem", { name, exact: true });
  // Measures from navigation until the content is visible, excluding browser startup.
  const open = async (path: string, wanted: Locator): Promise<void> => {
    const startMs = performance.now();
    await page.goto(new URL(path, server.url).href);
    await waitFor(`/ui/${path} is shown`, () => wanted.isVisible());
    context.diagnostic(`/ui/${path}: ${Math.round(performance.now() - startMs)} ms`);
  };
  await open("", page.getByText("Reachable members", { exact: true }));
  await open("keys", row("zebra"));

  await row("flat/").click();
  await row("item-0").waitFor();
  const tree = page.getByRole("tree", { name: "Keys" });
  // Scroll past the first page repeatedly to load more.
  for (const _ of Array(10)) await tree.press("End");
  await tree.press("Home");
  await row("flat/").waitFor();
  assert.ok((await page.getByRole("treeitem").count()) < 100, "rows outside the viewport are rendered");
  await row("flat/").click();
  await row("folders/").click();
  await row(`service-${flatKeyCount / 20}/`).waitFor();
  await expectAccessible(page);

  const field = page.getByRole("searchbox");
  const lastFlatKey = nameOf(flatKeyCount - 1);
  await field.fill(lastFlatKey.slice(0, -1));
  await row(lastFlatKey).waitFor();
  await page.getByRole("button", { name: "contains" }).click();
  await field.fill("ZEBRA");
  await page.getByText("1 key found").waitFor({ timeout: 120_000 });
  await field.fill("item-7");
  await page.getByText("Result limit reached").waitFor({ timeout: 120_000 });
  assert.ok((await page.getByRole("treeitem").count()) < 100, "rows outside the viewport are rendered");
});
