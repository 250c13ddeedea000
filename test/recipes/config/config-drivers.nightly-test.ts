// Passes settings to real database drivers, which modify their `ssl` options: pg makes `key` non-enumerable, and mysql2
// sets `rejectUnauthorized`.
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { join } from "node:path";
import { test } from "node:test";
import { z } from "zod";
import { clusterSource, defaultsSource, loadConfig } from "../../../recipes/index.ts";
import { connect } from "../../../sdk/index.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import { installPackages } from "../../support/npm-packages.ts";
import { pgPackage } from "../../support/postgres.ts";
import { waitFor } from "../../support/wait.ts";

const require = createRequire(join(await installPackages([pgPackage, "mysql2@3.27.0"]), "main.js"));
const pg = require("pg");
const mysql = require("mysql2");

const schema = z.object({
  limit: z.number(),
  db: z.object({ host: z.string(), ssl: z.object({ ca: z.array(z.string()), key: z.string() }) }),
});
const defaults = { limit: 0, db: { host: "db", ssl: { ca: ["ca"], key: "key-0" } } };

/** Each returns the key that the driver would connect with. None opens a connection. */
const drivers: Record<string, (db: object) => string> = {
  "pg.Pool": (db) => new pg.Pool(db).options.ssl.key,
  "pg.Client": (db) => new pg.Client(db).ssl.key,
  "mysql2.createPool": (db) => mysql.createPool(db).config.connectionConfig.ssl.key,
};

for (const [name, open] of Object.entries(drivers)) {
  test(`${name} accepts ssl options, and neither hides nor causes a change`, async () => {
    await using server = await startTestServer();
    await using client = await connect(server.endpoint);
    const applied: string[] = [];
    await using config = await loadConfig({
      schema,
      sources: [defaultsSource(defaults), clusterSource(client, { prefix: "config/", required: false })],
      apply: (next) => void applied.push(open(next.db)),
    });
    assert.equal(open(config.current.db), "key-0");
    const changes: string[] = [];
    config.on("change", (next, _previous, { differences }) => {
      changes.push(`${differences.map(({ path }) => path)}: ${open(next.db)}`);
    });
    using db = config.select(({ db }) => db);
    assert.equal(open(db.current), "key-0");
    const selected: string[] = [];
    db.on("change", (next) => selected.push(open(next)));

    const writes = [
      ["db/ssl/key", "key-1"],
      ["limit", "1"],
      ["db/ssl/key", "key-2"],
    ] as const;
    for (const [index, [key, value]] of writes.entries()) {
      await client.kv.put(`config/${key}`, value);
      await waitFor(`${key} changes`, () => changes.length > index);
    }
    assert.deepEqual(applied, ["key-0", "key-1", "key-1", "key-2"]);
    assert.deepEqual(changes, ["db.ssl.key: key-1", "limit: key-1", "db.ssl.key: key-2"]);
    assert.deepEqual(selected, ["key-1", "key-2"]);
    assert.equal(open(config.current.db), "key-2");
  });
}
