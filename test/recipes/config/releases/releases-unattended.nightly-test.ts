// Tests of what instances do on their own: rolling back without a publisher, and surviving a deletion.
import assert from "node:assert/strict";
import { createDeferred } from "../../../../lib/async/abort.ts";
import { ReleaseKeys } from "../../../../recipes/config/releases/release-layout.ts";
import {
  ConfigReleases,
  type ConfigSource,
  type ConfigTree,
  clusterSource,
  defaultsSource,
  listConfigs,
  loadConfig,
  type ReleaseSourceOptions,
  releaseSource,
  releaseVersions,
} from "../../../../recipes/index.ts";
import type { Client, StandardSchema } from "../../../../sdk/index.ts";
import { simulate } from "../../../support/simulation.ts";
import { sleep } from "../../../support/wait.ts";
import { assertFails, silent } from "./releases-support.ts";

const name = "shop";

/** Rejects the values whose `breaks` is `id`. It has no JSON Schema, which needs a thread. */
function schemaFor(id: string): StandardSchema<ConfigTree> {
  const validate = (value: unknown) =>
    (value as ConfigTree)["breaks"] === id ? { issues: [{ message: "broken" }] } : { value: value as ConfigTree };
  return { "~standard": { version: 1, vendor: "test", validate } };
}

async function load(id: string, ...sources: readonly ConfigSource[]) {
  const schema = schemaFor(id);
  const config = await loadConfig({ schema, sources: [defaultsSource({ n: 0 }), ...sources], logger: silent });
  const [seen, warnings]: [unknown[], string[]] = [[config.current["n"]], []];
  config.on("change", (next) => seen.push(next["n"]));
  config.on("warning", ({ message }) => warnings.push(message));
  return { config, seen, warnings };
}

const start = (client: Client, id: string, options: ReleaseSourceOptions = {}) =>
  load(id, releaseSource(client, name, { instance: id, ...options }));

const states = async (shop: ConfigReleases) =>
  (await shop.history()).map(({ version, state }) => `${version} ${state}`);

// An elected process for this would need a deployment and a publisher's permissions. The rollback has no version of its
// own, because a concurrent publisher could take that number.
simulate("a rejected release is rolled back although no publisher waits", async ({ connect }) => {
  const client = await connect();
  const shop = new ConfigReleases(client, name);
  await shop.publish({ n: 1 });
  const [a, b] = [await start(await connect(), "a"), await start(await connect(), "b")];
  await shop.publish({ n: 2, breaks: "a" });
  await sleep(1000);
  assert.deepEqual([a.seen, b.seen], [[1], [1, 2, 1]]);
  assert.match(b.warnings.join(), /version 2 of shop was rolled back: a rejected it/);
  await a.config.close();
  assert.deepEqual((await start(await connect(), "late", { report: false })).seen, [1]);

  assert.deepEqual([(await shop.get())?.values, (await listConfigs(client))[0]?.stable?.version], [{ n: 1 }, 1]);
  assert.deepEqual(await states(shop), ["2 rolledBack", "1 released"]);
  assert.match((await shop.status()).summary, /^version 1 is stable and runs on 1 of 1.*2 was rolled back: a rejected/);
  await shop.set({ more: true }, { wait: true });
  assert.deepEqual([b.config.current, b.seen], [{ n: 1, more: true }, [1, 2, 1, 1]]);
  assert.deepEqual(await states(shop), ["3 released", "2 rolledBack", "1 released"]);
});

simulate("a canary and a promoted release are rolled back without a publisher, and only once", async ({ connect }) => {
  const shop = new ConfigReleases(await connect(), name);
  for (const n of [-1, 1]) await shop.publish({ n });
  const [a, b] = [await start(await connect(), "a"), await start(await connect(), "b")];
  await shop.publish({ n: 2, breaks: "a" }, { canary: { percent: 100 } });
  await sleep(1000);
  await shop.publish({ n: 3, breaks: "b" }, { canary: { instances: ["a"] } });
  await sleep(1000);
  await shop.promote();
  await sleep(1000);
  const { version, stableVersion } = await shop.rollback({ wait: true });
  assert.deepEqual([version, stableVersion, a.seen, b.seen], [4, 2, [1, 3, 1], [1, 2, 1]]);
  assert.deepEqual(await states(shop), ["4 rolledBack", "3 rolledBack", "2 released", "1 released"]);
});

simulate("without a publisher, only a failure during the bake time rolls a release back", async ({ connect }) => {
  const shop = new ConfigReleases(await connect(), name);
  await shop.publish({ n: 1 });
  let isHealthy = true;
  const a = await start(await connect(), "a", { check: { run: () => isHealthy, interval: 100, failureThreshold: 1 } });
  for (const [n, failsAfterMs] of [
    [2, 1000],
    [3, 4000],
  ] as const) {
    isHealthy = true;
    await sleep(500);
    await shop.publish({ n, breaks: "new code" }, { bakeTime: "3s" });
    await sleep(failsAfterMs);
    isHealthy = false;
    await sleep(500);
  }
  const late = await start(await connect(), "new code");
  await sleep(1000);
  assert.deepEqual([a.seen, late.seen, (await shop.get())?.version], [[1, 2, 1, 3], [1], 3]);
});

simulate("a rollout whose publisher gave up is not rolled back by a later outage", async ({ connect }) => {
  const shop = new ConfigReleases(await connect(), name);
  await shop.publish({ n: 1 });
  let isHealthy = true;
  const a = await start(await connect(), "a", { check: { run: () => isHealthy, interval: 100, failureThreshold: 1 } });
  await assertFails(shop.publish({ n: 2 }, { bakeTime: "2s", wait: true, timeout: "1s" }), "TIMEOUT", /./);
  for (const next of [false, true]) {
    await sleep(2000);
    isHealthy = next;
  }
  await sleep(1000);
  assert.deepEqual([a.seen, (await shop.get())?.version], [[1, 2], 2]);
  assert.match((await shop.finish()).reason!, /a turned unhealthy/);
});

simulate("a rollback passes over a release that was replaced before it was rejected", async ({ connect }) => {
  const client = await connect();
  const shop = new ConfigReleases(client, name);
  await shop.publish({ n: 1 });
  const b = await start(await connect(), "b");
  const apply = async ({ breaks }: ConfigTree) => {
    await sleep(200);
    if (breaks) throw new Error("broken");
  };
  const sources = [releaseSource(await connect(), name, { instance: "a", required: false })];
  const a = await loadConfig({ schema: schemaFor("a"), sources, apply, logger: silent });
  const running = () => [a.current["n"], b.config.current["n"]];
  await shop.publish({ n: 2, breaks: true });
  await shop.set({ n: 3 });
  await sleep(2000);
  assert.deepEqual([...running(), (await listConfigs(client))[0]?.stable?.version], [1, 1, 1]);
  assert.deepEqual((await start(await connect(), "late", { report: false })).seen, [1]);
  assert.deepEqual(await states(shop), ["3 rolledBack", "2 rolledBack", "1 released"]);

  await shop.set({ n: 4 });
  await shop.set({ breaks: true });
  await sleep(2000);
  assert.deepEqual(running(), [4, 4]);
  assert.deepEqual(await states(shop), ["5 rolledBack", "4 released", "3 rolledBack", "2 rolledBack", "1 released"]);
});

simulate("instances and publishers agree on the release after a failure key is deleted", async ({ connect }) => {
  const client = await connect();
  const shop = new ConfigReleases(client, name);
  await shop.publish({ n: 1 });
  const [a, b] = [await start(await connect(), "a"), await start(await connect(), "b")];
  await shop.publish({ n: 2, breaks: "a" });
  await sleep(1000);
  await a.config.close();
  await client.kv.delete({ prefix: `${name}/reports/verdicts/` });
  await sleep(1000);
  assert.deepEqual([b.seen, (await shop.get())?.version], [[1, 2, 1, 2], 2]);
});

simulate("close does not wait for an apply callback that hangs", async ({ connect }) => {
  const client = await connect();
  const shop = new ConfigReleases(client, name);
  const hang = createDeferred<void>();
  const apply = ({ n }: ConfigTree) => (n === 1 ? hang.promise : undefined);
  const sources = [releaseSource(client, name, { required: false })];
  const config = await loadConfig({ schema: schemaFor("a"), sources, apply, logger: silent });
  await shop.publish({ n: 1 });
  await sleep(1000);
  assert.equal(await Promise.race([config.close(), sleep(10_000).then(() => "pending")]), undefined);
  hang.resolve();
  await sleep(1000);
  const { stable, instances } = await shop.status();
  assert.deepEqual([config.current, stable?.version, instances], [{}, 1, []]);
});

simulate("an apply callback that hangs is reported", async ({ connect }) => {
  const client = await connect();
  const hang = createDeferred<void>();
  const apply = ({ n }: ConfigTree) => (n === 1 ? hang.promise : undefined);
  const sources = [clusterSource(client, { key: "doc", required: false })];
  const config = await loadConfig({ schema: schemaFor("a"), sources, apply, logger: silent });
  const warnings: string[] = [];
  config.on("warning", ({ code, message }) => warnings.push(`${code} ${message}`));
  await client.kv.put("doc", '{"n": 1}');
  await sleep(31_000);
  hang.resolve();
  await sleep(65_000);
  assert.equal(warnings.length, 1);
  assert.match(warnings[0]!, /^RUN_OVERDUE the `apply` callback .* is still running after 30 s/);
});

simulate(
  "set does not build on a release that is rolled back during the call",
  async ({ connect, start: startClient }) => {
    const shop = new ConfigReleases(await connect(), name);
    await shop.publish({ n: 1 });
    let isHealthy = true;
    await start(await connect(), "a", { check: { run: () => isHealthy, interval: 100, failureThreshold: 1 } });
    await sleep(500);
    await shop.publish({ n: 2 }, { bakeTime: "1m" });
    await sleep(500);
    const slow = await startClient();
    const write = slow.faults.holdRequest("KV/Txn");
    const setting = assertFails(
      new ConfigReleases(slow.client, name).set({ more: true }),
      "CONFLICT",
      /expected version 2/,
    );
    await write.reached;
    isHealthy = false;
    await sleep(500);
    await Promise.all([write.release(), setting]);
  },
);

simulate("required sources keep their values when a configuration is deleted, until it has a release", async (sim) => {
  const client = await sim.connect();
  const shop = new ConfigReleases(client, name);
  await shop.publish({ n: 1 });
  const [a, b] = [await start(await sim.connect(), "a"), await start(await sim.connect(), "b", { required: false })];
  await client.kv.delete({ prefix: `${name}/` });
  await sleep(1000);
  assert.deepEqual([a.seen, releaseVersions(a.config), a.warnings.length], [[1], { shop: 1 }, 1]);
  assert.match(a.warnings[0]!, /^releases shop: the source is required/);
  assert.equal((await shop.status()).summary, "no release has been published; rejected: a");
  await assertFails(shop.set({ more: true }), "FAILED_PRECONDITION", /in use by a; publish all/);
  for (const canary of [{ instances: ["a"] }, undefined, undefined]) {
    assert.equal((await shop.publish({ n: 2, breaks: "a" }, { canary, wait: true })).state, "rolledBack");
    await sleep(1000);
    assert.deepEqual([a.config.current, b.config.current], [{ n: 1 }, { n: 0 }]);
    await assertFails(shop.set({ more: true }), "FAILED_PRECONDITION", /in use by a; publish all/);
  }
  await shop.publish({ n: 3 }, { wait: true });
  await shop.set({ more: true }, { wait: true });
  assert.deepEqual([a.seen, a.config.rejection, b.config.current], [[1, 3, 3], undefined, { n: 3, more: true }]);
});

simulate("set fails directly after a deletion, before the instances have reported it", async ({ connect }) => {
  const shop = new ConfigReleases(await connect(), name);
  await shop.publish({ n: 1 });
  const client = await connect();
  await start(await connect(), "a", { required: true });
  await sleep(1000);
  await client.kv.delete(`${name}/current`);
  await assertFails(shop.set({ more: true }), "FAILED_PRECONDITION", /in use by a; publish all/);
});

simulate("a required source does not start with the release before an empty one", async ({ connect }) => {
  const shop = new ConfigReleases(await connect(), name);
  await shop.publish({ n: 1 });
  await shop.publish({}, { force: true });
  await assert.rejects(start(await connect(), "a", { required: true }), { code: "CONFIG_INVALID" });
});

simulate("a required source rejects a release without values, which is rolled back", async ({ connect }) => {
  const shop = new ConfigReleases(await connect(), name);
  await shop.publish({ n: 1 });
  const a = await start(await connect(), "a", { required: true });
  assert.equal((await shop.publish({}, { wait: true, force: true })).state, "rolledBack");
  await sleep(1000);
  assert.deepEqual([a.seen, a.config.rejection], [[1], undefined]);
});

simulate("copy rejects the empty release that the rollback of a first release leaves", async ({ connect }) => {
  const client = await connect();
  const [staging, production] = [new ConfigReleases(client, name), new ConfigReleases(client, "production")];
  await production.publish({ n: 1 });
  await start(client, "a", { required: false });
  await staging.publish({ n: 2, breaks: "a" }, { wait: true });
  await assertFails(production.copy(staging), "CONFIG_INVALID", /version 2 of the source has no values/);
});

simulate("delete needs force while instances run, and deletes only its own keys", async ({ connect }) => {
  const client = await connect();
  const shop = new ConfigReleases(client, name);
  await assertFails(shop.delete(), "NOT_FOUND", /check the name/);
  for (const n of [1, 2]) await shop.publish({ n });
  const nested = new ConfigReleases(client, `${name}/releases/eu`);
  await nested.publish({ n: 9 });
  const a = await start(client, "a", { required: false });
  await assertFails(shop.delete(), "FAILED_PRECONDITION", /in use by a/);
  await shop.delete({ force: true });
  await sleep(1000);
  assert.deepEqual([a.seen, a.warnings.length, await shop.history()], [[2, 0], 0, []]);
  assert.deepEqual((await nested.get())?.values, { n: 9 });
  await a.config.close();
  await Promise.all([shop.delete(), nested.delete()]);
  assert.equal(await client.kv.count({ prefix: name }), 0);
});

simulate("the old value of a secret that is only masked never returns unnoticed", async ({ connect }) => {
  const shop = new ConfigReleases(await connect(), name, { encryptionKeys: [] });
  const sources = [releaseSource(await connect(), name, { instance: "a", encryptionKeys: [], required: false })];
  const config = await loadConfig({ schema: schemaFor("a"), sources, secrets: ["password"], logger: silent });
  const warnings: string[] = [];
  config.on("warning", ({ message }) => warnings.push(message));
  const passwordAfterFailureOf = async (version: number): Promise<unknown> => {
    await (await connect()).kv.put(new ReleaseKeys(name).failure(version), "a failed");
    await sleep(1000);
    return config.current["password"];
  };
  await shop.publish({ password: "first" }, { wait: true });
  const published = await shop.publish({ password: "second" });
  assert.equal(await passwordAfterFailureOf(2), "second");
  await shop.publish({ password: "third" }, { canary: { percent: 100 }, wait: true, autoPromote: false });
  const promoted = await shop.promote();
  assert.equal(await passwordAfterFailureOf(3), "third");
  for (const result of [published, promoted]) assert.match(JSON.stringify(result.warnings), /is not rolled back/);

  await assertFails(shop.rollback(), "CONFIG_INVALID", /password: the secret has changed/);
  await assertFails(shop.publish({ password: "first" }), "CONFIG_INVALID", /had this value in version 1/);

  await assert.rejects(shop.publish({ password: "fourth" }, { wait: true, bakeTime: "1m", timeout: "1s" }));
  assert.equal(await passwordAfterFailureOf(4), "third");
  for (const text of [(await shop.status()).summary, warnings.join()])
    assert.match(text, /the secret password is live again/);
  await shop.publish({ password: "fourth" }, { wait: true });
  await shop.publish({ password: "first" }, { restoreSecrets: ["password"] });
});

simulate("the signal of loadConfig ends the wait for a first apply that hangs", async ({ connect }) => {
  const interruption = new AbortController();
  const apply = (): Promise<void> => {
    interruption.abort(new Error("interrupted"));
    return createDeferred<void>().promise;
  };
  const sources = [releaseSource(await connect(), name, { required: false })];
  const loading = loadConfig({ schema: schemaFor("a"), sources, apply, signal: interruption.signal, logger: silent });
  assert.match(String(await Promise.race([loading.catch(String), sleep(10_000)])), /interrupted/);
});
