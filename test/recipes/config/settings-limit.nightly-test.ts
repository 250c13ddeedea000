// Every source accepts the stated number of settings, and names the limit beyond it.
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { z } from "zod";
import { countJsonValues } from "../../../recipes/config/document-limits.ts";
import {
  ConfigReleases,
  type ConfigSource,
  clusterSource,
  defaultsSource,
  envSource,
  fileSource,
  loadConfig,
} from "../../../recipes/index.ts";
import { connect, op } from "../../../sdk/index.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import { fc } from "../../support/fast-check.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { mustRun } from "../../support/process.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";
import { silent } from "./releases/releases-support.ts";

const tooMany = /more than 250000 settings/;
const schema = z.object({ a: z.array(z.number()) });
const load = (source: ConfigSource) =>
  loadConfig({ schema, sources: [source], logger: silent, timeout: "1m" }).then((config) => config.close());
const deepNames = (count: number, separator: string): string[] =>
  Array.from({ length: count }, (_, index) => `N${index}${`${separator}A`.repeat(98)}`);

test("the values of a JSON text are counted without parsing it", async () => {
  const countOf = (value: unknown): number =>
    typeof value === "object" && value !== null
      ? Object.values(value).reduce((sum, one) => sum + 1 + countOf(one), 0)
      : 0;
  const text = fc.string({ unit: fc.constantFrom(...'"\\[{]},a') });
  const property = fc.property(fc.jsonValue(), text, fc.nat(1), (inner, name, indent) => {
    const value = { [name]: [name, inner] };
    return countJsonValues(JSON.stringify(value, null, indent)) === countOf(value);
  });
  await fc.assert(property, { numRuns: 500 });
});

test("each source and publisher refuses too many settings", async (t) => {
  await using server = await startTestServer();
  await using client = await connect(server.endpoint);
  const dir = tempDir(t);
  const fileWith = (name: string, text: string): string => {
    writeFileSync(join(dir, name), text);
    return join(dir, name);
  };
  const values = { a: new Array<number>(250_000).fill(0) };
  const [json, list] = [JSON.stringify(values), JSON.stringify(values.a)];
  const aliases = `b: &b [${"0,".repeat(5000)}0]\na: [${"*b,".repeat(60)}0]`;
  mkdirSync(join(dir, "secrets"));
  fileWith("secrets/a", list);
  await client.kv.put("document", json);
  await client.kv.put("list/a", list);
  for (const names = deepNames(2600, "/"); names.length > 0;) {
    const puts = names.splice(0, 100).map((name) => op.put(`deep/${name}`, "1"));
    await client
      .txn()
      .then(...puts)
      .commit();
  }
  const sources = {
    "deep variables": envSource({
      prefix: "",
      variables: Object.fromEntries(deepNames(2600, "__").map((name) => [name, "1"])),
    }),
    "a list with commas": envSource({ prefix: "", variables: { A: values.a.join() } }),
    "deep lines": fileSource(fileWith("deep.env", `${deepNames(8000, "__").join("=1\n")}=1\n`)),
    "many lines": fileSource(fileWith("many.env", "A=1\n".repeat(250_001))),
    "a directory": fileSource(join(dir, "secrets")),
    JSON: fileSource(fileWith("json", json)),
    YAML: fileSource(fileWith("yaml", `a: [${values.a},0]`)),
    "YAML aliases": fileSource(fileWith("aliases", aliases)),
    "another format": fileSource(join(dir, "json"), { parse: JSON.parse }),
    "a document in a key": clusterSource(client, { key: "document" }),
    "a list in a key": clusterSource(client, { prefix: "list/" }),
    "deep keys": clusterSource(client, { prefix: "deep/" }),
  };
  for (const [title, source] of Object.entries(sources)) await assert.rejects(load(source), tooMany, title);
  assert.throws(() => defaultsSource(values), tooMany);
  await assert.rejects(new ConfigReleases(client, "shop").publish(values), tooMany);
  for (const args of [
    ["publish", "shop", join(dir, "json"), "--create"],
    ["exec", "deep/", "--source=prefix", "--", process.execPath, "--version"],
  ])
    assert.match((await runInProcess([`--endpoints=${server.endpoint}`, "config", ...args])).stderr, tooMany);
  await load(fileSource(fileWith("json", JSON.stringify({ a: values.a.slice(1) }))));
});

test("the deepest names within the limit fit into a heap of 512 MiB", async (t) => {
  const path = join(tempDir(t), ".env");
  writeFileSync(path, `PORT=1\n${deepNames(2525, "__").join("=1\n")}=1\n`);
  const program = `
    import { z } from "zod";
    import { fileSource, loadConfig } from ${JSON.stringify(new URL("../../../recipes/index.ts", import.meta.url))};
    const config = await loadConfig({ schema: z.object({ port: z.number() }), sources: [fileSource(process.argv[1])] });
    console.log(config.current.port);`;
  const args = ["--max-old-space-size=512", "--input-type=module", "--eval", program, path];
  assert.equal((await mustRun(process.execPath, args, { cwd: repositoryRoot })).stdout, "1\n");
});
