// Compiles every docstring example of the SDK and recipes against the published declarations. Examples must import
// third-party modules themselves, so that they work when copied.
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { basename, join } from "node:path";
import { test } from "node:test";
import * as recipes from "../../../recipes/index.ts";
import * as sdk from "../../../sdk/index.ts";
import { examplesIn } from "../../support/examples.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { compile } from "./compile.ts";

/** Declarations that examples may use in addition to the package's exports. */
const declarationsByModule = {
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
import * as sdk from "quorate-client";
import * as recipes from "quorate-client";
import { z } from "zod";
declare const client: sdk.Client;
declare function work(options: { signal: AbortSignal }): Promise<void>;`;

/** Wraps an example in a module. The body goes into a function so that it can shadow the predeclared names. */
function moduleOf(declarations: string, example: string): string {
  const lines = example.split("\n");
  const imports = lines.filter((line) => line.startsWith("import "));
  const body = lines.filter((line) => !line.startsWith("import "));
  const namesOf = (exported: object): string =>
    Object.keys(exported)
      .filter((name) => !imports.some((line) => line.split(/\W+/).includes(name)))
      .join(", ");
  const given = `const { ${namesOf(sdk)} } = sdk;\nconst { ${namesOf(recipes)} } = recipes;`;
  return [
    ...imports,
    preamble,
    given,
    declarations,
    "export async function example(): Promise<void> {",
    ...body,
    "}",
  ].join("\n");
}

test("docstring examples compile", () => {
  const sources = new Map<string, string>();
  for (const [moduleName, declarations] of Object.entries(declarationsByModule)) {
    const dir = join(repositoryRoot, moduleName);
    const names = readdirSync(dir, { encoding: "utf8", recursive: true }).filter(
      (name) => name.endsWith(".ts") && !name.startsWith("examples"),
    );
    const examples = names.flatMap((name) =>
      examplesIn(readFileSync(join(dir, name), "utf8")).map((code) => ({ name: basename(name, ".ts"), code })),
    );
    assert(examples.length >= 10, `${examples.length} examples found in ${moduleName}`);
    for (const [index, { name, code }] of examples.entries()) {
      sources.set(`${moduleName}-${name}-${index}.ts`, moduleOf(declarations, code));
    }
  }
  using compiled = compile(sources, { noUnusedLocals: false, noUnusedParameters: false });
  assert.equal(compiled.errors, "");
});
