// Tests of canaries that are widened, or that instances join by their labels.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createDeferred } from "../../../../lib/async/abort.ts";
import { ConfigReleases, openSession } from "../../../../recipes/index.ts";
import { op } from "../../../../sdk/index.ts";
import { connectWithFaults } from "../../../support/faults.ts";
import { eachTarget } from "../../support.ts";
import { assertFails, beforeWrite, schemaFor, startInstance, startWith, waitForStatus } from "./releases-support.ts";

const labels = { track: "canary" };

eachTarget((world) => {
  async function setUp() {
    const client = await world.connect();
    const name = `${world.prefix()}shop`;
    const shop = new ConfigReleases(client, name);
    await shop.publish({ n: 1 });
    const passed = () => waitForStatus(shop, ({ rollout }) => rollout?.verdict === "passed");
    return { client, name, shop, passed };
  }

  test("a canary is widened from 10% to 50% to all, and no instance loses it", async (t) => {
    const { client, name, shop } = await setUp();
    const fleet = await Promise.all([..."abcdefghij"].map((id) => startInstance(client, name, id)));
    t.after(() => Promise.all(fleet.map((config) => config.close())));
    const count = () => fleet.filter(({ current }) => current.n === 2).length;
    await assertFails(shop.widen({ percent: 50 }), "FAILED_PRECONDITION", /no canary is in progress/);
    await shop.publish({ n: 2 }, { canary: { instances: ["a"] }, bakeTime: 0 });
    await assertFails(shop.widen({ percent: 50 }, { version: 1 }), "FAILED_PRECONDITION", /no canary of version 1/);
    await assertFails(shop.widen({ instances: ["z"] }, { wait: true }), "FAILED_PRECONDITION", /not running: z/);
    for (const [percent, expected] of [
      [10, 1],
      [50, 5],
      [50, 5],
    ] as const) {
      const { state } = await shop.widen({ percent }, { wait: true, autoPromote: false });
      assert.deepEqual([state, count(), fleet[0]?.current.n], ["canary", expected, 2]);
    }
    await assertFails(shop.widen({ percent: 20 }), "FAILED_PRECONDITION", /already covers 50%/);
    assert.equal((await shop.widen({ percent: 80 }, { wait: true })).state, "released");
    assert.equal(count(), 10);
  });

  test("widening awaits the bake time, survives a lost response, and stops at a rejection", async () => {
    const { client, name, shop } = await setUp();
    await using _a = await startInstance(client, name, "a");
    await using b = await startInstance(client, name, "b");
    await using rest = await startInstance(client, name, "rest");
    rest.on("change", () => assert.fail("the canary reached another instance"));
    await shop.publish({ n: 2 }, { canary: { instances: ["a"] }, bakeTime: "1h", wait: true, autoPromote: false });
    const waiting = createDeferred<void>();
    const widening = shop.widen({ percent: 100 }, { wait: true, onProgress: () => waiting.resolve() });
    await waiting.promise;
    assert.equal((await shop.status()).rollout?.reason, "waiting for a");
    await shop.rollback();
    assert.equal((await widening).state, "rolledBack");

    await shop.publish(
      { n: 3, breaks: "b" },
      { canary: { instances: ["a"] }, bakeTime: "1h", wait: true, autoPromote: false },
    );
    await using faulty = await connectWithFaults(world);
    faulty.faults.holdResponse("KV/Txn").drop();
    assert.equal((await new ConfigReleases(faulty.client, name).widen({ instances: ["b"] })).state, "canary");
    await waitForStatus(shop, ({ summary }) => summary.includes("was rolled back"));
    await assertFails(shop.widen({ percent: 100 }), "FAILED_PRECONDITION", /failed to widen .*b rejected it/);
    const { state, reason } = await shop.widen({ percent: 100 }, { wait: true });
    assert.deepEqual([state, reason?.startsWith("b rejected it"), b.current.n], ["rolledBack", true, 1]);
  });

  // The instance adds its ID itself, because a canary outlives its publisher. If it took the canary without storing its
  // ID, it could reject a release that is already being promoted.
  test("a recreated instance with the canary's labels starts with the canary", async () => {
    const { client, name, shop, passed } = await setUp();
    const first = await startInstance(client, name, "pod-1", { labels });
    await shop.publish({ n: 2 }, { canary: { labels }, bakeTime: 0, wait: true, autoPromote: false });
    await first.close();
    assert.match((await shop.status()).summary, /in progress: waiting for an instance with the canary's labels/);
    await assertFails(shop.promote(), "FAILED_PRECONDITION", /no instance runs the canary/);
    await using faulty = await connectWithFaults(world);
    faulty.faults.holdResponse("KV/Txn").drop();
    const second = await startInstance(faulty.client, name, "pod-2", { labels: { ...labels, zone: "a" } });
    await using other = await startInstance(client, name, "other", { labels: { track: "stable" } });
    await using silent = await startInstance(client, name, "silent", { labels, report: false });
    assert.deepEqual([second.current.n, other.current.n, silent.current.n], [2, 1, 1]);
    await passed();
    await second.close();

    // The labels still apply after the canary was widened in another way.
    await using _third = await startInstance(client, name, "pod-3", { labels });
    await shop.widen({ instances: ["other"] }, { wait: true, autoPromote: false });
    await using fourth = await startInstance(client, name, "pod-4", { labels });
    assert.equal(fourth.current.n, 2);
    assert.equal((await shop.finish()).state, "released");
  });

  test("a joined instance that rejects the canary or crashes fails it", async () => {
    const { client, name, shop } = await setUp();
    await using _a = await startInstance(client, name, "a", { labels });
    await shop.publish({ n: 2, breaks: "late" }, { canary: { labels }, bakeTime: 0 });
    const late = await startInstance(client, name, "late", { labels });
    await late.close();
    const later = await startInstance(client, name, "later", { labels });
    assert.deepEqual([late.current.n, later.current.n], [1, 1]);
    await later.close();
    assert.match((await shop.finish()).reason ?? "", /^late rejected it/);

    await shop.publish({ n: 3 }, { canary: { labels }, bakeTime: 0 });
    await (await startInstance(client, name, "crashing", { labels })).close();
    const session = await openSession(client);
    await using _crashing = await startInstance(client, name, "crashing", { labels, session });
    await session.close();
    assert.equal((await shop.finish()).reason, "crashing disappeared without shutting down");
  });

  test("a listed instance that restarts with its ID and then crashes fails the canary", async () => {
    const { client, name, shop } = await setUp();
    await using _a = await startInstance(client, name, "a", { labels });
    const first = await startInstance(client, name, "b", { labels });
    await shop.publish({ n: 2 }, { canary: { labels }, bakeTime: 0, wait: true, autoPromote: false });
    await first.close();
    const session = await openSession(client);
    await using _second = await startInstance(client, name, "b", { labels, session });
    await session.close();
    assert.equal((await shop.finish()).reason, "b disappeared without shutting down");
  });

  for (const verb of ["promote", "widen"] as const) {
    test(`an instance that joins during ${verb} prevents it until it has applied the canary`, async () => {
      const { client, name, shop, passed } = await setUp();
      await using _a = await startInstance(client, name, "a", { labels });
      await using rest = await startInstance(client, name, "rest");
      await shop.publish({ n: 2 }, { canary: { labels }, bakeTime: 0 });
      await passed();
      const [applying, resumed] = [createDeferred<void>(), createDeferred<void>()];
      const apply = async ({ n }: { readonly n: number }): Promise<void> => {
        applying.resolve();
        await resumed.promise;
        if (n === 2) throw new Error("broken here");
      };
      let starting: Promise<AsyncDisposable> | undefined;
      const slow = await world.connect(
        beforeWrite(() => {
          starting ??= startWith(schemaFor("late"), client, name, { instance: "late", labels }, { apply });
          return applying.promise;
        }),
      );
      const publisher = new ConfigReleases(slow, name);
      const call = verb === "promote" ? publisher.promote() : publisher.widen({ percent: 100 });
      await assertFails(call, "FAILED_PRECONDITION", /has not been applied by late/).finally(resumed.resolve);
      await using _late = await starting;
      assert.deepEqual(
        [(await shop.finish()).reason, rest.current.n],
        ["late rejected it: `apply` failed: broken here", 1],
      );
    });
  }

  test("a join or first report that arrives after close() does not block the rollout", async () => {
    const { client, name, shop } = await setUp();
    await using _a = await startInstance(client, name, "a", { labels });
    await shop.publish({ n: 2 }, { canary: { labels }, bakeTime: 0 });
    for (const options of [{ labels }, {}]) {
      await using faulty = await connectWithFaults(world);
      const held = faulty.faults.holdRequest("KV/Txn");
      held.drop();
      await (await startInstance(faulty.client, name, "late", options)).close();
      await held.release();
      assert.deepEqual(
        (await shop.status()).instances.map(({ id }) => id),
        ["a"],
      );
    }
  });

  test("an instance keeps the stable release if the canary ends before it has joined, or is full", async () => {
    const { client, name, shop } = await setUp();
    await using _a = await startInstance(client, name, "a", { labels });
    await shop.publish({ n: 2 }, { canary: { labels } });
    let withdrawal: Promise<unknown> | undefined;
    const slow = await world.connect(beforeWrite(() => (withdrawal ??= shop.rollback())));
    const apply = ({ n }: { readonly n: number }) => assert.equal(n, 1);
    const late = await startWith(schemaFor("late"), slow, name, { labels }, { apply });
    assert.equal(late.rejection, undefined);
    await late.close();

    await shop.publish({ n: 3 }, { canary: { labels } });
    const joins = `${name}/reports/verdicts/0000000003/joined/`;
    for (let start = 0; start < 1000; start += 100) {
      const puts = Array.from({ length: 100 }, (_, index) => op.put(joins + (start + index), ""));
      await client
        .txn()
        .then(...puts)
        .commit();
    }
    await using extra = await startInstance(client, name, "extra", { labels });
    assert.equal(extra.current.n, 1);
  });
});
