// Tests of changing single values, and of comparing and copying releases between environments.
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { ConfigReleases, type CopyOptions, generateEncryptionKey } from "../../../../recipes/index.ts";
import { eachTarget } from "../../support.ts";
import { assertFails, beforeWrite, startInstance, startWith, waitForStatus } from "./releases-support.ts";

const name = "shop";
const revealed = async (releases: ConfigReleases) => (await releases.get({ secretFormat: "decrypted" }))?.values;

eachTarget((world) => {
  async function environment() {
    const namespace = world.prefix();
    const client = await world.connect({ namespace });
    const encryptionKeys = [generateEncryptionKey()];
    const stored = async () => (await client.kv.list({ prefix: name })).items.map(({ value }) => value).join();
    const [shop, keyless] = [new ConfigReleases(client, name, { encryptionKeys }), new ConfigReleases(client, name)];
    return { namespace, client, encryptionKeys, stored, shop, keyless };
  }

  test("set and unset change only their paths, and reject a path that cannot take effect", async () => {
    const { shop } = await environment();
    await assertFails(shop.set({ n: 1 }, { create: false }), "NOT_FOUND", /it has no release/);
    await shop.set({ n: 1, hosts: ["a", "b"], log: { "file.name": "x" }, "db.old": true });
    await shop.set({ "hosts.1": "c", 'log."file.name"': "y", "db.pool.size": 5 });
    await shop.unset(["db.old"]);
    const values = { n: 1, hosts: ["a", "c"], log: { "file.name": "y" }, db: { pool: { size: 5 } } };
    const { message, values: found } = (await shop.get())!;
    assert.deepEqual([message, found], ["Unset db.old", values]);
    assert.equal((await shop.set({ n: 1 })).state, "unchanged");
    await assertFails(shop.set({ "n.x": 1 }), "CONFIG_INVALID", /n is not an object/);
    await assertFails(shop.set({ "hosts.2": "d" }), "CONFIG_INVALID", /no such element/);
    await assertFails(shop.unset(["hosts.0"]), "CONFIG_INVALID", /set the whole array/);
    await assertFails(shop.unset(["db.typo"], { force: true }), "CONFIG_INVALID", /no such value/);
    for (const invalid of [{}, { n: undefined }, { "a..b": 1 }, { "a.__proto__.b": 1 }, { db: {}, "db.x": 1 }]) {
      await assertFails(shop.set(invalid), "INVALID_ARGUMENT", /^invalid (path|value)/);
    }
    assert.equal((await shop.get())?.version, 3);
  });

  // A path is never resolved against the data, so it means the same in every release. The data only decides whether
  // `set` rejects it as ambiguous.
  test("a printed path can be set, and a path that lacks its quotes is rejected", async () => {
    const { shop } = await environment();
    const names = ["a.example.com", "*", "", 'x"\\y', "0]", "é \u007f"];
    const limitsOf = (value: number) => ({ limits: Object.fromEntries(names.map((key) => [key, value])) });
    await shop.publish(limitsOf(1));
    await assertFails(shop.set({ "limits.b.example.com": 3 }), "CONFIG_INVALID", /write 'limits."b.example.com"'/);
    await assertFails(shop.set({ "limits.a.example.com": 3 }), "CONFIG_INVALID", /write 'limits."a.example.com"'/);
    await assertFails(shop.set({ "hosts[0]": 3 }), "INVALID_ARGUMENT", /invalid path/);
    const { differences } = await shop.diff(limitsOf(2));
    await shop.set(Object.fromEntries(differences.map(({ path, after }) => [path, after])), {
      secrets: ['limits."*"'],
    });
    assert.deepEqual([await revealed(shop), (await shop.get())?.secrets], [limitsOf(2), ['limits."*"']]);
  });

  test("copy rejects a misspelled override, and an override can set null", async () => {
    const [staging, production] = [await environment(), await environment()];
    await staging.shop.publish({ mail: { host: "staging" }, proxy: "p", debug: true });
    const copy = (options: CopyOptions) => production.shop.copy(staging.shop, options);
    const misspelled = { overrides: { mail: { hots: "production" } } };
    await assertFails(copy(misspelled), "CONFIG_INVALID", /mail.hots: the override replaces no value/);
    await assertFails(copy({ unset: ["debgu"] }), "CONFIG_INVALID", /debgu: there is no such value/);
    await copy({ ...misspelled, force: true });
    const schema = z.looseObject({ mail: z.object({ host: z.string(), port: z.number().optional() }) });
    await using _a = await startWith(schema, production.client, name);
    await assertFails(copy(misspelled), "CONFIG_INVALID", /mail.hots: the override replaces no value/);
    await assertFails(copy({ overrides: { prxy: null } }), "CONFIG_INVALID", /prxy: the override replaces no value/);
    const overrides = { mail: { host: "production", port: 25 }, proxy: null };
    await copy({ overrides, unset: ["debug"] });
    assert.deepEqual(await revealed(production.shop), overrides);
  });

  test("copy rejects a misspelled override within a secret, without naming its keys", async () => {
    const [staging, production] = [await environment(), await environment()];
    await staging.shop.publish({ mail: { host: "staging", password: "shared" } }, { secrets: ["mail"] });
    const copy = (mail: { [name: string]: unknown }, force = false) =>
      production.shop.copy(staging.shop, { copySecrets: ["mail"], overrides: { mail }, force });
    await assertFails(copy({ hots: "production" }), "CONFIG_INVALID", /mail: the override replaces no value/);
    await copy({ host: "production", port: 25 }, true);
    await copy({ host: "production", port: 587 });
    assert.deepEqual(await revealed(production.shop), { mail: { host: "production", password: "shared", port: 587 } });
  });

  test("set is validated and rolled out, and never overwrites or inherits a concurrent release", async () => {
    const { namespace, client, shop } = await environment();
    await shop.publish({ n: 1 });
    await using _a = await startInstance(client, name, "a");
    await assertFails(shop.set({ n: "many" }), "CONFIG_INVALID", /n: .*the schema of a/);
    assert.equal((await shop.set({ breaks: "a" }, { canary: { percent: 1 }, wait: true })).state, "rolledBack");
    let other: Promise<unknown> | undefined;
    const slow = await world.connect({ namespace, ...beforeWrite(() => (other ??= shop.set({ n: 2 }))) });
    const racing = new ConfigReleases(slow, name);
    await assertFails(racing.set({ breaks: "nobody" }), "CONFLICT", /published version 3/);
    await racing.set({ breaks: "nobody" });
    assert.deepEqual(await revealed(shop), { n: 2, breaks: "nobody" });

    const stop = new AbortController();
    const options = { wait: true, bakeTime: "1h", signal: stop.signal, onProgress: () => stop.abort() } as const;
    await assert.rejects(shop.set({ n: 3 }, options));
    await assertFails(shop.unset(["breaks"]), "CONFLICT", /the rollout of version 5 is in progress/);
  });

  test("set keeps secrets without keys, and encrypts those that it changes", async () => {
    const { shop, keyless, stored } = await environment();
    await shop.set({ token: "hunter-1", db: { user: "u", password: "hunter-2" } }, { secrets: ["token", "db"] });
    await keyless.set({ n: 1 });
    await assertFails(keyless.set({ token: "hunter-3" }), "CONFIG_INVALID", /key is missing/);
    await assertFails(keyless.set({ "db.password": "hunter-3" }), "CONFIG_INVALID", /part of the secret db/);
    await assertFails(shop.set({ url: "x://hunter-1@y" }), "CONFIG_INVALID", /the secret token/);
    await assertFails(shop.set({ n: 2 }, { plainText: ["token"] }), "CONFIG_INVALID", /stays encrypted/);
    await shop.set({ token: "hunter-3", "db.password": "hunter-4" });
    assert.deepEqual(await revealed(shop), { token: "hunter-3", db: { user: "u", password: "hunter-4" }, n: 1 });
    assert.doesNotMatch(await stored(), /hunter/);
  });

  test("a secret is recognized at its former path and in an override, and is not encrypted with a foreign key", async () => {
    const [staging, production] = [await environment(), await environment()];
    await staging.shop.publish({ pass: "hunter2hunter2" });
    await staging.shop.publish({ password: "hunter2hunter2", url: "" }, { secrets: ["password"] });
    await production.shop.publish({ token: "hunter-t" }, { secrets: ["token"] });
    assert.doesNotMatch(JSON.stringify(await production.shop.diff(staging.shop, { version: 1 })), /hunter/);
    await assertFails(production.shop.copy(staging.shop, { version: 1 }), "CONFIG_INVALID", /no secret to keep/);
    const options = { copySecrets: ["password"], overrides: { url: "x://hunter2hunter2@y" } };
    const misconfigured = new ConfigReleases(production.client, name, { encryptionKeys: staging.encryptionKeys });
    await assertFails(misconfigured.copy(staging.shop, options), "CONFIG_INVALID", /decrypt none of the target's/);
    assert.doesNotMatch(JSON.stringify(await production.shop.diff(staging.shop, { copy: options })), /hunter/);
    await production.shop.copy(staging.shop, options);
    assert.doesNotMatch(await production.stored(), /hunter/);
  });

  test("copy objects to a release that an instance of the source rejects", async () => {
    const [staging, production] = [await environment(), await environment()];
    await staging.shop.publish({ n: 1 });
    await staging.shop.publish({ n: 2, breaks: "a" });
    await using _a = await startInstance(staging.client, name, "a");
    await waitForStatus(staging.shop, ({ summary }) => /rejected/.test(summary));
    await assertFails(production.shop.copy(staging.shop), "CONFIG_INVALID", /is rejected by a/);
  });

  // A staging password is rarely intended for production, and a ciphertext is bound to its configuration.
  test("copy keeps the target's secrets, and encrypts the ones that it is told to copy", async () => {
    const [staging, production] = [await environment(), await environment()];
    const from = { n: 2, debug: true, license: "hunter-l", db: { host: "s", password: "hunter-s", pin: "hunter-p" } };
    await staging.shop.publish(from, { secrets: ["license", "db.password"] });
    const own = { password: "hunter-own", pin: "hunter-own-pin" };
    await production.shop.publish({ n: 1, db: { host: "p", ...own } }, { secrets: ["db.password", "db.pin"] });
    const [overrides, unset] = [{ db: { host: "p" } }, ["debug"]];
    const options = { overrides, unset, copySecrets: ["license"] };
    const failures = [
      [staging.shop, { overrides, force: true }, /license: the target has no secret to keep/],
      [staging.keyless, options, /license: .* not in `encryptionKeys`.*\(in the source\)/],
      [staging.shop, { overrides, copySecrets: ["license", "licence"] }, /licence: .*matches no whole secret/],
      [staging.shop, { overrides: { license: { part: 1 } } }, /cannot be overridden in part/],
    ] as const;
    for (const [source, given, message] of failures) {
      await assertFails(production.shop.copy(source, given), "CONFIG_INVALID", message);
      assert.doesNotMatch(
        JSON.stringify(await production.shop.diff(source, { copy: { overrides: given.overrides } })),
        /hunter/,
      );
    }
    await assertFails(production.keyless.copy(staging.shop, options), "CONFIG_INVALID", /license: failed to encrypt/);
    assert.doesNotMatch(JSON.stringify(await production.keyless.diff(staging.shop, { copy: options })), /hunter/);

    assert.deepEqual(await production.shop.diff(staging.shop, { copy: options }), {
      baseVersion: 1,
      version: 1,
      differences: [
        { path: "n", before: 1, after: 2 },
        { path: "license", before: undefined, after: "***" },
      ],
      issues: [],
    });
    await production.shop.copy(staging.shop, options);
    assert.deepEqual(await revealed(production.shop), { n: 2, license: "hunter-l", db: { host: "p", ...own } });
    assert.equal((await production.shop.get())?.message, `Copy version 1 of ${staging.namespace}shop`);
    assert.equal((await production.shop.copy(staging.shop, options)).state, "unchanged");
    assert.equal((await production.keyless.copy(staging.keyless, { overrides, unset })).state, "unchanged");
    assert.doesNotMatch(await production.stored(), /hunter/);

    const fresh = await environment();
    await fresh.shop.copy(production.shop, { overrides: { license: "hunter-new" }, copySecrets: ["db"] });
    assert.deepEqual(await revealed(fresh.shop), { n: 2, license: "hunter-new", db: { host: "p", ...own } });
    assert.doesNotMatch(await fresh.stored(), /hunter/);
  });

  test("copy does not pair a kept secret with another array element", async () => {
    const [staging, production] = [await environment(), await environment()];
    const dbs = ["a", "b"].map((host) => ({ host, password: `hunter-${host}` }));
    await production.shop.publish({ dbs }, { secrets: ["dbs.*.password"] });
    await staging.shop.publish({ dbs: dbs.toReversed() }, { secrets: ["dbs.*.password"] });
    await assertFails(production.shop.copy(staging.shop), "CONFIG_INVALID", /dbs.0.password: .*array element differs/);
  });

  test("copy validates against the target's instances, and takes only a release that has passed", async () => {
    const [staging, production] = [await environment(), await environment()];
    await assertFails(production.shop.copy(staging.shop), "NOT_FOUND", /shop: the source has no stable release/);
    await using config = await startInstance(production.client, name, "a");
    await staging.shop.publish({ n: "many" });
    await assertFails(production.shop.copy(staging.shop), "CONFIG_INVALID", /n: .*the schema of a/);
    await staging.shop.publish({ n: 2 });
    await staging.shop.publish({ n: 3 });
    await staging.shop.rollback();
    await using _canary = await startInstance(staging.client, name, "b");
    await staging.shop.publish({ n: 5 }, { canary: { percent: 100 } });
    await assertFails(production.shop.copy(staging.shop, { version: 3 }), "CONFIG_INVALID", /was rolled back/);
    await assertFails(production.shop.copy(staging.shop, { version: 5 }), "CONFIG_INVALID", /has not finished/);
    const options = { canary: { percent: 50 }, bakeTime: 0, wait: true };
    assert.deepEqual([(await production.shop.copy(staging.shop, options)).state, config.current.n], ["released", 2]);
    await assertFails(production.shop.copy(staging.shop, { baseVersion: 0 }), "CONFLICT", /expected version 0/);
  });

  test("compare masks what is secret on either side, and compares secrets by value", async () => {
    const [staging, production] = [await environment(), await environment()];
    const values = { n: 1, same: "hunter-1", db: { hunter: "hunter-2" }, pin: "hunter-3" };
    await production.shop.publish(values, { secrets: ["same", "db"] });
    await staging.shop.publish(
      { ...values, n: 2, db: { hunter: "hunter-4" }, pin: "hunter-5" },
      { secrets: ["same", "pin"] },
    );
    const secret = { before: "***", after: "***" };
    assert.deepEqual(await production.shop.diff(staging.shop), {
      baseVersion: 1,
      version: 1,
      issues: [],
      differences: [{ path: "n", before: 1, after: 2 }, ...["db", "pin"].map((path) => ({ path, ...secret }))],
    });
    const blind = await production.keyless.diff(staging.keyless);
    assert.deepEqual(
      blind.warnings?.map(({ path }) => path),
      ["same", "db", "pin"],
    );
    assert.doesNotMatch(JSON.stringify(blind), /hunter/);
  });
});
