// Generates the console screenshots in docs/images: `npm run tool -- screenshots`. Takes about 90 seconds, because the charts
// need data.
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { chromium } from "playwright-core";
import "../../../support/built.ts";
import { repositoryRoot } from "../../../support/paths.ts";
import { quorateTarget } from "../../../support/server-under-test.ts";
import { startConsole } from "../console.ts";
import { findChromium } from "./chromium.ts";
import { openShop } from "./shop.ts";

const dir = join(repositoryRoot, "docs/images");
const chartMs = 65_000;

const pictures = [
  { name: "overview", path: "overview", colorScheme: "light" },
  { name: "overview-dark", path: "overview", colorScheme: "dark" },
  { name: "service", path: "services/shop%2Fbilling", colorScheme: "light" },
  { name: "coordination", path: "coordination", colorScheme: "light" },
  { name: "keys", path: "keys?key=config%2Fshop%2Fweb", colorScheme: "light" },
] as const;

const executablePath = findChromium();
if (executablePath === undefined) throw new Error("Chromium not found: install it or set QUORATE_CHROMIUM");
const quorate = quorateTarget();
const members = await quorate.startCluster(3);
try {
  const endpoints = members.map(({ endpoint }) => endpoint);
  await using _shop = await openShop(endpoints);
  await using server = await startConsole({ endpoints });
  const browser = await chromium.launch({ executablePath });
  // The console starts polling on the first overview request.
  const first = await browser.newPage();
  await first.goto(server.url);
  await first.waitForTimeout(chartMs);
  mkdirSync(dir, { recursive: true });
  for (const { name, path, colorScheme } of pictures) {
    const context = await browser.newContext({
      colorScheme,
      deviceScaleFactor: 1.5,
      locale: "en-US",
      viewport: { width: 1_200, height: 720 },
    });
    const page = await context.newPage();
    await page.goto(new URL(path, server.url).href);
    if (path === "overview") await page.getByText("The cluster is healthy").waitFor();
    await page.waitForTimeout(3_000);
    await page.screenshot({ path: join(dir, `${name}.png`) });
    await context.close();
  }
  await browser.close();
} finally {
  await Promise.all(members.map((member) => member.dispose()));
}
