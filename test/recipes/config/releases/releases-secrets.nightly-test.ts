// Tests that a known secret never becomes plain text by accident, and that all clients agree on its ciphertext.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { inspect } from "node:util";
import { z } from "zod";
import { ReleaseKeys } from "../../../../recipes/config/releases/release-layout.ts";
import { ConfigReleases, type ConfigTree, generateEncryptionKey } from "../../../../recipes/index.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { waitFor } from "../../../support/wait.ts";
import { eachTarget } from "../../support.ts";
import { assertFails, schemaFor, silent, startInstance, startWith, waitForStatus } from "./releases-support.ts";

const anything = z.looseObject({});
const secrets = ["db.password"];
const db = { password: "hunter2/first" };

eachTarget((world) => {
  async function setUp() {
    const [client, encryptionKeys, name] = [await world.connect(), [generateEncryptionKey()], `${world.prefix()}shop`];
    const assertHidden = async (prefix = `${name}/`): Promise<void> =>
      assert.doesNotMatch((await client.kv.list({ prefix })).items.map(({ value }) => value).join(), /hunter2/);
    const [shop, keyless] = [new ConfigReleases(client, name, { encryptionKeys }), new ConfigReleases(client, name)];
    return { client, encryptionKeys, name, shop, keyless, assertHidden };
  }

  test("a secret path outlives a withdrawn canary, its removal and the history", async () => {
    const { client, encryptionKeys, name, shop, keyless, assertHidden } = await setUp();
    await using _a = await startInstance(client, name, "a", { encryptionKeys });
    await shop.publish({ n: 1 }, { maxHistory: 2 });
    const canary = { canary: { percent: 100 }, wait: true, secrets: [...secrets, "peers.*.token"] };
    assert.equal((await shop.publish({ db, peers: [{ token: "t" }], breaks: "a" }, canary)).state, "rolledBack");
    for (const n of [2, 3, 4]) await shop.publish({ n });
    assert.equal(await shop.get({ version: 2 }), undefined);
    const corrected = { db: { password: "hunter2/second" }, peers: { east: { token: "hunter2/third" } } };
    await assertFails(keyless.publish(corrected, { force: true }), "CONFIG_INVALID", /db.password: failed to encrypt/);
    assert.doesNotMatch(JSON.stringify(await keyless.diff(corrected)), /hunter2/);
    await assertFails(shop.publish({ login: db.password }), "CONFIG_INVALID", /login: .* the secret db.password/);
    await shop.publish(corrected);
    assert.deepEqual((await shop.get())?.secrets, ["db.password", "peers.east.token"]);
    await assertHidden();
  });

  // Keeping the new password could send it to the old host, and the old one may have leaked.
  test("a rollback past a password change needs a decision, even with force", async () => {
    const { shop, keyless, assertHidden } = await setUp();
    const revealed = async () => (await shop.get({ secretFormat: "decrypted" }))?.values;
    const changed = { password: "hunter2/second" };
    await shop.publish({ n: 1, db, token: "hunter2/revoked" }, { secrets: [...secrets, "token"] });
    await shop.publish({ n: 2, db: changed });
    for (const publisher of [shop, keyless]) {
      await assertFails(publisher.rollback({ force: true }), "CONFIG_INVALID", /db.password: .*changed.*token: /);
    }
    await keyless.rollback({ keepSecrets: ["*"] });
    assert.deepEqual(await revealed(), { n: 1, db: changed });
    await shop.rollback({ to: 1, keepSecrets: ["*"], restoreSecrets: secrets });
    assert.deepEqual(await revealed(), { n: 1, db });
    await assertHidden();
  });

  test("a stale file does not bring back an old password", async () => {
    const { shop, keyless } = await setUp();
    await shop.publish({ db }, { secrets });
    const stale = (await shop.get({ secretFormat: "encrypted" }))!.values;
    await shop.set({ "db.password": "hunter2/second" });
    const expected = /db.password: the secret had this value in version 1/;
    await assertFails(shop.publish({ n: 1, db }, { force: true }), "CONFIG_INVALID", expected);
    await assertFails(keyless.publish(stale), "CONFIG_INVALID", expected);
    await shop.publish({ db }, { restoreSecrets: secrets });
  });

  test("a stale file does not bring back a secret that was removed or renamed", async () => {
    const { shop } = await setUp();
    const expected = /db.password: the secret had this value in version \d+, and has been removed/;
    const assertStale = () => assertFails(shop.publish({ db }), "CONFIG_INVALID", expected);
    await shop.publish({ n: 1 });
    for (const _ of [1, 2]) {
      await shop.publish({ db }, { secrets });
      await shop.rollback();
    }
    await shop.publish({ db });
    await shop.unset(["db"], { force: true });
    await assertStale();
    await shop.rollback({ keepSecrets: ["*"], force: true });
    await assertStale();
    await shop.publish({ db }, { restoreSecrets: secrets });
    await shop.publish({ login: db.password }, { secrets: ["login"] });
    await shop.publish({ db });
    await shop.publish({ login: "hunter2/second" });
    await assertStale();
  });

  test("a rollback does not let a stale file bring back an old password", async () => {
    const { client, encryptionKeys, name, shop } = await setUp();
    await using _a = await startInstance(client, name, "a", { encryptionKeys });
    const assertStale = (password: string) =>
      assertFails(shop.publish({ db: { password } }), "CONFIG_INVALID", /db.password: the secret had this value/);
    await shop.publish({ db }, { secrets });
    await shop.publish({ db, n: 1 }, { canary: { percent: 100 } });
    await shop.rollback();
    await shop.set({ "db.password": "hunter2/second" });
    await assertStale(db.password);
    await shop.set({ "db.password": "hunter2/third" }, { canary: { percent: 100 } });
    await shop.rollback();
    await shop.set({ "db.password": "hunter2/third" });
    await shop.rollback({ to: 1, keepSecrets: secrets });
    await assertStale(db.password);
    await assertStale("hunter2/second");
  });

  test("a deletion removes the values of secrets, and their paths stay secret", async () => {
    const { client, name, shop } = await setUp();
    const values = { db, "a.example.com": { token: "hunter2/token" }, "*": "hunter2/star", open: "visible" };
    await shop.publish(values, { secrets: [...secrets, '"a.example.com".token', '"*"'] });
    await shop.delete();
    const stored = async (): Promise<string> =>
      (await client.kv.list({ prefix: `${name}/` })).items.map(({ value }) => value).join();
    const patterns = ['"*"', "db.password", '"a.example.com".token'];
    assert.deepEqual(JSON.parse(await stored()), { version: 0, patterns, secrets: [] });
    await shop.publish(values);
    assert.doesNotMatch(await stored(), /hunter2/);
    assert.match(await stored(), /visible/);
  });

  test("a restart with a required source after a deletion starts with the values of the lastGood file", async (t) => {
    const { client, encryptionKeys, name, shop } = await setUp();
    const lastGood = join(tempDir(t), "cache");
    const warnings: string[] = [];
    const logger = { ...silent, warn: (_: object, message: string) => void warnings.push(message) };
    const start = () => startWith(anything, client, name, { encryptionKeys, required: true }, { lastGood, logger });
    await shop.publish({ db }, { secrets });
    await (await start()).close();
    await shop.delete();
    await (await start()).close();
    await using config = await start();
    assert.deepEqual(config.current["db"], db);
    assert.equal(warnings.filter((text) => /last good configuration.*the source is required/.test(text)).length, 2);
    assert.doesNotMatch(readFileSync(lastGood, "utf8"), /hunter2/);
    assert.equal((await shop.publish({ n: 2 }, { wait: true })).state, "released");
    assert.deepEqual([config.current["db"], config.current["n"]], [undefined, 2]);
  });

  test("a first release that was rolled back does not return from the lastGood file", async (t) => {
    const { client, name, shop } = await setUp();
    const lastGood = join(tempDir(t), "cache");
    const start = () => startWith(anything, client, name, {}, { lastGood, logger: silent });
    {
      await using _config = await start();
      await shop.publish({ n: 1 });
      await waitFor("the release is saved", () => readFileSync(lastGood, "utf8").includes('"n": 1'));
    }
    await client.kv.put(new ReleaseKeys(name).failure(1), "b failed");
    await using config = await start();
    assert.equal(config.current["n"], undefined);
  });

  test("a promotion that the instances cannot roll back has a warning", async () => {
    const { client, encryptionKeys, name, shop } = await setUp();
    await using _a = await startInstance(client, name, "a", { encryptionKeys });
    await shop.publish({ db });
    await shop.publish({ db }, { secrets, canary: { percent: 100 }, wait: true, autoPromote: false });
    assert.match((await shop.promote()).warnings?.[0]?.message ?? "", /is not rolled back if an instance rejects it/);
  });

  test("an application cannot bring back a secret that was replaced without wait", async () => {
    const { client, encryptionKeys, name, shop } = await setUp();
    const passwordAfterFailureOf = async (version: number): Promise<unknown> => {
      await client.kv.put(new ReleaseKeys(name).failure(version), "a failed");
      return (await shop.get({ secretFormat: "decrypted" }))?.values["password"];
    };
    await shop.publish({ password: "first" }, { secrets: ["password"] });
    await using _a = await startInstance(client, name, "a", { encryptionKeys });
    const published = await shop.publish({ password: "second" });
    assert.equal(await passwordAfterFailureOf(2), "second");
    await shop.publish(
      { password: "third" },
      { canary: { percent: 100 }, bakeTime: 0, wait: true, autoPromote: false },
    );
    const promoted = await shop.promote();
    assert.equal(await passwordAfterFailureOf(3), "third");
    for (const { warnings } of [published, promoted]) assert.match(JSON.stringify(warnings), /is not rolled back/);

    const interruption = new AbortController();
    const interrupted = { wait: true, bakeTime: "1m", signal: interruption.signal } as const;
    await assert.rejects(
      shop.publish({ password: "fourth" }, { ...interrupted, onProgress: () => interruption.abort() }),
    );
    assert.equal(await passwordAfterFailureOf(4), "third");
    assert.match((await shop.status()).summary, /the secret password is live again/);
    await shop.publish({ password: "***", n: 1 });
    assert.equal(await passwordAfterFailureOf(5), "third");
    assert.equal((await shop.get())?.version, 3);
  });

  // It has no caller that could decide about each secret, so it restores all of them.
  test("an automatic return to earlier values names the old secrets that it makes live", async () => {
    const { client, encryptionKeys, name, shop } = await setUp();
    await shop.publish({ db }, { secrets });
    await using _a = await startInstance(client, name, "a", { encryptionKeys });
    const [next, expected] = [{ db: { password: "hunter2/second" } }, /the secret db.password is live again/];
    assert.match((await shop.publish({ ...next, breaks: "a" }, { wait: true })).reason!, expected);
    await shop.publish({ ...next, breaks: "b" }, { wait: true });
    const warnings: string[] = [];
    const logger = { ...silent, warn: (_: object, message: string) => void warnings.push(message) };
    await using _b = await startWith(schemaFor("b"), client, name, { encryptionKeys }, { logger });
    assert.match(warnings.join(), expected);
  });

  // A publisher without keys recognizes a secret only by name. Stored hashes would let readers guess passwords offline.
  test("a secret that is moved, renamed or embedded is rejected, even by force, and masked", async () => {
    const { shop, keyless, assertHidden } = await setUp();
    const kept = { db: { password: "***" }, peers: [{ token: "***" }] };
    await shop.publish({ db, peers: [{ token: "token-a" }] }, { secrets: [...secrets, "peers.0.token"] });
    const cases: readonly (readonly [ConfigReleases, ConfigTree, string])[] = [
      [shop, { ...kept, copy: db.password }, "copy"],
      [shop, { ...kept, url: `postgres://shop:${encodeURIComponent(db.password)}@db` }, "url"],
      [shop, { ...kept, db: {}, database: { password: "hunter2/changed" } }, "database.password"],
      [shop, { ...kept, db: { pass: "hunter2/changed" } }, "db.pass"],
      [keyless, { ...kept, db: {}, sql: { login: db.password } }, "sql.login"],
      [keyless, { ...kept, DB_PASSWORD: db.password }, "DB_PASSWORD"],
      [keyless, { ...kept, peers: [...kept.peers, { token: "hunter2/other" }] }, "peers.1.token"],
    ];
    for (const [publisher, values, path] of cases) {
      const expected = new RegExp(`shop: ${path}: the value may be, or contain, the secret[^;]*;[^;]*$`);
      const error = await assertFails(publisher.publish(values, { force: true }), "CONFIG_INVALID", expected);
      assert.doesNotMatch(inspect([error, await publisher.diff(values)], { depth: null }), /hunter2/);
    }
    await keyless.publish({ ...kept, region: "eu" });
    await shop.publish({ sql: { login: db.password, user: "shop" } }, { secrets: ["sql.login"] });
    await assertHidden();
  });

  test("a secret that moves to a path which already has a value is rejected", async () => {
    const { shop, keyless, assertHidden } = await setUp();
    const others = { url: "postgres://db", database: { password: "" } };
    await shop.publish({ db, ...others }, { secrets });
    const url = `postgres://shop:${db.password}@db`;
    await assertFails(keyless.publish({ ...others, url }), "CONFIG_INVALID", /shop: url: the value may be/);
    await assertFails(keyless.publish({ ...others, db: url }), "CONFIG_INVALID", /shop: db: the value may be/);
    const filled = { ...others, database: { password: "hunter2/changed" } };
    await assertFails(shop.publish(filled), "CONFIG_INVALID", /shop: database.password: the value may be/);
    await keyless.publish({ ...others, db: { password: "***" }, url: "postgres://replica" });
    await shop.publish({ ...others, url: "postgres://other" });
    await assertHidden();
  });

  test("plainText stores a secret unencrypted and forgets it, or fails if it cannot take effect", async () => {
    const { shop, keyless } = await setUp();
    await shop.publish({ db }, { secrets });
    const plainText = secrets;
    await assertFails(keyless.publish({ db: { password: "***" } }, { plainText }), "CONFIG_INVALID", /stays encrypted/);
    await assertFails(shop.publish({ db }, { plainText, secrets }), "CONFIG_INVALID", /stays encrypted/);
    await assertFails(shop.publish({ db }, { plainText: ["db.pasword"] }), "CONFIG_INVALID", /matches no value/);
    await keyless.publish({ db }, { plainText });
    await keyless.publish({ db, n: 1 });
    assert.deepEqual((await keyless.get())?.values, { db, n: 1 });
  });

  test("a rollback encrypts what has become a secret since, also under its old path", async () => {
    const { client, encryptionKeys, name, shop, keyless, assertHidden } = await setUp();
    const old = { db, login: "hunter2/second" };
    await shop.publish(old);
    await using config = await startWith(anything, client, name, { encryptionKeys });
    await shop.publish({ db, token: old.login }, { secrets: [...secrets, "token"] });
    await assertHidden(`${name}/current`);
    assert.doesNotMatch(JSON.stringify([await shop.diff(1), await shop.diff(2, { from: 1 })]), /hunter2/);
    // Without keys, the secrets cannot be compared.
    const restoreSecrets = ["*"];
    const forced = keyless.rollback({ force: true, restoreSecrets });
    await assertFails(forced, "CONFIG_INVALID", /db.password: failed to encrypt.*plainText/);
    await shop.rollback({ wait: true });
    assert.deepEqual([(await shop.get())?.secrets, config.current], [["db.password", "login"], old]);
    await assertHidden(`${name}/current`);
    await keyless.rollback({ to: 1, plainText: ["db", "login"], restoreSecrets });
    assert.deepEqual((await keyless.get())?.values, old);
  });

  test("an automatic rollback encrypts too, and fails without keys", async () => {
    const { client, encryptionKeys, name, shop, keyless, assertHidden } = await setUp();
    await shop.publish({ db });
    await using _a = await startInstance(client, name, "a", { encryptionKeys });
    await using _b = await startInstance(client, name, "b", { encryptionKeys });
    await shop.publish({ db, breaks: "b" }, { secrets, canary: { instances: ["a"] }, bakeTime: 0 });
    await assertFails(keyless.finish(), "CONFIG_INVALID", /is still stable.*b rejected it.*db.password: failed to enc/);
    assert.equal((await shop.status()).rollout?.verdict, "failed");
    await assertHidden(`${name}/current`);
    assert.deepEqual([(await shop.finish()).state, (await shop.get())?.secrets], ["rolledBack", secrets]);
    await assertHidden(`${name}/current`);
  });

  test("an automatic rollback encrypts even if an instance lacks the key, and says so", async () => {
    const { client, name, shop, assertHidden } = await setUp();
    await shop.publish({ db });
    await using config = await startWith(anything, client, name);
    const { state, reason = "" } = await shop.publish({ db, n: 1 }, { secrets, force: true, wait: true });
    await assertHidden(`${name}/current`);
    assert.deepEqual([state, config.current], ["rolledBack", { db }]);
    assert.match(reason, /cannot decrypt db.password.*roll back to version 1 with `plainText`/);
    await shop.rollback({ to: 1, plainText: secrets, wait: true });
    assert.equal((await shop.status()).instances[0]?.state, "applied");
  });

  test("a secret stays masked when the schema moves it or a message escapes it", async () => {
    const { client, encryptionKeys, name, shop } = await setUp();
    const password = 'hunter2"\\/';
    await shop.publish({ db: { password } }, { secrets });
    const schema = z
      .object({ db: z.object({ password: z.string() }), isBad: z.boolean().optional() })
      .transform((values) => ({ url: `db://${encodeURIComponent(values.db.password)}`, isBad: values.isBad }));
    const apply = (next: z.infer<typeof schema>): void => assert(!next.isBad, JSON.stringify([password, next.url]));
    await using config = await startWith(schema, client, name, { encryptionKeys }, { apply });
    const { reason } = await shop.publish({ db: { password }, isBad: true }, { wait: true });
    assert.match(reason ?? "", /rejected it: `apply` failed: \["\*\*\*","\*\*\*"\]/);
    assert.equal(JSON.stringify(config), '{"url":"***"}');
  });

  test("the history restores the known secrets after their key was deleted", async () => {
    const { client, name, shop, keyless } = await setUp();
    await shop.publish({ db }, { secrets });
    // More than one page of the history.
    for (let n = 0; n < 17; n++) await shop.publish({ n });
    await shop.publish({ token: "hunter2/token" }, { secrets: ["token"] });
    await shop.publish({ n: 0 });
    await client.kv.delete(`${name}/known-secrets`);
    await assertFails(keyless.publish({ db }), "CONFIG_INVALID", /db.password: failed to encrypt/);
    await assertFails(keyless.publish({ token: "other" }), "CONFIG_INVALID", /token: failed to encrypt/);
  });

  test("a secret is bound to the absolute name, whichever client has the namespace", async (t) => {
    const { client, encryptionKeys, name, shop } = await setUp();
    const [inside, other] = [name.slice(0, -"shop".length), world.prefix()];
    const [app, otherApp] = [await world.connect({ namespace: inside }), await world.connect({ namespace: other })];
    const lastGood = join(tempDir(t), "cache");
    await shop.publish({ db }, { secrets });
    await using config = await startWith(anything, app, "shop", { encryptionKeys }, { lastGood });
    assert.deepEqual(config.current, { db });
    const changed = { db: { password: "hunter2/second" } };
    await new ConfigReleases(app, "shop", { encryptionKeys }).publish(changed);
    await waitForStatus(shop, ({ instances }) => instances[0]?.version === 2);
    assert.deepEqual((await shop.get({ secretFormat: "decrypted" }))?.values, changed);
    assert.equal((await shop.publish(changed)).state, "unchanged");
    assert.doesNotMatch(readFileSync(lastGood, "utf8"), /hunter2/);

    await client.kv.put(`${other}shop/current`, (await client.kv.get(`${name}/current`))!.value);
    const copied = startWith(anything, otherApp, "shop", { encryptionKeys }, { lastGood });
    await assertFails(copied, "CONFIG_INVALID", /^releases shop: db.password: .* another path or configuration [^;]*$/);
  });
});
