// Every example in the documentation of the SDK and the recipes compiles against the declarations that ship. An example
// imports what is not ours, so that it works where it is copied to.
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { basename, join } from "node:path";
import { test } from "node:test";
import * as recipes from "../../../recipes/index.ts";
import * as sdk from "../../../sdk/index.ts";
import { examplesIn } from "../../support/examples.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { compile } from "./compile.ts";

/** What examples take for granted beside what we export: a client, and things of the reader's own. */
const grounds = {
  sdk: `
declare const seen: bigint;
declare const userSchema: z.ZodType<{ name: string }>;
declare function findOutWhetherItIsPaid(): Promise<void>;`,
  recipes: `
declare const registry: recipes.Registry;
declare const registration: recipes.Registration;
declare const billing: recipes.Resolver;
declare const config: recipes.Config<{ http: { timeoutMs: number } }>;
declare const server: { setTimeout(ms: number): void };
declare const cache: Map<string, unknown>;
declare const handle: () => void;
declare function importEverything(): Promise<void>;
declare function updateIndex(article: string): Promise<void>;`,
};

const preamble = `
import * as sdk from "quorate/sdk";
import * as recipes from "quorate/recipes";
import { z } from "zod";
declare const client: sdk.Client;
declare function work(options: { signal: AbortSignal }): Promise<void>;`;

/** An example as a module: its imports on top, the rest in a function, where it may give names to things anew. */
function moduleOf(ground: string, example: string): string {
  const lines = example.split("\n");
  const imports = lines.filter((line) => line.startsWith("import "));
  const body = lines.filter((line) => !line.startsWith("import "));
  const namesOf = (exported: object): string =>
    Object.keys(exported)
      .filter((name) => !imports.some((line) => line.split(/\W+/).includes(name)))
      .join(", ");
  const given = `const { ${namesOf(sdk)} } = sdk;\nconst { ${namesOf(recipes)} } = recipes;`;
  return [...imports, preamble, given, ground, "export async function example(): Promise<void> {", ...body, "}"].join(
    "\n",
  );
}

test("the examples in the documentation compile", () => {
  const sources = new Map<string, string>();
  for (const [room, ground] of Object.entries(grounds)) {
    const folder = join(repositoryRoot, room);
    const names = readdirSync(folder, { encoding: "utf8", recursive: true }).filter(
      (name) => name.endsWith(".ts") && !name.startsWith("examples"),
    );
    const examples = names.flatMap((name) =>
      examplesIn(readFileSync(join(folder, name), "utf8")).map((code) => ({ name: basename(name, ".ts"), code })),
    );
    assert(examples.length >= 10, `${examples.length} examples found in ${room}`);
    for (const [index, { name, code }] of examples.entries()) {
      sources.set(`${room}-${name}-${index}.ts`, moduleOf(ground, code));
    }
  }
  using compiled = compile(sources, { noUnusedLocals: false, noUnusedParameters: false });
  assert.equal(compiled.errors, "");
});
