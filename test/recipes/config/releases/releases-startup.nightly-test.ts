// Tests of instances that reject the stable release, and of what their publisher is told.
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import {
  ConfigReleases,
  type ConfigTree,
  clusterSource,
  generateEncryptionKey,
  loadConfig,
  releaseVersions,
} from "../../../../recipes/index.ts";
import { waitFor } from "../../../support/wait.ts";
import { eachTarget } from "../../support.ts";
import { assertFails, silent, startInstance, startWith, waitForStatus } from "./releases-support.ts";

eachTarget((world) => {
  async function setUp() {
    const [client, name] = [await world.connect(), `${world.prefix()}shop`];
    return { client, name, shop: new ConfigReleases(client, name) };
  }

  test("a starting instance falls back to the last release that it accepts, reports that, and recovers", async () => {
    const { client, name, shop } = await setUp();
    for (const n of [1, 2, 3]) await shop.publish({ n });
    await shop.rollback();
    // More than `current` holds.
    for (let n = 5; n <= 12; n++) await shop.publish({ n, breaks: "a" });
    await assertFails(
      startInstance(client, name, "a", { allowEarlierRelease: false }),
      "CONFIG_INVALID",
      /does not work here/,
    );
    await using config = await startInstance(client, name, "a");
    const { fallback, rejection } = config;
    assert.deepEqual([config.current, releaseVersions(config)], [{ n: 2 }, { [name]: 4 }]);
    assert.deepEqual(fallback, {
      kind: "earlierRelease",
      source: `releases ${name}`,
      version: 4,
      error: rejection?.error,
    });
    const [instance] = (await shop.status()).instances;
    assert.deepEqual([instance?.state, instance?.version, instance?.targetVersion], ["rejected", 4, 12]);
    const repeated = await shop.publish({ n: 12, breaks: "a" }, { wait: true });
    assert.match(repeated.rejection ?? "", /^a rejected version 12: breaks: does not work here/);
    assert.match((await shop.rollback({ wait: true })).rejection ?? "", /^a rejected version 13/);

    const events: string[] = [];
    config.on("change", () => events.push("change")).on("recovered", ({ error }) => events.push(error.code));
    assert.equal(config.state, "fallback");
    config.on("state", (state) => events.push(`state ${state}`));
    await shop.publish({ n: 2 }, { wait: true });
    assert.deepEqual(
      [events, config.fallback, config.rejection],
      [["state live", "CONFIG_INVALID"], undefined, undefined],
    );
  });

  // `current` holds the earlier releases, because compaction removes its old revisions.
  test("without the history, an instance finds the release that the others run, also after a promotion", async () => {
    const { client, name, shop } = await setUp();
    await shop.publish({ n: 1 });
    await using _running = await startInstance(client, name, "a");
    // Only a forced promotion keeps a release that a running instance rejects.
    for (let n = 2; n <= 10; n++) {
      await shop.publish({ n, breaks: "a" }, { canary: { percent: 100 }, maxHistory: 2 });
      await shop.promote({ force: true });
    }
    await using started = await startInstance(client, name, "a");
    assert.deepEqual(started.current, { n: 1 });
  });

  test("an instance that lacks a key falls back only if publishers can see that", async () => {
    const { client, name, shop } = await setUp();
    await shop.publish({ n: 1 });
    await new ConfigReleases(client, name, { encryptionKeys: [generateEncryptionKey()] }).publish(
      { n: 2, token: "t" },
      { secrets: ["token"] },
    );
    await assertFails(startInstance(client, name, "a", { report: false }), "CONFIG_INVALID", /not in `encryptionKeys`/);
    await using config = await startInstance(client, name, "a");
    assert.deepEqual([config.current, (await shop.status()).instances[0]?.state], [{ n: 1 }, "rejected"]);
  });

  test("plain keys emit `recovered` once when they return to the values in effect", async () => {
    const [client, prefix] = [await world.connect(), world.prefix()];
    await client.kv.put(`${prefix}n`, "1");
    const schema = z.object({ n: z.number() });
    await using config = await loadConfig({ schema, sources: [clusterSource(client, { prefix })], logger: silent });
    const events: string[] = [];
    for (const event of ["change", "rejected", "recovered"] as const) config.on(event, () => events.push(event));
    for (const [index, value] of ["x", "y", "1", "2"].entries()) {
      await client.kv.put(`${prefix}n`, value);
      // A configuration skips the states that are replaced before it handles them.
      await waitFor(`the event for ${value}`, () => events.length > index);
    }
    assert.equal(config.current.n, 2);
    assert.deepEqual(events, ["rejected", "rejected", "recovered", "change"]);
  });

  test("a wait without autoPromote rolls back a rejected canary, but does not promote one", async () => {
    const { client, name, shop } = await setUp();
    await using a = await startInstance(client, name, "a");
    const options = { canary: { percent: 100 }, bakeTime: 0, wait: true, autoPromote: false } as const;
    assert.equal((await shop.publish({ breaks: "a" }, options)).state, "rolledBack");
    assert.deepEqual([(await shop.publish({ n: 2 }, options)).state, a.current.n], ["canary", 2]);
    await waitForStatus(shop, ({ rollout }) => rollout?.stage === "canary" && rollout.verdict === "passed");
  });

  test("a publisher is warned about the keys that no schema knows", async () => {
    const { client, name, shop } = await setUp();
    const pathsOf = async (values: ConfigTree) => (await shop.diff(values)).warnings?.map(({ path }) => path);
    assert.equal(await pathsOf({ anything: 1 }), undefined);
    const host = z.object({ host: z.string() }).meta({ id: "Host" });
    const store = z.union([z.object({ path: z.string() }), z.object({ bucket: z.string() })]);
    const free = { byName: z.record(z.string(), host), open: z.looseObject({}), any: z.unknown() };
    await using _old = await startWith(z.object({ hosts: z.array(host), store, ...free }).partial(), client, name);
    await using _new = await startWith(z.object({ added: host.optional() }), client, name);
    const known = { hosts: [{ host: "a" }], store: { bucket: "b" }, open: { x: { y: 1 } }, any: { x: 1 } };
    assert.equal(await pathsOf({ ...known, byName: { x: { host: "a" } }, added: { host: "a" } }), undefined);
    const typo = { host: "a", prot: 1 };
    const values = { hosts: [typo], byName: { x: typo }, added: typo, timeot: { ms: 1 } };
    const expected = ["added.prot", "byName.x.prot", "hosts.0.prot", "timeot"];
    assert.deepEqual((await pathsOf(values))?.sort(), expected);
    assert.deepEqual((await shop.publish(values)).warnings?.map(({ path }) => path).sort(), expected);
  });
});
