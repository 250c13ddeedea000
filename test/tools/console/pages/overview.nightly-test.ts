import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../../sdk/index.ts";
import { startTestServer } from "../../../../server/testing/index.ts";
import { rejection } from "../../../sdk/harness.ts";
import { quorateTarget } from "../../../support/server-under-test.ts";
import { startConsole } from "../console.ts";
import { expectAccessible, openPage } from "./browser.ts";
import { overviewAt } from "./busy-overview.ts";

test("renders the overview in both themes and languages, and on a narrow screen", async () => {
  await using member = await startTestServer();
  await using server = await startConsole({ endpoints: member.endpoint });
  for (const colorScheme of ["light", "dark"] as const) {
    await using browserPage = await openPage(server.url, { colorScheme, viewport: { width: 390, height: 800 } });
    const { page } = browserPage;
    await page.getByRole("row", { name: /leader/ }).waitFor();
    await page.getByRole("img", { name: /^Request rate: .* now, between/ }).waitFor();
    await expectAccessible(page);
    assert(
      await page.evaluate("document.documentElement.scrollWidth <= innerWidth"),
      "the page does not overflow horizontally",
    );
  }
  await using browserPage = await openPage(server.url, { locale: "zh-CN" });
  await browserPage.page.getByRole("heading", { name: "概览" }).waitFor();
  await browserPage.page.getByRole("row", { name: /领导者/ }).waitFor();
});

test("the navigation shows every item at any width", async () => {
  await using member = await startTestServer();
  await using server = await startConsole({ endpoints: member.endpoint });
  await using browserPage = await openPage(server.url);
  const { page } = browserPage;
  await page.getByRole("row", { name: /leader/ }).waitFor();
  for (const width of [1_600, 1_300, 1_000, 800, 390]) {
    await page.setViewportSize({ width, height: 800 });
    const hiddenPixels = await page
      .locator(".bar nav")
      .evaluate(({ scrollWidth, clientWidth }) => scrollWidth - clientWidth);
    assert.equal(hiddenPixels, 0, `at a width of ${width} pixels`);
    assert(await page.evaluate("document.documentElement.scrollWidth <= innerWidth"));
  }
});

test("charts are aligned below their scales regardless of caption height", async () => {
  await using member = await startTestServer();
  await using server = await startConsole({ endpoints: member.endpoint });
  await using browserPage = await openPage("about:blank", { viewport: { width: 960, height: 800 } });
  const { page } = browserPage;
  await page.route("**/api/overview", (route) => route.fulfill({ json: overviewAt(0) }));
  await page.goto(server.url);
  const boxesOf = (selector: string) =>
    Promise.all([0, 1, 2].map(async (index) => (await page.locator(selector).nth(index).boundingBox())!));
  const plots = await boxesOf(".chart svg");
  assert.equal(new Set(plots.map(({ y }) => y)).size, 1);
  for (const { y, height } of await boxesOf(".chart .top")) assert(y + height <= plots[0]!.y);
});

test("reports failed members and the loss of quorum", async () => {
  const members = await quorateTarget().startCluster(3);
  try {
    await using server = await startConsole({ endpoints: members.map(({ endpoint }) => endpoint) });
    await using browserPage = await openPage(server.url);
    const { page } = browserPage;
    await page.getByText("3 of 3", { exact: true }).waitFor();
    await page.getByText("failure tolerance: 1").waitFor();
    await members[2]!.kill();
    await page.getByText("m3 is unreachable").waitFor();
    await page.getByRole("row", { name: /m3 Unreachable/ }).waitFor();
    await page.getByText("failure tolerance: 0").waitFor();
    await expectAccessible(page);
    // Without quorum writes fail, and the page must show why.
    await members[1]!.kill();
    await page.getByText("m2 is unreachable").waitFor();
    await page.getByText("quorum lost").waitFor();
    // A console that starts after quorum was lost must show it too.
    await using lateServer = await startConsole({ endpoints: members.map(({ endpoint }) => endpoint) });
    await using late = await openPage(lateServer.url);
    await late.page.getByText("quorum lost").waitFor();
    await members[0]!.kill();
    await page.getByText("m1 is unreachable").waitFor();
    await page.getByText("0 of 3", { exact: true }).waitFor();
  } finally {
    await Promise.all(members.map((member) => member.dispose()));
  }
});

test("shows a NOSPACE alarm with the command that clears it", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  const { header } = await client.maintenance.status();
  await client.maintenance.raiseAlarm({ memberId: header.memberId, alarm: "NOSPACE" });
  await using server = await startConsole({ endpoints: member.endpoint });
  await using browserPage = await openPage(server.url);
  const { page } = browserPage;
  await page.getByRole("alert").filter({ hasText: "NOSPACE" }).getByText("quorate alarm disarm").waitFor();
  await expectAccessible(page);
});

test("a store that its current keys have filled is told to delete some", async () => {
  await using member = await startTestServer({ settings: { quotaBytes: 1024 * 1024 } });
  await using client = await connect(member.endpoint);
  const fill = async (): Promise<void> => {
    for (let index = 0; ; index++) await client.kv.put(`full/${index}`, "x".repeat(50_000));
  };
  assert.match((await rejection(fill())).message, /space/);
  await using server = await startConsole({ endpoints: member.endpoint });
  await using browserPage = await openPage(server.url);
  const { page } = browserPage;
  // A member reports the size of its last flush, so the page may advise a compaction first.
  await page.getByRole("alert").filter({ hasText: "Delete keys" }).getByText("quorate top").waitFor();
  await page.getByText("NOSPACE", { exact: true }).waitFor();
  await page.getByRole("meter", { name: "DB size" }).waitFor();
  await expectAccessible(page);
});
