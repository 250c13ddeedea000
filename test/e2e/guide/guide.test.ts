// The pages of the guide are true: every program on them compiles and does what the page says, every command works, and every
// link leads to something that readers have.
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
import { followPage } from "./follow-page.ts";
import { authPage, frontPage, guideFolder, guidePages, linksOf, sourceName, sourceOf } from "./pages.ts";

/** Whether an entry of `files` in package.json, a file, a folder or a pattern, has a file in it. */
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
/** What pages are tried on. Pages must not meet in the store: each has a server to itself, as its reader has. */
const grounds: readonly { readonly name: string; readonly start: () => Promise<TestServer | ServerUnderTest> }[] = [
  { name: "quorate", start: () => startTestServer() },
  ...(etcd === undefined ? [] : [{ name: "etcd", start: () => etcd.start() }]),
];

describe("the programs of the guide", { concurrency: 4 }, () => {
  let compiled: Compiled | undefined;
  let scratch = "";
  before(() => {
    scratch = mkdtempSync(join(tmpdir(), "quorate-guide-"));
    const sources = pages.flatMap((page) =>
      page.blocks
        .filter(({ language }) => language === "ts")
        .map((block) => [sourceName(page, block), sourceOf(block)] as const),
    );
    compiled = compile(new Map(sources));
  });
  after(() => {
    compiled?.[Symbol.dispose]();
    rmSync(scratch, { recursive: true, force: true });
  });

  test("compile", () => assert.equal(compiled?.errors, ""));

  for (const { name, start } of grounds) {
    for (const page of pages) {
      test(`do what ${page.path} says, on ${name}`, async () => {
        await using server = await start();
        const folder = mkdtempSync(join(scratch, "page-"));
        const faults = await followPage(page, { endpoint: server.endpoint, programs: compiled!.folder, folder });
        assert.equal(faults.join("\n"), "");
      });
    }
  }
});

test("links lead to what is in the package, and every page can be found", () => {
  const { files } = JSON.parse(readFileSync(join(repositoryRoot, "package.json"), "utf8")) as { files: string[] };
  const isShipped = (path: string): boolean => path === "README.md" || files.some((shipped) => covers(shipped, path));
  const links = guide.flatMap((page) => linksOf(page).map((target) => ({ from: page.path, target })));
  const broken = links.filter(({ target }) => !existsSync(join(repositoryRoot, target)) || !isShipped(target));
  assert.deepEqual(broken, []);
  const index = guide.find(({ path }) => path === `${guideFolder}/README.md`);
  assert(index !== undefined);
  const linked = new Set([index.path, ...linksOf(index)]);
  const lost = guide.map(({ path }) => path).filter((path) => !linked.has(path));
  assert.deepEqual(lost, []);
});
