// A real browser that looks at the console. Whatever it has to complain about fails the test that looked.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { after } from "node:test";
import { type Browser, type BrowserContextOptions, chromium, type Page } from "playwright-core";
import { findChromium } from "./chromium.ts";

/** Nothing that asks the world for something. */
const args = [
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-quic",
  "--disable-sync",
  "--no-first-run",
];

let browser: Promise<Browser> | undefined;

function launch(): Promise<Browser> {
  const executablePath = findChromium();
  assert(executablePath !== undefined, "no chromium: install it, or name it in QUORATE_CHROMIUM");
  return chromium.launch({ executablePath, args });
}

after(async () => (await browser)?.close());

export interface Look extends AsyncDisposable {
  readonly page: Page;
  /** What the browser has complained about. Take out what a test expects. */
  readonly complaints: string[];
}

/** Opens a page in a browser session of its own. At the end there must be no complaint left. */
export async function look(url: string, options: BrowserContextOptions = {}): Promise<Look> {
  browser ??= launch();
  const context = await (await browser).newContext({ locale: "en-US", ...options });
  const page = await context.newPage();
  const complaints: string[] = [];
  page.on("console", (message) => {
    if (message.type() === "error" || message.type() === "warning") complaints.push(message.text());
  });
  page.on("pageerror", (error) => complaints.push(error.stack ?? error.message));
  await page.goto(url);
  return {
    page,
    complaints,
    async [Symbol.asyncDispose]() {
      await context.close();
      assert.deepEqual(complaints, []);
    },
  };
}

/** Takes out what the browser says of answers with an HTTP status that the test has brought about. */
export function excuseStatus(complaints: string[], status: number): void {
  complaints.splice(0, complaints.length, ...complaints.filter((text) => !text.includes(`${status}`)));
}

const axe = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");

interface AxeResults {
  readonly violations: readonly {
    readonly id: string;
    readonly help: string;
    readonly nodes: readonly { readonly html: string; readonly failureSummary?: string }[];
  }[];
}

/** Looks for what keeps people out who do not see, hear or point: the rules of WCAG 2.2 AA and good practice. */
export async function expectAccessible(page: Page): Promise<void> {
  // Over the browser's own line, since the page allows no scripts from elsewhere.
  const { violations } = (await page.evaluate(`${axe}; axe.run()`)) as AxeResults;
  const found = violations.map(({ id, help, nodes }) => `${id}: ${help}\n${nodes.map(describe).join("\n")}`);
  assert.deepEqual(found, []);
}

const describe = ({ html, failureSummary = "" }: { readonly html: string; readonly failureSummary?: string }): string =>
  `  ${html.slice(0, 200)}\n  ${failureSummary}`;
