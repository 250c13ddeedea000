// Tests of what a publisher checks and protects: schemas, secrets and permissions.
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { inspect } from "node:util";
import * as v from "valibot";
import { z } from "zod";
import {
  ConfigReleases,
  type ConfigTree,
  defaultsSource,
  envSource,
  generateEncryptionKey,
  releaseSource,
  releaseVersions,
} from "../../../../recipes/index.ts";
import { eachTarget as eachServer } from "../../../sdk/harness.ts";
import { waitFor } from "../../../support/wait.ts";
import { connectThroughProxy, keysBelow } from "../../support.ts";
import { assertFails, silent, startInstance, startWith, waitForStatus } from "./releases-support.ts";

const dir = mkdtempSync(join(tmpdir(), "quorate-releases-"));
after(() => rmSync(dir, { recursive: true, force: true }));

const issuesOf = async (publisher: ConfigReleases, values: ConfigTree): Promise<string[]> =>
  (await publisher.diff(values)).issues.map(({ path, message }) => `${path}: ${message}`);

eachServer(
  (world) => {
    async function setUp(encryptionKeys?: readonly string[]) {
      const client = await world.connect();
      const name = `${world.prefix()}shop`;
      return { client, name, shop: new ConfigReleases(client, name, { encryptionKeys }) };
    }

    test("a secret pattern must match, covers names with dots, and applies to later releases", async () => {
      const { client, name, shop } = await setUp([generateEncryptionKey()]);
      const values = { "smtp.password": "hunter2", dbs: [{ password: "hunter3" }] };
      const typo = shop.publish(values, { secrets: ["smtp.pasword"], force: true });
      await assertFails(typo, "CONFIG_INVALID", /smtp\.pasword: the secret path matches no value/);
      await shop.publish(values, { secrets: ["smtp.password", "dbs.*.password"] });
      await shop.publish({ ...values, n: 1 });
      await shop.rollback();
      const grown = { ...values, dbs: [{ password: "hunter4" }, ...values.dbs] };
      assert.doesNotMatch(JSON.stringify(await shop.diff(grown)), /hunter/);
      await shop.publish(grown);
      assert.deepEqual((await shop.get())?.secrets, ['"smtp.password"', "dbs.0.password", "dbs.1.password"]);
      assert.doesNotMatch(String((await client.kv.get(`${name}/current`))?.value), /hunter/);
      assert.equal((await shop.publish(grown)).state, "unchanged");
    });

    test("a release without settings is published only by force", async () => {
      const { shop } = await setUp();
      await shop.publish({ db: "production" });
      for (const values of [{}, { db: {} }]) await assertFails(shop.publish(values), "CONFIG_INVALID", /no settings/);
      assert.equal((await shop.publish({}, { force: true })).version, 2);
    });

    test("a placeholder that stands for no secret is published only by force", async () => {
      const { shop } = await setUp([generateEncryptionKey()]);
      await shop.publish({ db: { password: "hunter2" } }, { secrets: ["db.password"] });
      const renamed = { database: (await shop.get())?.values["db"] };
      await assertFails(shop.publish(renamed), "CONFIG_INVALID", /database\.password: "\*\*\*" does not identify/);
      await shop.publish({ mask: "***" }, { force: true });
      assert.equal((await shop.publish({ mask: "***", n: 1 })).state, "released");
    });

    test("values that zod accepts are not rejected by its stricter export", async () => {
      const { client, name, shop } = await setUp();
      const list = z.preprocess((text) => String(text).split(","), z.array(z.string()));
      const lower = z
        .string()
        .toLowerCase()
        .regex(/^[a-z]+$/);
      const schema = z.object({ url: z.url(), time: z.iso.duration(), ip: z.ipv6(), list, lower }).partial();
      await using _instance = await startWith(schema, client, name);
      const values = { url: "https://host/{id}?a[]=1", time: "PT0.5S", ip: "::ffff:10.0.0.1", list: "a,b", lower: "A" };
      schema.parse(values);
      assert.deepEqual(await issuesOf(shop, values), []);
      const { issues } = await shop.diff({ url: "host/path", time: "5s", ip: "10.0.0.1", lower: 1 });
      assert.deepEqual(
        issues.map(({ path }) => path),
        ["url", "time", "ip", "lower"],
      );
    });

    test("a registered schema does not disclose its default values", async () => {
      const { client, name, shop } = await setUp();
      const schema = z.object({
        properties: z.object({ token: z.string().default("hunter2") }).prefault({ token: "hunter3" }),
        default: z.number().catch(48_392_017),
      });
      await using _instance = await startWith(schema, client, name);
      const [key] = await client.kv.keys({ prefix: `${name}/reports/schemas/` });
      assert.doesNotMatch(String((await client.kv.get(key!.key))?.value), /hunter|48392017/);
      assert.deepEqual(await issuesOf(shop, { default: "x" }), ["default: expected number, got string"]);
    });

    test("a release must satisfy every running version, or else the one that ran last", async () => {
      const { client, name, shop } = await setUp();
      await shop.publish({ port: 80, mode: "fast" });
      const old = await startWith(z.object({ port: z.number(), mode: z.enum(["fast"]) }), client, name, {
        instance: "old",
      });
      const next = await startWith(z.object({ port: z.number().max(100), mode: z.string() }), client, name, {
        instance: "new",
      });
      await assertFails(
        shop.publish({ port: 8080, mode: "safe" }),
        "CONFIG_INVALID",
        /port: 8080 is greater than 100 \(in the schema of new\); mode: does not match.* \(in the schema of old\)/,
      );
      await old.close();
      await shop.publish({ port: 80, mode: "safe" });
      assert.equal((await keysBelow(client, `${name}/reports/schemas/`)).length, 1);
      await next.close();
      await assertFails(
        shop.publish({ port: "80" }),
        "CONFIG_INVALID",
        /mode: required.*port: expected number, got string \(in the last/,
      );
      assert.equal((await shop.publish({ port: "80" }, { force: true })).version, 3);
    });

    test("a canary is validated again for a version that started after it", async () => {
      const { client, name, shop } = await setUp();
      await using _a = await startInstance(client, name, "a");
      await shop.publish({ n: 5 }, { canary: { percent: 1 }, bakeTime: 0 });
      await using _z = await startWith(z.object({ n: z.number().max(1).optional() }), client, name, { instance: "z" });
      assert.match((await shop.finish()).reason ?? "", /n: 5 is greater than 1/);
      // The one instance with another schema is found behind any number of others.
      const others = await Promise.all(["b", "c", "d"].map((id) => startInstance(client, name, id)));
      await assertFails(shop.publish({ n: 5 }), "CONFIG_INVALID", /in the schema of z/);
      await Promise.all(others.map((config) => config.close()));
    });

    // An instance registers only their paths, at which the publisher relaxes the schema.
    test("values of other sources are taken into account without being disclosed", async () => {
      const { client, name, shop } = await setUp();
      const pool = z.strictObject({ size: z.number(), idleMs: z.number() }).meta({ id: "Pool" });
      const schema = z.object({
        read: pool,
        write: pool,
        store: z.discriminatedUnion("kind", [
          z.object({ kind: z.literal("s3"), token: z.string(), bucket: z.string() }),
          z.object({ kind: z.literal("disk"), path: z.string() }),
        ]),
        since: z.coerce.date().optional(),
        region: z.string().regex(/^eu-/i).optional(),
      });
      const values = { read: { size: 1 }, write: { size: 1, idleMs: 1 }, store: { kind: "s3", bucket: "b" } };
      await shop.publish(values);
      const variables = { A_STORE__TOKEN: "hunter2" };
      const sources = [
        defaultsSource({ read: { size: 9, idleMs: 5 } }),
        releaseSource(client, name, { required: false }),
        envSource({ prefix: "A_", variables }),
      ];
      await using _config = await startWith(schema, client, name, {}, { sources });
      assert.deepEqual(await issuesOf(shop, { ...values, since: "2020-01-01", region: "EU-west" }), []);
      assert.deepEqual(await issuesOf(shop, { ...values, write: { size: 1 } }), ["write.idleMs: required"]);
      assert.deepEqual(await issuesOf(shop, { ...values, read: { size: "1", extra: 1 } }), [
        "read.size: expected number, got string",
        "read.extra: not allowed",
      ]);
      assert.deepEqual(await issuesOf(shop, { ...values, read: 1 }), ["read: expected object, got number"]);
      assert((await issuesOf(shop, { ...values, store: { kind: "s3" } })).includes("store.bucket: required"));
      assert.doesNotMatch(
        inspect((await client.kv.list({ prefix: name })).items, { maxStringLength: null }),
        /hunter2/,
      );
    });

    test("a schema without a JSON Schema export is reported, and can be given explicitly", async () => {
      const { client, name, shop } = await setUp();
      const schema = v.object({ n: v.optional(v.number()) });
      await using _a = await startWith(schema, client, name, { instance: "a" });
      assert.deepEqual([(await shop.status()).instances[0]?.hasSchema, await issuesOf(shop, { n: "" })], [false, []]);
      await using _b = await startWith(schema, client, name, { jsonSchema: { properties: { n: { type: "number" } } } });
      assert.deepEqual(await issuesOf(shop, { n: "" }), ["n: expected number, got string"]);
    });

    const secretSchema = z.object({
      db: z.object({ host: z.string(), password: z.string().min(8) }).optional(),
      note: z.string().optional(),
      peers: z.array(z.object({ host: z.string(), token: z.string() })).optional(),
    });

    test("a path stays secret after a rollback to a release that did not encrypt it", async () => {
      const { shop } = await setUp([generateEncryptionKey()]);
      await shop.publish({ n: 1 });
      await shop.publish({ n: 2, db: { password: "second" } }, { secrets: ["db.password"] });
      await shop.rollback();
      await shop.publish({ n: 3, db: { password: "third" } });
      assert.deepEqual((await shop.get())?.secrets, ["db.password"]);
    });

    test("secrets appear in plain text only in `current`", async () => {
      const encryptionKeys = [generateEncryptionKey()];
      const { client, name, shop } = await setUp(encryptionKeys);
      await using proxied = await connectThroughProxy(world);
      const lastGood = join(dir, `${world.target.name}.json`);
      const shown: unknown[] = [];
      const log = (...line: unknown[]): void => void shown.push(line);
      let password = "";
      const run = (): void => assert(password === "", `failed to log in with ${password}`);
      const schema = secretSchema.refine(({ note }) => note !== "bad", { error: ({ input }) => JSON.stringify(input) });
      const options = { lastGood, logger: { ...silent, info: log, warn: log } };
      const config = await startWith(
        schema,
        proxied.client,
        name,
        { encryptionKeys, check: { run, interval: 5 } },
        options,
      );
      config.on("change", (_next, _previous, change) => shown.push(change));
      const db = { host: "a", password: "hunter2-first" };
      shown.push(await shop.diff({ db }, { secrets: ["db.password"] }));
      await shop.publish({ db }, { secrets: ["db.password"], wait: true });
      assert.deepEqual(config.current.db, db);
      // The path stays encrypted without being named again.
      const changed = { db: { host: "a", password: "hunter2-second" } };
      assert.deepEqual((await shop.diff(changed)).differences, [{ path: "db.password", before: "***", after: "***" }]);
      assert.equal((await shop.publish({ db })).state, "unchanged");
      await shop.publish(changed, { wait: true });
      shown.push(
        await assertFails(
          shop.publish({ db: { host: "a", password: "hunter2" } }),
          "CONFIG_INVALID",
          /db.password: invalid value \(minLength\)/,
        ),
      );
      const rejected = await shop.publish({ ...changed, note: "bad" }, { wait: true });
      assert.match(rejected.reason ?? "", /"password":"\*\*\*"/);
      await waitFor("the rollback", () => releaseVersions(config)[name] === 4);
      password = changed.db.password;
      shown.push(await waitForStatus(shop, ({ instances }) => instances[0]?.reason === "failed to log in with ***"));
      shown.push(config, JSON.stringify(config), await shop.get(), await shop.diff(1), await shop.diff({}));
      shown.push((await client.kv.list({ prefix: name })).items);
      await config.close();
      shown.push(readFileSync(lastGood, "utf8"));
      assert.doesNotMatch(inspect(shown, { depth: null, maxStringLength: null }), /hunter2/);
      assert.deepEqual((await shop.get({ secretFormat: "decrypted" }))?.values, changed);
      await proxied.proxy.refuse();
      await using cached = await startWith(schema, proxied.client, name, { encryptionKeys }, { lastGood, timeout: 1 });
      assert.deepEqual([cached.current, cached.toJSON()], [changed, { db: { host: "a", password: "***" } }]);
    });

    test("a publisher without keys can keep secrets, but cannot set, move or read them", async () => {
      const encryptionKeys = [generateEncryptionKey()];
      const { client, name, shop } = await setUp(encryptionKeys);
      await using config = await startWith(
        secretSchema,
        client,
        name,
        { encryptionKeys },
        { secrets: ["db.password", "peers.*.token"] },
      );
      const peers = ["a", "b"].map((host) => ({ host, token: `token-${host}` }));
      await shop.publish({ db: { host: "a", password: "password" }, peers });
      const keyless = new ConfigReleases(client, name);
      const { values, secrets } = (await keyless.get())!;
      assert.deepEqual(secrets, ["db.password", "peers.0.token", "peers.1.token"]);
      await keyless.publish({ ...values, note: "edited" }, { wait: true });
      assert.deepEqual(config.current, { db: { host: "a", password: "password" }, peers, note: "edited" });
      assert.deepEqual(await issuesOf(keyless, { db: { host: 1, password: "***" } }), [
        "db.host: expected string, got number",
      ]);
      const reordered = { peers: (values["peers"] as unknown[]).toReversed() };
      await assertFails(shop.publish(reordered), "CONFIG_INVALID", /peers.0.token: "\*\*\*" does not identify/);
      const plain = { db: { host: "a", password: "password2" } };
      await assertFails(keyless.publish(plain, { force: true }), "CONFIG_INVALID", /failed to encrypt/);
      await assertFails(keyless.get({ secretFormat: "decrypted" }), "CONFIG_INVALID", /not in `encryptionKeys`/);

      const stored = (await keyless.get({ secretFormat: "encrypted" }))!.values as {
        db: { password: { $jwe: string } };
      };
      const moved = { note: stored.db.password };
      await assertFails(keyless.publish(moved, { force: true }), "CONFIG_INVALID", /note: .* another path/);
      const elsewhere = new ConfigReleases(client, `${name}2`, { encryptionKeys });
      await assertFails(elsewhere.publish(stored), "CONFIG_INVALID", /another path or configuration/);
      // Rewriting the header passes a publisher that cannot verify it, but not the instance.
      const [header, ...rest] = stored.db.password.$jwe.split(".");
      const forged = { ...JSON.parse(Buffer.from(header!, "base64url").toString()), path: ["note"] };
      const $jwe = [Buffer.from(JSON.stringify(forged)).toString("base64url"), ...rest].join(".");
      // The path now counts as a secret, so only a publisher with keys can restore its earlier value.
      await assertFails(keyless.publish({ note: { $jwe } }, { wait: true }), "CONFIG_INVALID", /rejected it: .*note/);
      assert.equal((await shop.finish()).state, "rolledBack");
      assert.equal(config.current.note, "edited");
    });

    test("keys are rotated without locking out a running instance", async () => {
      const [oldKey, newKey] = [generateEncryptionKey(), generateEncryptionKey()];
      const { client, name, shop } = await setUp([oldKey]);
      const values = { db: { host: "a", password: "password" } };
      await shop.publish(values, { secrets: ["db.password"] });
      await assertFails(
        startWith(secretSchema, client, name),
        "CONFIG_INVALID",
        /db.password: .*not in `encryptionKeys`/,
      );
      const stale = await startWith(secretSchema, client, name, { instance: "stale", encryptionKeys: [oldKey] });
      await using _both = await startWith(secretSchema, client, name, { encryptionKeys: [newKey, oldKey] });
      const rotating = new ConfigReleases(client, name, { encryptionKeys: [newKey, oldKey] });
      const masked = (await rotating.get())!.values;
      await assertFails(rotating.publish(masked), "CONFIG_INVALID", /is not in the `encryptionKeys` of stale/);
      await stale.close();
      assert.equal((await rotating.publish(masked)).state, "released");
      await using rotated = await startWith(secretSchema, client, name, { encryptionKeys: [newKey] });
      assert.deepEqual(rotated.current, values);
      await assertFails(
        new ConfigReleases(client, name).rollback({ restoreSecrets: ["*"] }),
        "CONFIG_INVALID",
        /is not in the `encryptionKeys`/,
      );
      await rotating.rollback({ wait: true });
      assert.deepEqual([releaseVersions(rotated)[name], rotated.current], [3, values]);
    });

    test("an application's role can follow and report, but cannot publish", async (t) => {
      const login = (username: string) => world.connect({ credentials: { username, password: username } });
      const root = await login("root");
      const name = `${world.prefix()}shop`;
      const grants = {
        root: [],
        app: [
          ["read", `${name}/current`],
          ["readwrite", { prefix: `${name}/reports/` }],
        ],
        reader: [["read", `${name}/current`]],
        publisher: [["readwrite", { prefix: `${name}/` }]],
      } as const;
      for (const [user, permissions] of Object.entries(grants)) {
        await root.auth.users.add(user, user);
        await root.auth.roles.add(user);
        for (const [type, keys] of permissions) await root.auth.roles.grantPermission(user, type, keys);
        await root.auth.users.grantRole(user, user);
      }
      await root.auth.enable();
      t.after(() => root.auth.disable());
      const app = await login("app");
      const shop = new ConfigReleases(await login("publisher"), name);
      await using config = await startInstance(app, name, "a");
      const warnings: string[] = [];
      const logger = { ...silent, warn: (_: object, text: string) => void warnings.push(text) };
      await using reader = await startWith(
        z.object({ n: z.number().default(0) }),
        await login("reader"),
        name,
        {},
        { logger },
      );
      assert.match(warnings.join(), /failed to write .*permission denied.*publishers do not see this instance/);
      const options = { canary: { percent: 1 }, bakeTime: 1, wait: true };
      assert.equal((await shop.publish({ n: 1 }, options)).state, "released");
      assert.equal((await shop.publish({ n: 2, breaks: "a" }, options)).state, "rolledBack");
      await waitFor("both run the release", () => config.current.n === 1 && reader.current.n === 1);
      await assertFails(new ConfigReleases(app, name).publish({ n: 3 }), "PERMISSION_DENIED", /permission denied/);
      await assertFails(app.kv.put(`${name}/current`, "{}"), "PERMISSION_DENIED", /permission denied/);
      // A malformed report does not block publishers.
      await app.kv.put(`${name}/reports/instances/junk`, '{"version": 1, "id": 5}');
      assert.equal((await shop.publish({ n: 3 }, { wait: true })).state, "released");
    });
  },
  { args: ["--bcrypt-cost=4"] },
);
