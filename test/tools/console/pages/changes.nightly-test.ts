// The live events panel reports when its watch is not current.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Route } from "playwright-core";
import { connect } from "../../../../sdk/index.ts";
import { startTestServer } from "../../../../server/testing/index.ts";
import { waitFor } from "../../../support/wait.ts";
import { startConsole } from "../console.ts";
import { openPage } from "./browser.ts";

test("shows 'No events' only if the watch was never interrupted", async () => {
  await using member = await startTestServer();
  await using server = await startConsole({ endpoints: member.endpoint });
  await using browserPage = await openPage(`${server.url}keys`);
  const { page } = browserPage;
  const held: Route[] = [];
  await page.route("**/keys/changes?*", (route) => void held.push(route));
  await page.getByRole("button", { name: "Watch" }).click();
  await waitFor("the page connects", () => held.length === 1);
  assert.equal(await page.getByText("No events since").count(), 0);
  await held[0]!.fulfill({ body: `${JSON.stringify({ changes: [], left: 0, isLive: true })}\n` });
  await waitFor("the page reconnects", () => held.length === 2);
  await held[1]!.continue();
  await page.getByText("The watch was interrupted").waitFor();
  assert.equal(await page.getByText("No events since").count(), 0);
});

test("distinguishes an unavailable cluster from an idle one", async () => {
  await using member = await startTestServer();
  await using server = await startConsole({ endpoints: member.endpoint });
  await using browserPage = await openPage(`${server.url}keys`);
  const { page } = browserPage;
  await page.getByRole("button", { name: "Watch" }).click();
  await page.getByText("No events since").waitFor();
  member.partition();
  await page.getByText("The cluster is unavailable").waitFor();
  member.heal();
  await using client = await connect(member.endpoint);
  await client.kv.put("a", "written afterwards");
  await page.getByText("written afterwards").waitFor();
  await page.getByText("The cluster is unavailable").waitFor({ state: "detached" });
});
