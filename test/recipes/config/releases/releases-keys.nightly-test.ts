// Tests of where the encryption keys come from, and of what they must be able to decrypt. One changes the environment, so
// they run one at a time, in a process of their own.
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { ConfigReleases, generateEncryptionKey } from "../../../../recipes/index.ts";
import { eachTarget } from "../../support.ts";
import { assertFails, startWith } from "./releases-support.ts";

const variable = "QUORATECTL_ENCRYPTION_KEYS";
const anything = z.looseObject({});

// The records that commit cdddb7be wrote for the configuration `shop` in the namespace `stored/`.
const storedKey = "A".repeat(43);
const password = {
  $jwe: "eyJhbGciOiJkaXIiLCJlbmMiOiJBMjU2R0NNIiwia2lkIjoiNjY2ODdhYWRmODYyIiwiY29uZmlnIjoic2hvcCIsInBhdGgiOlsicGFzc3dvcmQiXSwiYWJzb2x1dGVOYW1lIjoic3RvcmVkL3Nob3AifQ..fmTJvumCW5Hfjw3D.rCFB8qdXch09.TBYSq8CBvZ6eZnBnp41bLg",
};
const release = {
  id: "f4903d87-718d-408f-b406-63ad00dd2b40",
  version: 1,
  author: "ci",
  time: "2026-12-29T14:14:19.322Z",
  values: { n: 1, password: password },
  secretPatterns: [],
  message: "first",
  previous: 0,
};
const records = {
  "shop/current": {
    format: "quorate.config/1",
    maxHistory: 100,
    instanceCount: 0,
    stable: release,
    earlier: { of: 1, releases: [] },
  },
  "shop/history/0000000001": {
    version: 1,
    author: "ci",
    time: "2026-12-29T14:14:19.322Z",
    message: "first",
    state: "released",
  },
  "shop/known-secrets": { version: 1, patterns: [], secrets: [{ path: ["password"], version: 1, value: password }] },
  "shop/releases/0000000001": release,
};

eachTarget(
  (world) => {
    test("the encryption keys default to the environment variable, unless the option is set", async (t) => {
      const [client, name, key] = [await world.connect(), `${world.prefix()}shop`, generateEncryptionKey()];
      const values = { password: "hunter2" };
      await new ConfigReleases(client, name, { encryptionKeys: [key] }).publish(values, { secrets: ["password"] });
      const read = (options = {}) => new ConfigReleases(client, name, options).get({ secretFormat: "decrypted" });
      t.after(() => delete process.env[variable]);

      process.env[variable] = `${generateEncryptionKey()},${key}`;
      assert.deepEqual((await read())?.values, values);
      await using config = await startWith(anything, client, name);
      assert.deepEqual(config.current, values);
      await assertFails(read({ encryptionKeys: [] }), "CONFIG_INVALID", /not in `encryptionKeys`/);

      process.env[variable] = "hunter2";
      assert.throws(read, { message: /^invalid QUORATECTL_ENCRYPTION_KEYS\[0\](?!.*hunter)/ });
    });

    test("a release that cdddb7be wrote is read, kept and rolled back to", async () => {
      const client = await world.connect({ namespace: "stored/" });
      for (const [key, value] of Object.entries(records)) await client.kv.put(key, JSON.stringify(value));
      const encryptionKeys = [storedKey];
      const shop = new ConfigReleases(client, "shop", { encryptionKeys });
      await using config = await startWith(anything, client, "shop", { encryptionKeys });
      assert.deepEqual(config.current, { n: 1, password: "hunter2" });
      const publishedAt = new Date(release.time);
      assert.deepEqual(await shop.history(), [
        { version: 1, author: "ci", message: "first", state: "released", publishedAt },
      ]);
      assert.equal((await shop.publish(config.current)).state, "unchanged");
      await shop.publish({ n: 2, password: "other" }, { wait: true });
      await shop.rollback({ wait: true, restoreSecrets: ["password"] });
      assert.deepEqual(config.current, { n: 1, password: "hunter2" });
    });
  },
  { isAlone: true },
);
