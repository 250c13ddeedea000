// Parses documentation pages into runnable code blocks and links.
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { repositoryRoot } from "../../support/paths.ts";

export const guideFolder = "docs/guide";
const testedDirs = [guideFolder, "docs/migration"];

/** `ts` is a program, `sh` is shell commands, and `text` is expected output. Other languages are not run. */
export type Language = "ts" | "sh" | "text";

export interface Block {
  /** 1-based line number of the first line of code. */
  readonly line: number;
  readonly language: Language;
  readonly code: string;
}

export interface Page {
  /** Relative to the repository root, with forward slashes. */
  readonly path: string;
  readonly text: string;
  readonly blocks: readonly Block[];
}

function readPage(path: string): Page {
  const text = readFileSync(join(repositoryRoot, path), "utf8");
  const blocks = [...text.matchAll(/^```(ts|sh|text)\n(.*?)^```$/gms)].map(({ 1: language, 2: code = "", index }) => ({
    line: text.slice(0, index).split("\n").length + 1,
    language: language as Language,
    code,
  }));
  return { path, text, blocks };
}

export const guidePages = (): readonly Page[] =>
  testedDirs.flatMap((dir) =>
    readdirSync(join(repositoryRoot, dir))
      .filter((name) => name.endsWith(".md"))
      .map((name) => readPage(`${dir}/${name}`)),
  );

/** The one operations page whose commands run against a single member. */
export const authPage = (): Page => readPage("docs/operations/auth.md");

/** Its steps depend on each other and on the README, so tutorial.ts runs them. */
export const tutorialPage = (): Page => readPage(`${guideFolder}/tutorial.md`);

export const frontPage = (): Page => readPage("README.md");

/** Returns the targets of a page's relative links, as paths from the repository root. */
export const linksOf = ({ path, text }: Page): readonly string[] =>
  [...text.matchAll(/\]\((?!https?:)([^)#]+)/g)].map(([, target = ""]) => join(path, "..", target));

/** Returns a source file name that identifies the block's page and line. */
export const sourceName = ({ path }: Page, { line }: Block): string =>
  `${path.replaceAll("/", "-").replace(/\.md$/, "")}-${line}.ts`;

/** Pads a block's code so that compiler errors have the page's line numbers. */
export const sourceOf = ({ line, code }: Block): string => "\n".repeat(line - 1) + code;
