// Checks the links of all Markdown files, and the length of the pages that a new user reads.
import assert from "node:assert/strict";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join, posix, sep } from "node:path";
import { test } from "node:test";
import { repositoryRoot } from "./support/paths.ts";

const read = (page: string): string => readFileSync(join(repositoryRoot, page), "utf8");

const pagesBelow = (dir: string): string[] =>
  readdirSync(join(repositoryRoot, dir), { recursive: true, encoding: "utf8" })
    .filter((name) => name.endsWith(".md"))
    .map((name) => `${dir}/${name.replaceAll(sep, "/")}`);

const withoutCode = (text: string): string => text.replace(/^ *```.*?^ *```$/gms, "");

/** Counts as `wc -w` does. */
const wordsIn = (text: string): number => text.match(/\S+/g)?.length ?? 0;

/** The anchors that GitHub derives from a page's headings. */
const anchorsOf = (page: string): string[] =>
  [...withoutCode(read(page)).matchAll(/^#+ (.*)$/gm)].map(([, heading]) =>
    heading!
      .toLowerCase()
      .replace(/[^\w -]/g, "")
      .replaceAll(" ", "-"),
  );

test("links in Markdown files lead to a file, and to a heading if they name one", () => {
  const pages = [
    "README.md",
    "CHANGELOG.md",
    ...["server", "tools", "sdk", "recipes", "test", "docs"].flatMap(pagesBelow),
  ];
  const broken = pages.flatMap((page) =>
    [...read(page).matchAll(/\]\((?!https?:)([^)#]*)(?:#([^)]*))?\)/g)].flatMap(([link, path, anchor]) => {
      const target = path === "" ? page : posix.join(page, "..", path!);
      // TypeDoc generates and checks the anchors of the API reference.
      const hasHeading = anchor !== undefined && target.endsWith(".md") && !target.startsWith("docs/reference/api/");
      const resolves = existsSync(join(repositoryRoot, target)) && (!hasHeading || anchorsOf(target).includes(anchor));
      return resolves ? [] : [`${page} ${link}`];
    }),
  );
  assert.deepEqual(broken, []);
});

test("the docs stay within their word limits", () => {
  const totalOf = (dir: string): number => wordsIn(pagesBelow(dir).map(read).join("\n"));
  const mainJobs = ["services", "calling-services", "locks", "elections", "configuration", "shutdown", "shards"];
  const counts: readonly (readonly [name: string, words: number, max: number])[] = [
    ["the README", wordsIn(read("README.md")), 850],
    ["the tutorial", wordsIn(read("docs/guide/tutorial.md")), 2000],
    ...mainJobs.map(
      (job) => [`the prose of ${job}.md`, wordsIn(withoutCode(read(`docs/guide/${job}.md`))), 1000] as const,
    ),
    ["the guide", totalOf("docs/guide"), 36_200],
    ["the operations pages", totalOf("docs/operations"), 25_260],
    ["the limits", wordsIn(read("docs/limits.md")), 850],
  ];
  assert.deepEqual(
    counts.filter(([, words, max]) => words > max),
    [],
    "leave something out, and do not compress sentences",
  );
});
