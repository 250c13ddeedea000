import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../../sdk/index.ts";
import { startTestServer } from "../../../../server/testing/index.ts";
import { startConsole } from "../console.ts";
import { expectAccessible, openPage } from "./browser.ts";

test("shows the namespace in the header and in suggested commands", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await client.kv.put("production/services/web/10.0.0.1:80", '{"Op":0,"Addr":"10.0.0.1:80"}');
  await using server = await startConsole({ endpoints: member.endpoint, namespace: "staging/" });
  await using browserPage = await openPage(`${server.url}services`);
  const { page } = browserPage;
  await page.getByText("Namespace staging/").waitFor();
  assert.match(await page.locator(".command code").innerText(), /^quorate --namespace=staging\/ service register /);
  await expectAccessible(page);
});
