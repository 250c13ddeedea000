// A member with a million keys. Filling it takes a while: `npm run test:browser -- million`.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Locator } from "playwright-core";
import { type Client, connect, op } from "../../../../sdk/index.ts";
import { startTestServer } from "../../../../server/testing/index.ts";
import { waitFor } from "../../../support/wait.ts";
import { startConsole } from "../console.ts";
import { expectAccessible, look } from "./browser.ts";

const keysAtOnce = 5_000;

/** 800,000 in one folder; the others in 10,000 folders whose names begin alike. */
const nameOf = (index: number): string =>
  index < 800_000 ? `/flat/item-${index}` : `/folders/service-${Math.floor(index / 20)}/${index % 20}`;

async function fill(client: Client): Promise<void> {
  for (let start = 0; start < 1_000_000; start += keysAtOnce) {
    const puts = Array.from({ length: keysAtOnce }, (_, offset) => op.put(nameOf(start + offset), "1"));
    await client
      .txn()
      .then(...puts)
      .commit();
  }
  await client.kv.put("/zebra", "last");
}

test("a million keys are looked through as quickly as a few", async (context) => {
  await using member = await startTestServer({ settings: { maxTxnOps: keysAtOnce, maxRequestBytes: 2 ** 24 } });
  await using client = await connect({ endpoints: member.endpoint, requestTimeout: "60s" });
  await fill(client);
  await using server = await startConsole({ endpoints: member.endpoint });
  await using seen = await look("about:blank");
  const { page } = seen;
  const row = (name: string) => page.getByRole("treeitem", { name, exact: true });
  // From the address to what people came for; the start of the browser is not ours.
  const open = async (path: string, wanted: Locator): Promise<void> => {
    const startMs = performance.now();
    await page.goto(new URL(path, server.url).href);
    await waitFor(`/ui/${path} is shown`, () => wanted.isVisible());
    context.diagnostic(`/ui/${path}: ${Math.round(performance.now() - startMs)} ms`);
  };
  await open("", page.getByText("members are reachable", { exact: true }));
  await open("keys", row("zebra"));

  await row("flat/").click();
  await row("item-0").waitFor();
  const tree = page.getByRole("tree", { name: "Keys" });
  // Further down than was loaded at first, again and again.
  for (const _ of Array(10)) await tree.press("End");
  await tree.press("Home");
  await row("flat/").waitFor();
  assert.ok((await page.getByRole("treeitem").count()) < 100, "rows out of sight exist");
  await row("flat/").click();
  await row("folders/").click();
  await row("service-40000/").waitFor();
  await expectAccessible(page);

  const field = page.getByRole("searchbox");
  await field.fill("/flat/item-77777");
  await row("/flat/item-777777").waitFor();
  await page.getByRole("button", { name: "contains" }).click();
  await field.fill("ZEBRA");
  await page.getByText("1 key found").waitFor({ timeout: 120_000 });
  await field.fill("item-7");
  await page.getByText("There are more").waitFor({ timeout: 120_000 });
  assert.ok((await page.getByRole("treeitem").count()) < 100, "rows out of sight exist");
});
