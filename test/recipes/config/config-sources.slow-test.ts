// Tests of how loadConfig reads plain keys: several sources, ambiguous text, YAML and rejected credentials.
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import * as v from "valibot";
import { z } from "zod";
import {
  ConfigError,
  clusterSource,
  defaultsSource,
  envSource,
  fileSource,
  loadConfig,
} from "../../../recipes/index.ts";
import { op } from "../../../sdk/index.ts";
import { eachTarget as eachServer, rejection } from "../../sdk/harness.ts";
import { waitFor } from "../../support/wait.ts";
import { connectThroughProxy } from "../support.ts";

const dir = mkdtempSync(join(tmpdir(), "quorate-config-sources-"));
after(() => rmSync(dir, { recursive: true, force: true }));
const ignore = (): void => undefined;
const logger = { debug: ignore, info: ignore, warn: ignore, error: ignore };

test("text that looks like JSON is a string where the schema expects one", async () => {
  const variables = { A_PIN: "483920", A_FLAG: "true", A_NIL: "null", A_BLOB: '{"a":1}', A_PORT: "80" };
  const expected = { pin: "483920", flag: "true", nil: "null", blob: '{"a":1}', port: 80 };
  const strings = z.object({ pin: z.string(), flag: z.string(), nil: z.string(), blob: z.string(), port: z.number() });
  for (const schema of [
    strings,
    // A union reports its issue at the parent's path.
    z.union([strings, z.object({ other: z.number() })]),
    v.object({ pin: v.string(), flag: v.string(), nil: v.string(), blob: v.string(), port: v.number() }),
  ]) {
    await using config = await loadConfig({ schema, sources: [envSource({ prefix: "A_", variables })] });
    assert.deepEqual(config.current, expected);
  }
  const schema = z.object({ pin: z.string(), port: z.number().max(10) });
  const error = await rejection(loadConfig({ schema, sources: [envSource({ prefix: "A_", variables })] }));
  assert.match(error.message, /^port: Too big[^;]*$/);
});

test("file() reads YAML, and a syntax error does not quote the file", async () => {
  const path = join(dir, "app.yaml");
  const schema = z.object({ id: z.string(), pin: z.string(), ratio: z.number() });
  writeFileSync(path, "id: 12345678901234567890\npin: 007\nratio: 1.50\n");
  await using config = await loadConfig({ schema, sources: [fileSource(path)] });
  assert.deepEqual(config.current, { id: "12345678901234567890", pin: "007", ratio: 1.5 });
  for (const text of ['pin: "hunter2\nid: [', '{"pin": hunter2}']) {
    writeFileSync(path, text);
    assert.doesNotMatch((await rejection(config.reload())).message, /hunter2/);
  }
});

eachServer(
  (world) => {
    test("one transaction over two cluster sources is one change", async () => {
      const client = await world.connect();
      const [shared, own] = [world.prefix(), world.prefix()];
      const write = (n: number) =>
        client
          .txn()
          .then(op.put(`${shared}a`, `${n}`), op.put(own, `{"b": ${n}}`))
          .commit();
      await write(0);
      await using config = await loadConfig({
        schema: z.object({ a: z.number(), b: z.number() }),
        sources: [clusterSource(client, { prefix: shared }), clusterSource(client, { key: own })],
      });
      const seen: { a: number; b: number }[] = [];
      config.on("change", (next) => seen.push(next));
      for (let n = 1; n <= 50; n++) await write(n);
      await waitFor("the last change", () => config.current.a === 50 && config.current.b === 50);
      assert.deepEqual(
        seen.filter(({ a, b }) => a !== b),
        [],
      );
      const changed = new Promise((resolve) => config.once("change", (_, __, change) => resolve(change.source)));
      await client.kv.put(own, '{"b": 51}');
      assert.equal(await changed, `cluster ${own}`);
    });

    test("digits are accepted for a string, also from the lastGood file", async () => {
      await using proxied = await connectThroughProxy(world);
      const prefix = world.prefix();
      await proxied.client.kv.put(`${prefix}db/password`, "483920");
      const options = {
        schema: z.object({ db: z.object({ password: z.string() }) }),
        sources: [clusterSource(proxied.client, { prefix })],
        lastGood: join(dir, `${world.target.name}-digits.json`),
        logger,
      };
      await using live = await loadConfig({ ...options, timeout: "1m" });
      assert.equal(live.current.db.password, "483920");
      await proxied.proxy.refuse();
      await using cached = await loadConfig({ ...options, timeout: 1 });
      assert.deepEqual([cached.fallback?.kind, cached.current.db.password], ["lastGood", "483920"]);
    });

    test("a document has the same values in the lastGood file as in the cluster", async () => {
      const [client, key] = [await world.connect(), world.prefix()];
      const schema = z.object({
        a: z.string().catch("none"),
        b: z.array(z.string()).catch([]),
        c: z.array(z.number()),
      });
      const lastGood = join(dir, `${world.target.name}-document.json`);
      for (const text of ["a: null\nb: false\nc: 80", "{"]) {
        await client.kv.put(key, text);
        await using config = await loadConfig({
          schema,
          sources: [clusterSource(client, { key })],
          lastGood,
          logger,
          timeout: "1m",
        });
        assert.deepEqual(config.current, { a: "none", b: [], c: [80] });
      }
    });

    test("a key can hold a YAML document", async () => {
      const client = await world.connect();
      const prefix = world.prefix();
      await client.kv.put(`${prefix}db`, "# primary\nport: 5432\npassword: hunter2\n");
      const db = z.object({ port: z.number(), password: z.string() });
      await using whole = await loadConfig({
        schema: db,
        sources: [clusterSource(client, { key: `${prefix}db` })],
        logger,
      });
      await using part = await loadConfig({
        schema: z.object({ db }),
        sources: [clusterSource(client, { prefix })],
        logger,
      });
      const expected = { port: 5432, password: "hunter2" };
      assert.deepEqual([whole.current, part.current.db], [expected, expected]);
      await client.kv.put(`${prefix}db`, 'port: 1\npassword: "hunter3');
      await waitFor("the rejection", () => whole.rejection !== undefined);
      assert.doesNotMatch(whole.rejection!.error.message, /hunter3/);
    });

    test("rejected credentials fail the startup despite defaults and lastGood", async (t) => {
      const admin = await world.connect({ credentials: { username: "root", password: "root" } });
      const prefix = world.prefix();
      const schema = z.object({ port: z.number() });
      const lastGood = join(dir, `${world.target.name}-auth.json`);
      await (
        await loadConfig({
          schema,
          sources: [defaultsSource({ port: 1 }), clusterSource(admin, { prefix, required: false })],
          lastGood,
        })
      ).close();
      await admin.auth.users.add("root", "root");
      await admin.auth.users.grantRole("root", "root");
      await admin.auth.users.add("app", "app");
      await admin.auth.enable();
      t.after(() => admin.auth.disable());
      for (const [login, cause] of [
        [{ credentials: { username: "app", password: "wrong" } }, /authentication failed/],
        [{ credentials: { username: "app", password: "app" } }, /permission denied/],
        [{}, /user name is empty/],
      ] as const) {
        await using client = await world.connect({ ...login, lazy: true });
        for (const cache of [{}, { lastGood }]) {
          const sources = [defaultsSource({ port: 1 }), clusterSource(client, { prefix, required: false })];
          const error = await rejection(loadConfig({ schema, sources, logger, timeout: "1m", ...cache }));
          assert(error instanceof ConfigError && error.code === "CONFIG_UNAVAILABLE", String(error));
          assert.match(error.message, cause);
        }
      }
    });
  },
  { args: ["--bcrypt-cost=4"] },
);
