// The guide as data: what of its pages can be run, and where they lead.
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { repositoryRoot } from "../../support/paths.ts";

export const guideFolder = "docs/guide";
const testedDirs = [guideFolder, "docs/migration"];

/** `ts`: a program; `sh`: commands; `text`: what is seen of the programs above it. Blocks of other languages are for reading. */
export type Language = "ts" | "sh" | "text";

export interface Block {
  /** Line of the page at which its code begins, from 1. */
  readonly line: number;
  readonly language: Language;
  readonly code: string;
}

export interface Page {
  /** From the top of the checkout, with slashes. */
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

/** The first page that anybody reads. Its commands start and change whole clusters; they are tested elsewhere. */
export function frontPage(): Page {
  const page = readPage("README.md");
  return { ...page, blocks: page.blocks.filter(({ language }) => language !== "sh") };
}

/** Where a page's links lead that stay within the package, from the top of the checkout. */
export const linksOf = ({ path, text }: Page): readonly string[] =>
  [...text.matchAll(/\]\((?!https?:)([^)#]+)/g)].map(([, target = ""]) => join(path, "..", target));

/** A file name for the program in a block, which leads back to it. */
export const sourceName = ({ path }: Page, { line }: Block): string =>
  `${path.replaceAll("/", "-").replace(/\.md$/, "")}-${line}.ts`;

/** A block's program, with its code on the lines that it has on the page: the compiler's complaints then lead there. */
export const sourceOf = ({ line, code }: Block): string => "\n".repeat(line - 1) + code;
