// Tests of publishing releases and of their rollout.

import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { z } from "zod";
import {
  ConfigReleases,
  clusterSource,
  defaultSession,
  generateEncryptionKey,
  listConfigs,
  loadConfig,
  openSession,
  releaseSource,
  releaseVersions,
} from "../../../../recipes/index.ts";
import { connectWithFaults } from "../../../support/faults.ts";
import { waitFor } from "../../../support/wait.ts";
import { connectThroughProxy, eachTarget, keysBelow } from "../../support.ts";
import { assertFails, beforeWrite, schemaFor, startInstance, startWith, waitForStatus } from "./releases-support.ts";

const dir = mkdtempSync(join(tmpdir(), "quorate-releases-"));
after(() => rmSync(dir, { recursive: true, force: true }));

eachTarget((world) => {
  async function setUp() {
    const client = await world.connect();
    const name = `${world.prefix()}shop`;
    return { client, name, shop: new ConfigReleases(client, name, { author: "ci" }) };
  }
  const versions = async (shop: ConfigReleases) => (await shop.history()).map((r) => `${r.version} ${r.state}`);

  test("apply runs once for each change, before it is current, and its failure rejects the release", async () => {
    const { client, name } = await setUp();
    const encryptionKeys = [generateEncryptionKey()];
    const shop = new ConfigReleases(client, name, { encryptionKeys });
    const calls: unknown[] = [];
    let current = (): unknown => undefined;
    const apply = async ({ n, breaks }: { readonly n: number; readonly breaks?: string | undefined }) => {
      calls.push([current(), n]);
      if (breaks !== undefined) throw new Error(`failed to log in with ${breaks}`);
    };
    await using config = await startWith(schemaFor("a"), client, name, { instance: "a", encryptionKeys }, { apply });
    current = () => config.current.n;
    await shop.publish({ n: 1 }, { wait: true });
    const options = { secrets: ["breaks"], canary: { percent: 100 }, wait: true };
    const { state, reason } = await shop.publish({ n: 2, breaks: "hunter22" }, options);
    assert.deepEqual([state, reason], ["rolledBack", "a rejected it: `apply` failed: failed to log in with ***"]);
    await shop.publish({ n: 3 }, { wait: true });
    assert.deepEqual(calls, [
      [undefined, 0],
      [0, 1],
      [1, 2],
      [1, 3],
    ]);
  });

  test("removed options are rejected, and a missing version is not a conflict", async () => {
    const { client, name, shop } = await setUp();
    await shop.publish({ n: 1 });
    await assertFails(shop.publish({ n: 2 }, { wait: "verdicts" as never }), "INVALID_ARGUMENT", /invalid wait/);
    await assertFails(shop.publish({ n: 2 }, { autoPromote: true }), "INVALID_ARGUMENT", /pass wait: true/);
    await assertFails(shop.diff({ n: 2 }, { copy: {} }), "INVALID_ARGUMENT", /unknown diff option "copy"/);
    await assertFails(shop.diff(shop, { secrets: ["n"] }), "INVALID_ARGUMENT", /unknown diff option "secrets"/);
    assert.throws(() => new ConfigReleases(client, name, { keys: [] } as never), /unknown ConfigReleases option/);
    await assertFails(shop.diff(9), "NOT_FOUND", /not in the history/);
    await assertFails(shop.rollback({ to: 9 }), "NOT_FOUND", /not in the history/);
  });

  test("an application that writes the bare prefix of the schemas does not break the status", async () => {
    const { client, name, shop } = await setUp();
    await shop.publish({ n: 1 });
    await client.kv.put(`${name}/reports/schemas/`, "");
    assert.equal((await shop.status()).stable?.version, 1);
  });

  test("an instance that turns unhealthy while apply is running fails the release", async () => {
    const { client, name, shop } = await setUp();
    let isHealthy = true;
    let failures = 0;
    const run = (): boolean => {
      if (!isHealthy) failures++;
      return isHealthy;
    };
    const check = { run, interval: 5, failureThreshold: 1 };
    const apply = async ({ n }: { readonly n: number }): Promise<void> => {
      isHealthy = n === 0;
      if (!isHealthy) await waitFor("a failed check has been handled", () => failures > 1);
    };
    await using _config = await startWith(schemaFor("a"), client, name, { instance: "a", check }, { apply });
    await waitForStatus(shop, ({ instances }) => instances[0]?.state === "applied");
    const { state, reason } = await shop.publish({ n: 1 }, { wait: true });
    assert.deepEqual([state, reason], ["rolledBack", "a turned unhealthy: health check returned false"]);
  });

  test("a release replaces all values and is recorded in the history", async () => {
    const { client, name, shop } = await setUp();
    await using config = await startInstance(client, name, "a");
    assert.deepEqual([config.current, releaseVersions(config), await shop.get()], [{ n: 0 }, { [name]: 0 }, undefined]);
    await shop.publish({ n: 1, breaks: "nobody" }, { message: "first" });
    assert.deepEqual(await shop.diff({ n: 2 }), {
      baseVersion: 1,
      differences: [
        { path: "n", before: 1, after: 2 },
        { path: "breaks", before: "nobody", after: undefined },
      ],
      issues: [],
    });
    assert.deepEqual(await shop.publish({ n: 2 }, { wait: true }), {
      state: "released",
      version: 2,
      stableVersion: 2,
    });
    assert.deepEqual([config.current, releaseVersions(config)], [{ n: 2 }, { [name]: 2 }]);
    assert.equal((await shop.publish({ n: 2 }, { wait: true })).state, "unchanged");
    const { publishedAt, ...first } = (await shop.get({ version: 1 }))!;
    const values = { n: 1, breaks: "nobody" };
    assert.deepEqual(first, { version: 1, author: "ci", message: "first", state: "released", values, secrets: [] });
    assert(publishedAt.getTime() > 0);
    assert.equal((await shop.status()).summary, "version 2 is stable and runs on 1 of 1 instances");
    await client.kv.put(`${name}-other/current`, "not a configuration");
    const listed = await listConfigs(client, { prefix: name });
    assert.deepEqual(
      listed.map((entry) => [entry.name, entry.stable?.version]),
      [[name, 2]],
    );
    await config.close();
    assert.deepEqual((await shop.status()).instances, []);
    await assertFails(shop.publish({ n: Number.NaN }), "INVALID_ARGUMENT", /invalid value at n/);
    await assertFails(shop.publish({ text: "x".repeat(300_000) }), "CONFIG_INVALID", /the limit is 262144/);
    const sources = [clusterSource(client, { prefix: `${name}/` }), releaseSource(client, name)];
    await assertFails(loadConfig({ schema: z.object({}), sources }), "INVALID_ARGUMENT", /covers the keys/);
  });

  test("rollbacks go back step by step, and retention keeps what a rollback needs", async () => {
    const { client, name, shop } = await setUp();
    await using config = await startInstance(client, name, "a");
    await assertFails(shop.rollback(), "NOT_FOUND", /no earlier release/);
    for (const n of [1, 2, 3]) await shop.publish({ n });
    const reason = "too slow";
    const result = await shop.rollback({ message: reason, wait: true });
    assert.deepEqual([result, config.current.n], [{ state: "rolledBack", version: 3, stableVersion: 4, reason }, 2]);
    await assertFails(shop.rollback({ version: 3 }), "CONFLICT", /no longer the newest/);
    await shop.rollback({ wait: true });
    assert.deepEqual([config.current.n, (await shop.get())?.restores], [1, 1]);
    await assertFails(shop.rollback({ to: 3 }), "FAILED_PRECONDITION", /itself rolled back \(too slow\)/);
    await shop.publish({ n: 6 }, { maxHistory: 2 });
    for (const n of [7, 8, 9]) {
      await shop.publish({ n }, { canary: { percent: 1 } });
      await shop.rollback();
    }
    assert.deepEqual(await versions(shop), ["9 rolledBack", "8 rolledBack", "6 released", "5 released"]);
    assert.equal((await keysBelow(client, `${name}/releases/`)).length, 4);
    await shop.rollback({ wait: true });
    assert.equal(config.current.n, 1);
  });

  test("concurrent publishers conflict, and a lost response publishes once", async () => {
    const { name, shop } = await setUp();
    let interfere: (() => unknown) | undefined;
    const once = () => {
      const action = interfere;
      interfere = undefined;
      return action?.();
    };
    await using faulty = await connectWithFaults(world, beforeWrite(once));
    const other = new ConfigReleases(faulty.client, name);
    interfere = () => shop.publish({ n: 1 });
    await assertFails(other.publish({ n: 2 }), "CONFLICT", /expected version 0, but ci published version 1/);
    await assertFails(other.publish({ n: 2 }, { baseVersion: 0 }), "CONFLICT", /expected version 0/);
    faulty.faults.holdResponse("KV/Txn").drop();
    assert.equal((await other.publish({ n: 2 })).state, "released");
    faulty.faults.holdResponse("KV/Txn").drop();
    assert.equal((await other.rollback()).state, "rolledBack");
    assert.deepEqual(await versions(shop), ["3 released", "2 rolledBack", "1 released"]);
  });

  test("a canary reaches only the selected instances until it is promoted", async () => {
    const { client, name, shop } = await setUp();
    await assertFails(
      shop.publish({ n: 1 }, { canary: { percent: 50 } }),
      "FAILED_PRECONDITION",
      /none of the 0 running/,
    );
    await using a = await startInstance(client, name, "a", { labels: { zone: "x" } });
    await using b = await startInstance(client, name, "b");
    await using _c = await startInstance(client, name, "c");
    await assertFails(
      shop.publish({ n: 1 }, { canary: { labels: { zone: "y" } } }),
      "FAILED_PRECONDITION",
      /none of the 3/,
    );
    await assertFails(
      shop.publish({ n: 1 }, { canary: { instances: ["a", "z"] } }),
      "FAILED_PRECONDITION",
      /not running: z/,
    );
    await shop.publish({ n: 1 }, { canary: { percent: 34 } });
    assert.equal((await shop.status()).instances.filter(({ isCanary }) => isCanary).length, 2);
    await shop.rollback({ wait: true });
    assert.equal((await shop.publish({ n: 2 }, { canary: { labels: { zone: "x" } }, bakeTime: "1h" })).state, "canary");
    await assertFails(shop.publish({ n: 3 }), "CONFLICT", /canary of version 2 by ci is in progress/);
    await using late = await startInstance(client, name, "late", { labels: { zone: "y" } });
    const { summary } = await waitForStatus(shop, ({ instances }) => instances[0]?.state === "baking");
    assert.equal(summary, "the canary of version 2 is in progress: waiting for a");
    assert.deepEqual([a.current.n, b.current.n, late.current.n], [2, 0, 0]);
    await assertFails(shop.promote({ version: 1 }), "FAILED_PRECONDITION", /no canary of version 1/);
    assert.equal((await shop.promote({ wait: true })).state, "released");
    assert.deepEqual([a.current.n, b.current.n, late.current.n], [2, 2, 2]);
  });

  test("a rejected canary is rolled back, even after the instance has gone", async () => {
    const { client, name, shop } = await setUp();
    await shop.publish({ n: 1 });
    const a = await startInstance(client, name, "a");
    await using _b = await startInstance(client, name, "b");
    await using rest = await startInstance(client, name, "rest");
    rest.on("change", () => assert.fail("the canary reached another instance"));
    await shop.publish({ n: 2, breaks: "a" }, { canary: { instances: ["a", "b"] }, bakeTime: 0 });
    await waitForStatus(shop, ({ summary }) => summary.includes("was rolled back"));
    await a.close();
    // A canary that restarts uses the stable release instead of failing to start.
    const restarted = await startInstance(client, name, "a");
    assert.deepEqual([restarted.current.n, restarted.rejection], [1, undefined]);
    await restarted.close();
    assert.match((await shop.status()).summary, /version 2 was rolled back: a rejected it: breaks: does not/);
    await assertFails(shop.promote(), "FAILED_PRECONDITION", /a rejected it/);
    const { state, version, stableVersion } = await new ConfigReleases(client, name).finish();
    assert.deepEqual([state, version, stableVersion], ["rolledBack", 2, 1]);
    assert.equal((await shop.finish()).state, "unchanged");
  });

  test("a failure that is reported during promotion prevents it", async () => {
    const { client, name, shop } = await setUp();
    let isHealthy = true;
    const check = { run: () => isHealthy, interval: 5, timeout: "1m", failureThreshold: 1 } as const;
    await using _a = await startInstance(client, name, "a", { check });
    await shop.publish({ n: 1 }, { canary: { percent: 100 }, bakeTime: 0 });
    await waitForStatus(shop, ({ rollout }) => rollout?.verdict === "passed");
    const slow = await world.connect(
      beforeWrite(async () => {
        isHealthy = false;
        await waitForStatus(shop, ({ summary }) => summary.includes("was rolled back"));
      }),
    );
    const { state, reason, stableVersion } = await new ConfigReleases(slow, name).finish();
    assert.deepEqual(
      [state, reason, stableVersion],
      ["rolledBack", "a turned unhealthy: health check returned false", 0],
    );
  });

  test("a release that makes an instance unhealthy is rolled back, and one that heals it is not", async () => {
    const { client, name, shop } = await setUp();
    await shop.publish({ n: 1 });
    let n = 1;
    let isReported = false;
    const run = async (): Promise<boolean> => {
      // The instance reports the fix before its first check with it has passed.
      if (n === 5 && !isReported)
        isReported = Boolean(await waitForStatus(shop, ({ instances: [a] }) => a?.version === 5));
      return n !== 2;
    };
    const check = { run, interval: 5, timeout: "1m" } as const;
    await using config = await startInstance(client, name, "a", { check });
    config.on("change", (next) => {
      n = next.n;
    });
    await waitForStatus(shop, ({ instances }) => instances[0]?.state === "applied");
    const result = await shop.publish({ n: 2 }, { wait: true });
    assert.deepEqual([result.state, result.stableVersion, (await shop.get())?.values], ["rolledBack", 3, { n: 1 }]);
    await waitForStatus(shop, ({ instances: [a] }) => a?.state === "applied" && a.version === 3);
    await shop.publish({ n: 4 }, { wait: true });
    n = 2;
    await waitForStatus(shop, ({ instances: [a] }) => a?.state === "unhealthy" && a.version === 4);
    const fix = await shop.publish({ n: 5 }, { canary: { percent: 1 }, bakeTime: 0, wait: true });
    assert.equal(fix.state, "released");
  });

  test("a canary that crashes fails the release, and one that shuts down does not", async () => {
    const { client, name, shop } = await setUp();
    await using session = await openSession(client);
    await using _crashing = await startInstance(client, name, "crashing", { session });
    await using _a = await startInstance(client, name, "a");
    await shop.publish({ n: 1 }, { canary: { instances: ["crashing"] }, bakeTime: "1h" });
    await session.close();
    assert.equal((await shop.finish()).reason, "crashing disappeared without shutting down");
    for (const [n, instances, expected] of [
      [2, ["leaving"], "rolledBack"],
      [3, ["leaving", "a"], "released"],
    ] as const) {
      // Its check never ends, so it cannot pass before it leaves.
      const check = { run: () => new Promise(() => undefined), timeout: "1h" } as const;
      const leaving = await startInstance(client, name, "leaving", { check });
      await shop.publish({ n }, { canary: { instances }, bakeTime: 0 });
      await waitFor("the canary is applied", () => leaving.current.n === n);
      await leaving.close();
      assert.equal((await shop.finish()).state, expected);
    }
  });

  test("a release fails if all instances crash during its rollout, but not if they shut down", async () => {
    const { client, name, shop } = await setUp();
    const rollOut = async (n: number, end: () => Promise<unknown>) => {
      const publishing = shop.publish({ n }, { wait: true, bakeTime: "1h" });
      await waitForStatus(shop, ({ instances }) => instances[0]?.state === "baking");
      await end();
      return publishing;
    };
    const leaving = await startInstance(client, name, "a");
    assert.equal((await rollOut(1, () => leaving.close())).state, "released");
    const session = await openSession(client);
    await using _crashing = await startInstance(client, name, "b", { session });
    const { state, reason } = await rollOut(2, () => session.close());
    assert.deepEqual([state, reason], ["rolledBack", "all instances disappeared without shutting down"]);
    assert.deepEqual((await shop.get())?.values, { n: 1 });
  });

  test("a publisher that stops waiting for the rollout learns that its release was published", async () => {
    const { client, name, shop } = await setUp();
    await using _instance = await startInstance(client, name, "a");
    const stop = new AbortController();
    const options = { wait: true, bakeTime: "1h", signal: stop.signal, onProgress: () => stop.abort() } as const;
    await assert.rejects(shop.publish({ n: 1 }, options), { code: "ABORTED", outcome: "applied" });
    assert.deepEqual((await shop.get())?.values, { n: 1 });
  });

  test("after the keys are deleted, an instance's old release does not pass for a new one", async () => {
    const { client, name, shop } = await setUp();
    await shop.publish({ n: 1 });
    await using _instance = await startWith(schemaFor("a").extend({ n: z.number() }), client, name);
    await client.kv.delete({ prefix: `${name}/` });
    await waitForStatus(shop, ({ instances }) => instances[0]?.state === "rejected");
    const result = await shop.publish({ n: 2, breaks: "a" }, { canary: { percent: 100 }, wait: true });
    assert.deepEqual([result.state, result.version], ["rolledBack", 2]);
  });

  test("a canary that does not report is neither promoted nor kept after the timeout", async () => {
    const { client, name, shop } = await setUp();
    await using proxied = await connectThroughProxy(world);
    await using _a = await startInstance(client, name, "a");
    await using _b = await startInstance(proxied.client, name, "b", { session: { ttl: "5m" } });
    proxied.proxy.blackhole();
    await shop.publish({ n: 1 }, { canary: { percent: 100 }, bakeTime: 0 });
    await waitForStatus(shop, ({ instances }) => instances[0]?.state === "applied");
    await assertFails(shop.promote(), "FAILED_PRECONDITION", /has not been applied by b/);
    const { state, reason } = await shop.finish({ timeout: 100 });
    assert.deepEqual([state, reason?.startsWith("timed out")], ["rolledBack", true]);
    proxied.proxy.heal();
  });

  test("a publisher that is killed before any of its writes leaves a rollout that finish() completes", async () => {
    const { client, name, shop } = await setUp();
    await using a = await startInstance(client, name, "a");
    await using b = await startInstance(client, name, "b");
    const cases = [
      { writes: 1, breaks: "", stage: "canary", state: "released" },
      { writes: 2, breaks: "", stage: "all", state: "released" },
      { writes: 1, breaks: "a", stage: undefined, state: "rolledBack" },
      { writes: 2, breaks: "b", stage: undefined, state: "rolledBack" },
    ];
    for (const [index, { writes, breaks, stage, state }] of cases.entries()) {
      let count = 0;
      const killed = new AbortController();
      const doomed = await world.connect(
        beforeWrite(() => {
          if (count++ < writes) return;
          killed.abort();
          throw new Error("killed");
        }),
      );
      const options = { canary: { instances: ["a"] }, bakeTime: 0, wait: true, signal: killed.signal };
      await assert.rejects(new ConfigReleases(doomed, name).publish({ n: index + 1, breaks }, options));
      assert.equal((await shop.status()).rollout?.stage, stage);
      const results = await Promise.all([shop.finish(), shop.finish()]);
      assert(
        results.some((result) => result.state === state),
        JSON.stringify(results),
      );
      await waitFor("both run the stable release", () => [a, b].every((c) => c.current.n === Math.min(index + 1, 2)));
    }
    assert.deepEqual(await versions(shop), ["5 released", "4 rolledBack", "3 rolledBack", "2 released", "1 released"]);
  });

  test("the lastGood file holds the stable release, not a canary", async () => {
    const { name, shop } = await setUp();
    await using proxied = await connectThroughProxy(world);
    const lastGood = join(dir, `${world.target.name}.json`);
    await shop.publish({ n: 1 });
    const first = await startWith(schemaFor("a"), proxied.client, name, { instance: "a" }, { lastGood });
    await shop.publish({ n: 2 }, { canary: { percent: 100 } });
    await waitFor("the canary is applied", () => first.current.n === 2);
    await first.close();
    await proxied.proxy.refuse();
    await shop.rollback();
    await shop.publish({ n: 3 });
    await using config = await startWith(schemaFor("a"), proxied.client, name, {}, { lastGood, timeout: 1 });
    assert.deepEqual([config.fallback?.kind, config.current.n, releaseVersions(config)[name]], ["lastGood", 1, 1]);
    await proxied.proxy.accept();
    await waitForStatus(shop, ({ instances }) => instances[0]?.version === 3);
  });

  test("health checks with an unchanged result write no report", async () => {
    const { client, name, shop } = await setUp();
    let runs = 0;
    await using _a = await startInstance(client, name, "a", {
      check: { run: () => ++runs, interval: 1, timeout: "1m" },
    });
    await waitForStatus(shop, ({ instances }) => instances[0]?.state === "applied");
    const revision = async () => (await client.kv.keys({ prefix: `${name}/reports/instances/` }))[0]?.modRevision;
    const [before, runsBefore] = [await revision(), runs];
    await waitFor("more checks have run", () => runs > runsBefore + 20);
    assert.equal(await revision(), before);
  });

  test("a report is restored after its session is lost, and does not wake other instances", async () => {
    const { name, shop } = await setUp();
    const client = await world.connect();
    await using _a = await startInstance(client, name, "a");
    assert.deepEqual(
      client.inspect().watches.map(({ keys }) => keys),
      [`${name}/current`],
    );
    const reports = async () => (await client.kv.list({ prefix: `${name}/reports/instances/` })).items;
    const { leaseId } = (await reports())[0]!;
    await (await defaultSession(client)).close();
    await waitFor("a new report", async () => (await reports()).some((report) => report.leaseId !== leaseId));
    assert.equal((await shop.status()).instances.length, 1);
  });
});
