// Browser tests of the service pages.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Registry } from "../../../../recipes/index.ts";
import { connect } from "../../../../sdk/index.ts";
import { startTestServer } from "../../../../server/testing/index.ts";
import { startMisconfigured } from "../../../support/misconfigured-instance.ts";
import { startConsole } from "../console.ts";
import { expectAccessible, openPage } from "./browser.ts";

const markup = "<img src=x onerror=document.title='run'>";

test("the overview and the service pages name a rejected setting, until it is corrected", async () => {
  await using member = await startTestServer();
  await using server = await startConsole({ endpoints: member.endpoint });
  await using service = await startMisconfigured("gateway", { endpoints: member.endpoint });
  await service.serve({ port: 8080 });
  await using browserPage = await openPage(server.url);
  const { page } = browserPage;
  const notice = page.getByText("Correct settings/gateway/price.");
  await notice.waitFor();
  assert.equal(await page.getByText("The cluster is healthy.").count(), 0);
  await page.goto(`${server.url}configs`);
  await notice.waitFor();
  await page.goto(`${server.url}services`);
  await notice.waitFor();
  await expectAccessible(page);
  await page.getByRole("link", { name: "gateway" }).click();
  await page.getByText("Instances that receive traffic: 1.").waitFor();
  await notice.waitFor();
  await service.client.kv.put("settings/gateway/price", "2");
  await notice.waitFor({ state: "detached" });
});

test("filters services while typing and renders untrusted names as text", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await using server = await startConsole({ endpoints: member.endpoint });
  const registry = new Registry(client);
  await using empty = await openPage(`${server.url}services`);
  await empty.page.getByText("No services registered").waitFor();
  await expectAccessible(empty.page);

  const metadata = { version: "<b>1</b>", tags: ["a\nb"], long: "x".repeat(9_000) };
  await registry.register({ service: markup, address: "a:1", metadata });
  await registry.register({ service: "n".repeat(5_000), address: "a:1" });
  await registry.register({ service: "shop/cart", address: "a:1", zone: "eu-1", metadata: { version: "2.0" } });
  for (const colorScheme of ["light", "dark"] as const) {
    await using browserPage = await openPage(`${server.url}services`, {
      colorScheme,
      viewport: { width: 390, height: 800 },
    });
    const { page } = browserPage;
    await page.getByRole("link", { name: markup }).waitFor();
    await expectAccessible(page);
    const expectNoWider = async () =>
      assert.equal(
        await page.evaluate("document.documentElement.scrollWidth"),
        390,
        "the page does not overflow horizontally",
      );
    await expectNoWider();
    await page.goto(`${server.url}services/${"n".repeat(5_000)}`);
    await page.getByRole("button", { name: "a:1", exact: true }).waitFor();
    await expectNoWider();
  }
  await using browserPage = await openPage(`${server.url}services`);
  const { page } = browserPage;
  await page.getByText("<b>1</b>").waitFor();
  const table = page.getByRole("region", { name: "Registered services" });
  const isWhole = await table.evaluate(({ scrollWidth, clientWidth }) => scrollWidth <= clientWidth);
  assert.ok(isWhole, "a long name does not push other columns out of view");
  await page.getByRole("searchbox").fill("2.0 CART");
  await page.getByRole("link", { name: markup }).waitFor({ state: "detached" });
  assert.match(page.url(), /search=2.0\+CART$/);
  await page.getByRole("searchbox").fill("nothing like it");
  await page.getByText("No matching services").waitFor();
  await page.getByRole("button", { name: "Clear search" }).click();
  await page.getByRole("link", { name: markup }).click();
  await page.getByRole("button", { name: "a:1", exact: true }).click();
  await page.getByRole("dialog").getByText('"<b>1</b>"').waitFor();
  await expectAccessible(page);
  assert.match(await page.title(), /^<img/, "markup in a service name is not executed");
});

test("moves an instance whose lease ends to the list of removed instances", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await using server = await startConsole({ endpoints: member.endpoint });
  const registry = new Registry(client);
  await using _ = await registry.register({ service: "s/t", address: "a:1", metadata: { version: 1, tags: ["blue"] } });
  // Simulates a process that crashes without deregistering.
  const lease = await client.lease.grant({ ttl: "60s" });
  const value = JSON.stringify({ Op: 0, Addr: "b:1", Metadata: null });
  await client.kv.put("services/s/t/b:1", value, { leaseId: lease.id });

  await using browserPage = await openPage(`${server.url}services/s/t`);
  const { page } = browserPage;
  const instances = page.getByRole("table", { name: "Instance status" });
  await instances.getByRole("row", { name: "b:1" }).waitFor();
  await client.lease.revoke(lease.id);
  await instances.getByRole("row", { name: "b:1" }).waitFor({ state: "detached" });
  await page.getByRole("row", { name: /b:1 Expired or deleted/ }).waitFor();
  await instances.getByRole("row", { name: "a:1" }).waitFor();
  await expectAccessible(page);
});

test("drains and resumes an instance; a read-only console shows no drain button", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await using server = await startConsole({ endpoints: member.endpoint });
  await using registration = await new Registry(client).register({ service: "s", address: "a:1" });
  await using browserPage = await openPage(`${server.url}services/s`);
  const { page } = browserPage;
  await page.getByRole("button", { name: "Drain a:1" }).click();
  const dialog = page.getByRole("dialog");
  await dialog.getByText("This is the last instance").waitFor();
  await expectAccessible(page);
  assert.equal(registration.state, "registered");
  await dialog.getByRole("button", { name: "Drain" }).click();
  await page.getByRole("row", { name: /a:1 Drained/ }).waitFor();
  assert.equal(registration.state, "drained");
  await page.getByRole("button", { name: "Resume a:1" }).click();
  await page.getByRole("button", { name: "Drain a:1" }).waitFor();
  assert.equal(registration.state, "registered");

  await using looking = await startConsole({ endpoints: member.endpoint, canWrite: false });
  await using shown = await openPage(`${looking.url}services/s`, { locale: "zh-CN" });
  await shown.page.getByRole("button", { name: "a:1", exact: true }).waitFor();
  assert.equal(await shown.page.getByRole("button", { name: "摘除" }).count(), 0);
});

test("shows unhealthy instances with the reason, and a missing health checker, in both languages", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await using server = await startConsole({ endpoints: member.endpoint });
  const registry = new Registry(client);
  let isHealthy = true;
  const check = { run: () => assert(isHealthy, `disk full ${markup}`), interval: 20, timeout: "1m" } as const;
  await using _ = await registry.register({ service: "s", address: "a:1", check });
  const probed = member.endpoint.replace("http://", "");
  await registry.persistent.add({ service: "s", address: "localhost:1", checks: [{ tcp: probed }] });
  const { id: leaseId } = await client.lease.grant({ ttl: "600s" });
  await client.kv.put(`services/s/${leaseId}`, "rpc:1", { leaseId });

  await using english = await openPage(`${server.url}services/s`);
  const { page } = english;
  await page.getByRole("row", { name: /a:1 Healthy/ }).waitFor();
  isHealthy = false;
  await page.getByRole("row", { name: /a:1 Unhealthy disk full <img/ }).waitFor();
  await page.getByRole("row", { name: /localhost:1 Persistent Unhealthy tcp: not probed yet/ }).waitFor();
  await page.getByRole("row", { name: /rpc:1 \d+ go-zero Healthy/ }).waitFor();
  assert.equal(await page.getByRole("button", { name: "Drain rpc:1" }).count(), 0);
  assert.equal(await page.getByRole("row", { name: /Deregistered/ }).count(), 0, "it is not shown as a clean exit");
  const notice = page.getByText("No health checker is running");
  await notice.waitFor();
  await expectAccessible(page);

  await using chinese = await openPage(`${server.url}services`, { locale: "zh-CN" });
  await chinese.page.getByRole("row", { name: /2 个不健康 无健康检查器/ }).waitFor();
  await expectAccessible(chinese.page);
  await chinese.page.getByRole("link", { name: "s", exact: true }).click();
  await chinese.page.getByText("此服务没有正在运行的健康检查器").waitFor();
  await chinese.page.getByRole("row", { name: /a:1 不健康 disk full/ }).waitFor();

  await using _checker = await registry.startHealthChecker({ allow: [probed] });
  await notice.waitFor({ state: "detached" });
  await page.getByRole("button", { name: "localhost:1", exact: true }).click();
  await page
    .getByRole("dialog")
    .getByRole("row", { name: `tcp ${probed} Passing` })
    .waitFor();
  await expectAccessible(page);
});

test("hidden tabs release their connections and catch up when shown", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await using server = await startConsole({ endpoints: member.endpoint });
  await using browserPage = await openPage(`${server.url}services`);
  // A headless browser reports every tab as visible, so override `document.hidden`.
  const setHidden = (isHidden: boolean): string => `{
    Object.defineProperty(document, "hidden", { value: ${isHidden}, configurable: true });
    document.dispatchEvent(new Event("visibilitychange"));
  }`;
  let tab = browserPage.page;
  for (let count = 0; count < 6; count++) {
    await tab.getByText("No services registered").waitFor();
    await tab.evaluate(setHidden(true));
    tab = await tab.context().newPage();
    await tab.goto(`${server.url}services`);
  }
  await new Registry(client).register({ service: "shop/cart", address: "a:1" });
  await browserPage.page.evaluate(setHidden(false));
  await browserPage.page.getByRole("link", { name: "shop/cart" }).waitFor();
});

test("labels the instance counts of versions and zones", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  await using server = await startConsole({ endpoints: member.endpoint });
  const registry = new Registry(client);
  for (const [i, version] of ["1", "1", "2"].entries()) {
    await registry.register({ service: "cart", address: `host${i}:1`, zone: `eu-${version}`, metadata: { version } });
  }
  await using browserPage = await openPage(`${server.url}services`);
  const { page } = browserPage;
  const expectText = (text: string) => page.getByText(text, { exact: true }).waitFor();
  for (const text of ["1 (2 instances)", "2 (1 instance)", "eu-1 (2 instances)"]) await expectText(text);
  await page.getByRole("link", { name: "cart" }).click();
  await page.getByRole("table", { name: "Instance status" }).waitFor();
  await expectText("1 (2 instances)");
  await page.setViewportSize({ width: 390, height: 800 });
  assert(await page.evaluate("document.documentElement.scrollWidth <= innerWidth"));
});

test("draws the calls between services, and marks a caller whose callee has no instance", async () => {
  await using member = await startTestServer();
  await using server = await startConsole({ endpoints: member.endpoint });
  await using clients = new AsyncDisposableStack();
  const calls = { web: ["cart", "billing", markup], cart: ["billing", "mail"], billing: ["cart"], [markup]: [] };
  for (const [service, callees] of Object.entries(calls)) {
    const registry = new Registry(clients.use(await connect(member.clientOptions)));
    await registry.register({ service, address: "a:1" });
    for (const callee of callees) await registry.resolve(callee);
  }
  await member.advance("11s");
  await using browserPage = await openPage(`${server.url}services`);
  const { page } = browserPage;
  await page.getByText("mail has no healthy instance, but is called by cart.").waitFor();
  assert.equal(await page.locator(".call-graph .edge").count(), 6);
  assert.deepEqual(await page.locator(".call-graph .warning text").allTextContents(), ["⚠ cart"]);
  assert.notEqual(await page.title(), "run");
  await expectAccessible(page);
  await page.locator(".call-graph .problem rect").click({ position: { x: 10, y: 10 } });
  await page.getByRole("heading", { name: "mail" }).waitFor();
  await page.getByText("Callers are not shown if they are not registered").waitFor();
  assert.equal(await page.locator(".call-graph .edge").count(), 1);
});
