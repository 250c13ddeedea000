// Checks the permission table of docs/guide/permissions.md, and that a denied request names its key ranges.
import assert from "node:assert/strict";
import { once as nextEvent } from "node:events";
import { test } from "node:test";
import {
  Barrier,
  Counter,
  DoubleBarrier,
  Election,
  Group,
  Mutex,
  Queue,
  ReadWriteLock,
  runOnce,
  Semaphore,
  SharedValue,
  startSchedule,
  Topic,
} from "../../recipes/index.ts";
import { type Client, compare, op } from "../../sdk/index.ts";
import { eachTarget } from "./support.ts";

type Range = "key" | "prefix";

const recipes: readonly (readonly [string, readonly Range[], (client: Client, name: string) => Promise<unknown>])[] = [
  ["Mutex", ["prefix"], (client, name) => new Mutex(client, name).runExclusive(() => undefined)],
  ["ReadWriteLock", ["prefix"], (client, name) => new ReadWriteLock(client, name).write.runExclusive(() => undefined)],
  ["Semaphore", ["prefix"], (client, name) => new Semaphore(client, name, { permits: 2 }).runExclusive(() => 0)],
  ["Election", ["prefix"], (client, name) => new Election(client, name).lead("a", (leader) => leader.proclaim("b"))],
  [
    "DoubleBarrier",
    ["prefix"],
    async (client, name) => (await new DoubleBarrier(client, name, { count: 1 }).enter()).leave(),
  ],
  ["Group", ["prefix"], async (client, name) => (await new Group(client, name).join()).close()],
  [
    "Barrier",
    ["key"],
    async (client, name) => (await new Barrier(client, name).hold()) && new Barrier(client, name).release(),
  ],
  ["Counter", ["key", "prefix"], (client, name) => new Counter(client, name).add()],
  ["SharedValue", ["key", "prefix"], (client, name) => new SharedValue(client, name).set("a")],
  ["once", ["key", "prefix"], (client, name) => runOnce(client, name, () => undefined)],
  [
    "schedule",
    ["key", "prefix"],
    async (client, name) => {
      await using job = startSchedule(client, name, "* * * * * *", () => undefined);
      await nextEvent(job, "run");
    },
  ],
];

eachTarget((world) => {
  let client: Client;
  const setUp = async (): Promise<void> => {
    const root = await world.connect();
    await root.auth.roles.add("app");
    for (const [name, ranges] of recipes) {
      for (const range of ranges) {
        await root.auth.roles.grantPermission("app", "readwrite", range === "key" ? name : { prefix: `${name}/` });
      }
    }
    for (const user of ["root", "app"]) {
      await root.auth.users.add(user, "secret");
      await root.auth.users.grantRole(user, user);
    }
    await root.auth.enable();
    client = await world.connect({ credentials: { username: "app", password: "secret" } });
  };
  let ready: Promise<void> | undefined;

  for (const [name, ranges, use] of recipes) {
    test(`${name} needs permission only on its ${ranges.join(" and ")}`, async () => {
      await (ready ??= setUp());
      await use(client, name);
    });
  }

  test("revoking the permission on one topic does not block the topics and queues that share its lease", async () => {
    await (ready ??= setUp());
    const root = await world.connect({ credentials: { username: "root", password: "secret" } });
    const { roles } = root.auth;
    await roles.grantPermission("app", "readwrite", { prefix: "kept/" });
    await roles.grantPermission("app", "readwrite", { prefix: "revoked/" });
    const revoked = new Topic(client, "revoked");
    await revoked.publish("a");
    await new Topic(client, "revoked", { retention: "2h" }).publish("a");
    await roles.revokePermission("app", { prefix: "revoked/" });

    await new Topic(client, "kept/topic").publish("a");
    const queue = new Queue(client, "kept/queue", { idRetention: "2h" });
    await queue.add("a", { id: "a" });
    await (await queue.take()).done();

    const leases = (await root.lease.list()).length;
    await assert.rejects(revoked.publish("b"), { code: "PERMISSION_DENIED" });
    assert.equal((await root.lease.list()).length, leases);
    assert.equal(await root.kv.count({ prefix: "kept/topic/messages/" }), 1);
  });

  test("a denied request names the ranges and permissions that it needs", async () => {
    await (ready ??= setUp());
    const needs =
      (text: string) => (error: Error & { readonly code?: string; readonly requiredPermissions?: string }) => {
        assert.equal(error.code, "PERMISSION_DENIED");
        assert.equal(error.message.split(": the request needs ")[1], text);
        assert.equal(error.requiredPermissions, text);
        return true;
      };
    await assert.rejects(client.kv.get("a"), needs('read permission on key "a"'));
    await using namespaced = client.clone({ namespace: "n/" });
    await assert.rejects(namespaced.kv.put("a", ""), needs('write permission on key "n/a"'));
    await assert.rejects(client.kv.delete({ from: "a", to: "c" }), needs('write permission on range ["a", "c")'));
    await assert.rejects(client.kv.list({ prefix: "" }), needs("read permission on all keys"));
    await assert.rejects(client.watch({ prefix: "a/" }).ready, needs('read permission on prefix "a/"'));
    const nested = client.txn().then(op.put("a", "")).asOp();
    await assert.rejects(
      client
        .txn()
        .if(compare("a").missing())
        .then(nested)
        .else(op.list({ prefix: "b/" }))
        .commit(),
      needs('readwrite permission on key "a", read permission on prefix "b/"'),
    );
    await assert.rejects(new Mutex(client, "other").acquire(), /read permission on prefix "other\/"/);
  });
});
