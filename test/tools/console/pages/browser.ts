// Drives the console in Chromium. Any browser error or warning fails the test.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { after } from "node:test";
import { type Browser, type BrowserContextOptions, chromium, type Page } from "playwright-core";
import "../../../support/built.ts";
import { findChromium } from "./chromium.ts";

/** Disables background network access. */
const args = [
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-quic",
  "--disable-sync",
  "--no-first-run",
  // A process for each tab would make the tests that open every page several times slower.
  "--process-per-site",
];

let browser: Promise<Browser> | undefined;

function launch(): Promise<Browser> {
  const executablePath = findChromium();
  assert(executablePath !== undefined, "Chromium not found: install it or set QUORATE_CHROMIUM");
  return chromium.launch({ executablePath, args });
}

after(async () => (await browser)?.close());

export interface BrowserPage extends AsyncDisposable {
  readonly page: Page;
  /** Errors and warnings that the browser logged. A test removes the ones that it expects. */
  readonly errors: string[];
}

/** Opens a page in a new browser context. Disposing it asserts that no errors remain. */
export async function openPage(url: string, options: BrowserContextOptions = {}): Promise<BrowserPage> {
  browser ??= launch();
  const context = await (await browser).newContext({ locale: "en-US", ...options });
  const page = await context.newPage();
  const errors: string[] = [];
  page.on("console", (message) => {
    if (message.type() === "error" || message.type() === "warning") errors.push(message.text());
  });
  page.on("pageerror", (error) => errors.push(error.stack ?? error.message));
  await page.goto(url);
  return {
    page,
    errors,
    async [Symbol.asyncDispose]() {
      await context.close();
      assert.deepEqual(errors, []);
    },
  };
}

/** Removes the errors that the browser logged for an HTTP status that the test expects. */
export function ignoreStatus(errors: string[], status: number): void {
  errors.splice(0, errors.length, ...errors.filter((text) => !text.includes(`${status}`)));
}

/** For a test that provokes failed requests, which the browser logs until it closes. Any other error remains. */
export function ignoreFailedRequests(page: Page, errors: string[]): void {
  page.context().on("close", () => {
    errors.splice(0, errors.length, ...errors.filter((text) => !text.includes("Failed to load resource")));
  });
}

const axe = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");

interface AxeResults {
  readonly violations: readonly {
    readonly id: string;
    readonly help: string;
    readonly nodes: readonly { readonly html: string; readonly failureSummary?: string }[];
  }[];
}

/** Asserts that axe-core finds no violations of WCAG 2.2 AA or its best practices. */
export async function expectAccessible(page: Page): Promise<void> {
  // Inject axe through the DevTools protocol, because the CSP blocks other scripts.
  const { violations } = (await page.evaluate(`${axe}; axe.run()`)) as AxeResults;
  const found = violations.map(({ id, help, nodes }) => `${id}: ${help}\n${nodes.map(describe).join("\n")}`);
  assert.deepEqual(found, []);
}

const describe = ({ html, failureSummary = "" }: { readonly html: string; readonly failureSummary?: string }): string =>
  `  ${html.slice(0, 200)}\n  ${failureSummary}`;
