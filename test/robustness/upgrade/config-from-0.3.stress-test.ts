// Configuration releases with publishers and instances of 0.3 next to current ones.
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { z } from "zod";
import * as current from "../../../recipes/everything.ts";
import { assertFails, silent, startInstance, waitForStatus } from "../../recipes/releases-support.ts";
import { targets } from "../../support/server-under-test.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { release03Commit, transpileCommit } from "./old-build.ts";

type Build = typeof current;

test("configuration releases work across 0.3 and this version", async (t) => {
  const dir = tempDir(t);
  transpileCommit(release03Commit, dir);
  const oldExports = await import(pathToFileURL(join(dir, "dist", "recipes", "everything.js")).href);
  const old: Build = { ...oldExports, releaseSource: oldExports.releases };
  const server = await targets()[0]!.start();
  const resources: AsyncDisposable[] = [];
  t.after(async () => {
    for (const resource of resources.reverse()) await resource[Symbol.asyncDispose]();
    await server.dispose();
  });
  const keys = current.generateConfigKey();
  const secrets = ["password"];
  const schema = z.looseObject({ isBad: z.never().optional() });

  async function open(build: Build, name: string, namespace?: string) {
    const client = await build.connect({ endpoints: server.endpoint, ...(namespace && { namespace }) });
    resources.push(client);
    const start = async (options: { readonly lastGood?: string } = {}) => {
      const sources = [build.releaseSource(client, name, { keys, jsonSchema: {} })];
      const config = await build.loadConfig({ schema, sources, logger: silent, timeout: "1m", ...options });
      resources.push(config);
      return config;
    };
    return { client, start, publisher: new build.ConfigReleases(client, name, { keys }) };
  }

  await t.test("secrets stay readable in both directions, with and without a namespace", async () => {
    for (const namespace of [undefined, "prod/"]) {
      const [oldApp, newApp] = [await open(old, "shop", namespace), await open(current, "shop", namespace)];
      const { publisher: cli } = await open(current, `${namespace ?? ""}shop`);
      await oldApp.publisher.publish({ password: "first" }, { secrets });
      const instances = [await oldApp.start(), await newApp.start()];
      assert.deepEqual((await cli.get({ secrets: "decrypted" }))?.values, { password: "first" });
      for (const [index, publisher] of [cli, newApp.publisher, oldApp.publisher, cli].entries()) {
        const values = { password: `password ${index}` };
        assert.equal((await publisher.publish(values, { wait: true })).outcome, "released");
        for (const instance of instances) assert.deepEqual(instance.current, values);
      }
      assert.equal((await cli.rollback({ to: 1, wait: true })).rejection, undefined);
      for (const instance of instances) assert.deepEqual(instance.current, { password: "first" });
    }
  });

  await t.test("a namespaced instance reads what the CLI of 0.3 wrote", async () => {
    await (await open(old, "prod/cli")).publisher.publish({ password: "first" }, { secrets });
    assert.deepEqual((await (await open(current, "cli", "prod/")).start()).current, { password: "first" });
  });

  await t.test("the first secret of the CLI reaches a namespaced instance of 0.3 during a rolling deploy", async () => {
    const instance = await (await open(old, "first", "prod/")).start();
    await (await open(current, "first", "prod/")).start();
    await (await open(current, "prod/first")).publisher.publish({ password: "first" }, { secrets, wait: true });
    assert.deepEqual(instance.current, { password: "first" });
  });

  await t.test("secrets of a canary that 0.3 withdrew are known, and 0.3 inherits those of this version", async () => {
    const [before, after] = [await open(old, "known"), await open(current, "known")];
    await before.start();
    for (const [round, path] of ["one", "two"].entries()) {
      await before.publisher.publish({ [path]: `hunter-${path}` }, { secrets: [path], canary: { percent: 100 } });
      await before.publisher.rollback();
      // More than a page of releases.
      for (let n = 0; n < 17; n++) await before.publisher.publish({ round, n });
      await assertFails(after.publisher.publish({ moved: `hunter-${path}` }), "CONFIG_INVALID", /the secret/);
      await after.publisher.publish({ round });
    }
    await before.publisher.publish({ one: "a", two: "b" });
    assert.deepEqual((await after.publisher.get())?.secrets, ["one", "two"]);
  });

  await t.test("an instance falls back through releases of 0.3, but not to one that it rolled back", async () => {
    const [before, after] = [await open(old, "fallback"), await open(current, "fallback")];
    for (const n of [1, 2, 3]) await after.publisher.publish({ n });
    await before.publisher.rollback({ to: 1 });
    await before.publisher.publish({ isBad: true });
    assert.deepEqual((await after.start()).current, { n: 1 });
  });

  await t.test(
    "instances of 0.3 follow a widened canary, and its publishers honor a joined instance's failure",
    async () => {
      const [before, after] = [await open(old, "canary"), await open(current, "canary")];
      const labels = { track: "canary" };
      const startOld = (instance: string, options = {}) =>
        old.loadConfig({ schema, sources: [old.releaseSource(before.client, "canary", { instance, ...options })] });
      await using _first = await startOld("first", { labels });
      await using rest = await startOld("rest");
      await after.publisher.publish({ n: 1 }, { canary: { labels }, bakeTime: 0 });
      await using lateOld = await startOld("late-old", { labels });
      await using lateNew = await startInstance(after.client, "canary", "late-new", { labels });
      assert.deepEqual([rest.current, lateOld.current, lateNew.current], [{}, {}, { n: 1 }]);
      await after.publisher.widen({ percent: 100 }, { wait: "verdicts" });
      assert.deepEqual([rest.current, lateOld.current], [{ n: 1 }, { n: 1 }]);
      assert.equal((await before.publisher.finish()).outcome, "released");

      await after.publisher.publish({ n: 2, breaks: "broken" }, { canary: { labels }, bakeTime: 0 });
      await using _broken = await startInstance(after.client, "canary", "broken", { labels });
      await waitForStatus(after.publisher, ({ rollout }) => rollout?.verdict === "failed");
      assert.match((await before.publisher.finish()).reason ?? "", /broken rejected it/);
      assert.deepEqual(rest.current, { n: 1 });

      // A publisher of 0.3 would not await a joined instance, so its canaries cannot be joined.
      await before.publisher.publish({ n: 3 }, { canary: { labels }, bakeTime: 0 });
      await using outside = await startInstance(after.client, "canary", "outside", { labels });
      assert.equal(outside.current.n, 1);
      assert.equal((await after.publisher.widen({ labels }, { wait: true })).outcome, "released");
    },
  );

  await t.test("each version starts from the other's lastGood file", async () => {
    const [before, after] = [await open(old, "cached", "prod/"), await open(current, "cached", "prod/")];
    await before.publisher.publish({ password: "first" }, { secrets });
    const [oldFile, newFile] = [join(dir, "old.json"), join(dir, "new.json")];
    await (await before.start({ lastGood: oldFile })).close();
    await (await after.start({ lastGood: newFile })).close();
    await using root = await current.connect(server.endpoint);
    await root.kv.put("prod/cached/current", "malformed");
    for (const config of [await before.start({ lastGood: newFile }), await after.start({ lastGood: oldFile })]) {
      assert.deepEqual([config.origin.kind, config.current], ["lastGood", { password: "first" }]);
    }
  });
});
