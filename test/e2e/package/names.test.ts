// The bundler renames classes and functions, whose names appear in logs and stack traces.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import * as unbundled from "../../../recipes/everything.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import { repositoryRoot } from "../../support/paths.ts";

const pathOf = (file: string): string => join(repositoryRoot, "dist/quorate-client", file);
const packaged: typeof unbundled = await import(pathToFileURL(pathOf("index.mjs")).href);

test("every export of the packaged client keeps its name", () => {
  const namesOf = (module: object) => Object.entries(module).map(([key, value]) => [key, value.name]);
  assert.deepEqual(namesOf(packaged), namesOf(unbundled));
});

test("classes that are exported only as types keep their names", async () => {
  await using server = await startTestServer();
  await using client = await packaged.connect({ endpoints: server.endpoint });
  const objects = [client, client.txn(), packaged.op.get("a"), await packaged.openSession(client)];
  assert.deepEqual(
    objects.map((object) => object.constructor.name),
    ["Client", "Txn", "Op", "Session"],
  );
});

test("the bundle names no closure at run time, and Node.js does not scan it for exports", async () => {
  assert(!readFileSync(pathOf("index.ts"), "utf8").includes("__name("));
  const [, imported] = /from "(.*)"/.exec(readFileSync(pathOf("index.mjs"), "utf8"))!;
  assert(!("connect" in (await import(pathToFileURL(pathOf(imported!)).href))));
});
