// Runs the application of docs/guide/existing-applications.md on PostgreSQL, through a rolling deploy under load.
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { Registry } from "../../../recipes/index.ts";
import { connect } from "../../../sdk/index.ts";
import { findPostgres, pgPackage, requiresPostgres, startPostgres } from "../../support/postgres.ts";
import { launchNode, mustRun } from "../../support/process.ts";
import { quorateTarget } from "../../support/server-under-test.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { startLoad } from "../hosts/comparison.ts";
import { blockWith, createProject, runProject } from "./js-examples.ts";
import { guidePages } from "./pages.ts";

const name = "existing-applications.md";
const { text } = guidePages().find(({ path }) => path.endsWith(name))!;

test("the page has at most 1,500 words", () => assert(text.split(/\s+/).length <= 1500));

test("a rolling deploy fails no request and loses no deposit", requiresPostgres(), async (t) => {
  const cwd = await createProject(
    t,
    [pgPackage, "express@5.3.0", "config@5.0.1", "zod@4.7.4"],
    'import "./caller.js";',
  );
  const files = [...text.matchAll(/`([^`\n]+)`:\n\n```js(?:on)?\n(.*?)^```$/gms)];
  assert.equal(files.length, text.match(/^```js/gm)!.length, "every example is a file");
  for (const [, path = "", code = ""] of [...files, ["", "package.json", '{ "type": "module" }']]) {
    mkdirSync(dirname(join(cwd, path)), { recursive: true });
    writeFileSync(join(cwd, path), code);
  }
  await using postgres = await startPostgres(tempDir(t));
  const sql = async (query: string) =>
    (await mustRun(join(findPostgres()!, "psql"), [postgres.url, "-Atc", query])).stdout;
  await sql("CREATE TABLE accounts (id int PRIMARY KEY, balance int); INSERT INTO accounts VALUES (42, 0)");
  await sql(blockWith(name, "ALTER TABLE"));
  await using store = await quorateTarget().start();
  await using client = await connect(store.endpoint);
  const registry = new Registry(client);
  const env = { DATABASE_URL: postgres.url, QUORATECTL_ENDPOINTS: store.endpoint, HOST: "127.0.0.1", PORT: "0" };
  const start = async (count: number) => {
    const app = launchNode(["app.js"], { cwd, env: { ...process.env, ...env } });
    t.after(() => app.kill());
    await waitFor(
      "it registers",
      async () => !app.isRunning || (await registry.inspect("accounts")).length === count,
      60_000,
    );
    assert(app.isRunning, app.output);
    return app;
  };
  const old = [await start(1), await start(2)];
  assert.equal((await runProject(cwd, env)).stdout, "{ balance: 10 }\n");

  let deposits = 0;
  const stopLoad = startLoad(client, "http://accounts/42/deposits/1", () => deposits++);
  t.after(stopLoad);
  for (const app of old) {
    await start(3);
    app.signal("SIGTERM");
    assert.deepEqual([await app.closed, app.output], [[0, null], ""]);
  }
  assert.deepEqual(await stopLoad(), []);
  assert.notEqual(deposits, 0);
  assert.equal(Number(await sql("SELECT balance FROM accounts")), 10 + deposits);
  t.diagnostic(`${deposits} deposits`);

  await using fetch = registry.createFetch();
  const deposit = async () => (await fetch("http://accounts/42/deposits/60", { method: "POST" })).status;
  assert.equal(await deposit(), 200);
  const [key, value] = blockWith(name, "quorate put").trim().split(" ").slice(-2);
  await client.kv.put(key!, value!);
  await waitFor("the new limit applies", async () => (await deposit()) === 422);
});
