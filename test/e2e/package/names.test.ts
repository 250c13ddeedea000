// The bundler renames classes and functions, whose names appear in logs and stack traces.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { test } from "node:test";
import * as unbundled from "../../../recipes/everything.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import { clientPackageDir } from "../../support/built.ts";

const bundlePath = join(clientPackageDir, "index.js");
const packaged: typeof unbundled = createRequire(import.meta.url)(bundlePath);

test("every export of the packaged client keeps its name", () => {
  const namesOf = (module: object) => new Map(Object.entries(module).map(([key, value]) => [key, value.name]));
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

test("the bundle names no closure at run time, which would slow every call", () => {
  // A module that is initialized on first use assigns its renamed top-level variables, once.
  const nested = /^\t(?!\w+\$\d+ = ).*\b__name\(.*/gm;
  assert.deepEqual(readFileSync(bundlePath, "utf8").match(nested), null);
});
