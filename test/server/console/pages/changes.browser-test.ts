// The live view of a prefix says so when it is not live.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Route } from "playwright-core";
import { connect } from "../../../../sdk/index.ts";
import { startTestServer } from "../../../../server/testing/index.ts";
import { waitFor } from "../../../support/wait.ts";
import { startConsole } from "../console.ts";
import { look } from "./browser.ts";

test("that nothing has changed is said only by a view that has watched all the time", async () => {
  await using member = await startTestServer();
  await using server = await startConsole({ endpoints: member.endpoint });
  await using seen = await look(`${server.url}keys`);
  const { page } = seen;
  const held: Route[] = [];
  await page.route("**/keys/changes?*", (route) => void held.push(route));
  await page.getByRole("button", { name: "Watch" }).click();
  await waitFor("it asks", () => held.length === 1);
  assert.equal(await page.getByText("Nothing has changed").count(), 0);
  await held[0]!.fulfill({ body: `${JSON.stringify({ changes: [], left: 0, isLive: true })}\n` });
  await waitFor("it asks again", () => held.length === 2);
  await held[1]!.continue();
  await page.getByText("Watching was interrupted").waitFor();
  assert.equal(await page.getByText("Nothing has changed").count(), 0);
});

test("a cluster that is away is not taken for one where nothing happens", async () => {
  await using member = await startTestServer();
  await using server = await startConsole({ endpoints: member.endpoint });
  await using seen = await look(`${server.url}keys`);
  const { page } = seen;
  await page.getByRole("button", { name: "Watch" }).click();
  await page.getByText("Nothing has changed").waitFor();
  member.partition();
  await page.getByText("The cluster does not answer").waitFor();
  member.heal();
  await using client = await connect(member.endpoint);
  await client.kv.put("a", "written afterwards");
  await page.getByText("written afterwards").waitFor();
  await page.getByText("The cluster does not answer").waitFor({ state: "detached" });
});
