// Checks the guide: programs compile and print the documented output, commands succeed, and links point to published
// files.
import assert from "node:assert/strict";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { startTestServer, type TestServer } from "../../../server/testing/index.ts";
import { isLongRun } from "../../support/iterations.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { type ServerUnderTest, targets } from "../../support/server-under-test.ts";
import { type Compiled, compile } from "./compile.ts";
import { authPage, frontPage, guideFolder, guidePages, linksOf, sourceName, sourceOf, tutorialPage } from "./pages.ts";
import { runPage } from "./run-page.ts";

/** Whether an entry of `files` in package.json (a file, directory or glob) includes `path`. */
function covers(shipped: string, path: string): boolean {
  const pattern = shipped
    .split("**/")
    .map((part) => part.replaceAll(".", "\\.").replaceAll("*", "[^/]*"))
    .join("(.*/)?");
  return new RegExp(`^${pattern}(/|$)`).test(path);
}

const guide = guidePages();
const pages = [frontPage(), authPage(), ...guide];

const etcd = isLongRun ? targets().find(({ name }) => name === "etcd") : undefined;
/** Servers to run the pages against. Each page gets its own server, so that keys do not collide. */
const servers: readonly { readonly name: string; readonly start: () => Promise<TestServer | ServerUnderTest> }[] = [
  { name: "quorate", start: () => startTestServer() },
  ...(etcd === undefined ? [] : [{ name: "etcd", start: () => etcd.start() }]),
];

describe("guide examples", { concurrency: 4 }, () => {
  let compiled: Compiled | undefined;
  let scratch = "";
  before(() => {
    scratch = mkdtempSync(join(tmpdir(), "quorate-guide-"));
    const sources = pages.flatMap((page) =>
      page.blocks
        .filter(({ language }) => language === "ts")
        .map((block) => [sourceName(page, block), sourceOf(block)] as const),
    );
    // NestJS programs use parameter properties.
    compiled = compile(new Map(sources), { erasableSyntaxOnly: false });
  });
  after(() => {
    compiled?.[Symbol.dispose]();
    rmSync(scratch, { recursive: true, force: true });
  });

  test("compile", () => assert.equal(compiled?.errors, ""));

  for (const { name, start } of servers) {
    for (const page of pages.filter(({ path }) => path !== tutorialPage().path)) {
      test(`${page.path} runs as documented on ${name}`, async () => {
        await using server = await start();
        const dir = mkdtempSync(join(scratch, "page-"));
        const failures = await runPage(page, { endpoint: server.endpoint, programs: compiled!.dir, dir });
        assert.equal(failures.join("\n"), "");
      });
    }
  }
});

test("links point to published files, and the index links to every page", () => {
  const { files } = JSON.parse(readFileSync(join(repositoryRoot, "package.json"), "utf8")) as { files: string[] };
  const isShipped = (path: string): boolean => path === "README.md" || files.some((shipped) => covers(shipped, path));
  const links = guide.flatMap((page) => linksOf(page).map((target) => ({ from: page.path, target })));
  const broken = links.filter(({ target }) => !existsSync(join(repositoryRoot, target)) || !isShipped(target));
  assert.deepEqual(broken, []);
  const index = guide.find(({ path }) => path === `${guideFolder}/README.md`)!;
  const linked = new Set([index.path, ...linksOf(index)]);
  const unlinked = guide.map(({ path }) => path).filter((path) => !linked.has(path));
  assert.deepEqual(unlinked, []);
});
