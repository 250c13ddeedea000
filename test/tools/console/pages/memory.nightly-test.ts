// A page that stays open on a wall display must not leak memory.
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import type { Page } from "playwright-core";
import { startTestServer } from "../../../../server/testing/index.ts";
import { sleep } from "../../../support/wait.ts";
import { startConsole } from "../console.ts";
import { openPage } from "./browser.ts";
import { overviewAt } from "./busy-overview.ts";

/** Each step simulates five seconds. */
const stepsInAnHour = 720;
const stepsOfWarmUp = 100;
const maxGrowthBytes = 500_000;

/**
 * Updates wait for `nextStep`, so the page is paused during a measurement. Otherwise temporary objects would count as
 * retained.
 */
const stepping = `{
  let steps = 0;
  let maxSteps = 0;
  let goOn;
  window.nextStep = async () => {
    if (steps === maxSteps) await new Promise((resolve) => { goOn = resolve; });
    return steps++;
  };
  window.allowSteps = (more) => { maxSteps += more; goOn?.(); goOn = undefined; };
  window.isPaused = () => goOn !== undefined;
}`;

async function expectFlat(page: Page, context: TestContext): Promise<void> {
  const devtools = await page.context().newCDPSession(page);
  const measureAfter = async (steps: number): Promise<{ readonly bytes: number; readonly nodes: number }> => {
    await page.evaluate(`allowSteps(${steps})`);
    while (!(await page.evaluate("isPaused()"))) await sleep(50);
    // Removed DOM nodes are retained until the next frame is rendered.
    await page.evaluate("new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve)))");
    await devtools.send("HeapProfiler.collectGarbage");
    const { usedSize: bytes } = await devtools.send("Runtime.getHeapUsage");
    const { nodes } = await devtools.send("Memory.getDOMCounters");
    return { bytes, nodes };
  };
  const before = await measureAfter(stepsOfWarmUp);
  const after = await measureAfter(stepsInAnHour);
  await devtools.detach();
  const figures = `heap grew from ${before.bytes} to ${after.bytes} bytes, DOM from ${before.nodes} to ${after.nodes} nodes`;
  context.diagnostic(figures);
  assert(after.bytes - before.bytes < maxGrowthBytes, figures);
  assert(after.nodes < before.nodes * 1.5, figures);
}

test("the overview does not leak memory over a simulated hour", async (context) => {
  await using member = await startTestServer();
  await using server = await startConsole({ endpoints: member.endpoint });
  await using browserPage = await openPage("about:blank");
  const { page } = browserPage;
  const answers = Array.from({ length: 60 }, (_, refresh) => JSON.stringify(overviewAt(refresh)));
  // Run timers 1000 times faster and stub the API, so that refreshes run back to back.
  await page.addInitScript(`${stepping} {
    const start = window.setTimeout.bind(window);
    window.setTimeout = (callback, ms, ...rest) => start(callback, ms / 1000, ...rest);
    const ask = window.fetch.bind(window);
    const answers = ${JSON.stringify(answers)};
    window.fetch = async (path, init) =>
      path.endsWith("/overview") ? new Response(answers[(await nextStep()) % answers.length]) : ask(path, init);
  }`);
  await page.goto(server.url);
  await expectFlat(page, context);
});

test("the live events panel does not leak memory over a simulated hour", async (context) => {
  await using member = await startTestServer();
  await using server = await startConsole({ endpoints: member.endpoint });
  await using browserPage = await openPage("about:blank");
  const { page } = browserPage;
  // Simulate four new keys per second, and tick the page's clock on each step.
  await page.addInitScript(`${stepping} {
    let tick;
    const repeat = window.setInterval.bind(window);
    window.setInterval = (callback, ms) => (ms === 1000 ? void (tick = callback) : repeat(callback, ms));
    let revision = 0;
    const change = () => {
      const id = "busy/" + ++revision;
      return { id, name: id, kind: "create", revision, value: id.padEnd(200, "x"), bytes: 200 };
    };
    const pull = async (stream) => {
      if ((await nextStep()) % 20 === 0) await new Promise(requestAnimationFrame);
      tick();
      const line = JSON.stringify({ changes: Array.from({ length: 20 }, change), left: 0, isLive: true });
      stream.enqueue(new TextEncoder().encode(line + "\\n"));
    };
    const ask = window.fetch.bind(window);
    window.fetch = async (path, init) =>
      path.includes("/keys/changes") ? new Response(new ReadableStream({ pull })) : ask(path, init);
  }`);
  await page.goto(`${server.url}keys`);
  await page.getByRole("button", { name: "Watch" }).click();
  await expectFlat(page, context);
  await page.getByRole("link", { name: `busy/${(stepsOfWarmUp + stepsInAnHour) * 20}` }).waitFor();
});
