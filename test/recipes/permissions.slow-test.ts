// Checks the permission table of docs/guide/permissions.md, and that a denied request names its key ranges.
import assert from "node:assert/strict";
import { once as nextEvent } from "node:events";
import { test } from "node:test";
import {
  Barrier,
  Counter,
  DoubleBarrier,
  Election,
  Mutex,
  openSession,
  Queue,
  ReadWriteLock,
  Registry,
  runOnce,
  Semaphore,
  SharedValue,
  startSchedule,
  Topic,
} from "../../recipes/index.ts";
import { type Client, compare, op } from "../../sdk/index.ts";
import { type Simulation, simulate } from "../support/simulation.ts";
import { sleep, waitFor } from "../support/wait.ts";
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
    const advice = /needs readwrite permission on prefix "other\/"; add `locks: \["other"\]`/;
    await assert.rejects(new Mutex(client, "other").acquire(), advice);
    // The line would not allow these, so it is not named.
    const beside = client.txn().then(op.put("other/a", ""), op.get("other0"));
    await assert.rejects(beside.commit(), needs('write permission on key "other/a", read permission on key "other0"'));
    await assert.rejects(client.kv.list({ from: "other/" }), needs('read permission on all keys from "other/"'));
  });
});

/** Enables auth, and connects a user with write access to `prefixes`. */
async function startWithAuth(world: Simulation, ...prefixes: string[]) {
  const { auth } = await world.connect();
  await auth.roles.add("app");
  for (const prefix of prefixes) await auth.roles.grantPermission("app", "readwrite", { prefix });
  for (const user of ["root", "app"]) {
    await auth.users.add(user, "secret");
    await auth.users.grantRole(user, user);
  }
  await auth.enable();
  const root = await world.connect({ credentials: { username: "root", password: "secret" } });
  return {
    root,
    client: await world.connect({ credentials: { username: "app", password: "secret" } }),
    revoke: (prefix: string) => root.auth.roles.revokePermission("app", { prefix }),
    grant: (prefix: string) => root.auth.roles.grantPermission("app", "readwrite", { prefix }),
  };
}

simulate("registrations and status keys return with their permission", async (world) => {
  const { root, client, revoke, grant } = await startWithAuth(world, "");
  const registry = new Registry(client);
  const registration = await registry.register({ service: "s", address: "a:1" });
  const closed = (await registry.register({ service: "s", address: "b:1" })).on("warning", () => undefined);
  let isHealthy = true;
  const check = { run: () => assert(isHealthy), interval: "1s" } as const;
  (await registry.register({ service: "sick", address: "c:1", check })).on("warning", () => undefined);

  await revoke("");
  isHealthy = false;
  await sleep(60_000);
  assert.equal(registration.state, "registering");
  assert.equal(await root.kv.count({ prefix: "" }), 0);
  await closed.close();

  await grant("");
  await sleep(6000);
  assert.deepEqual([registration.state, registration.epoch], ["registered", 2]);
  await using catalog = await new Registry(root).openCatalog();
  const instances = ["s", "sick"].flatMap((service) => catalog.instances(service));
  assert.deepEqual(
    instances.map(({ address, state }) => `${address} ${state}`),
    ["a:1 listed", "c:1 unhealthy"],
  );
  assert.deepEqual(world.warnings.map((warning) => warning.split(": ")[1]).sort(), [
    "failed to update the registration of s",
    "failed to watch the registration of s",
  ]);
});

simulate("a registration returns after its user was deleted and created again", async (world) => {
  const { root, client } = await startWithAuth(world, "");
  const registration = await new Registry(client).register({ service: "s", address: "a:1" });
  await root.auth.users.delete("app");
  await sleep(60_000);
  await root.auth.users.add("app", "secret");
  await root.auth.users.grantRole("app", "app");
  await waitFor("it is registered", () => registration.state === "registered");
});

simulate("a lock whose release was denied is released when the permission returns", async (world) => {
  const { root, client, revoke, grant } = await startWithAuth(world, "");
  const lock = await new Mutex(client, "a").acquire();
  await revoke("");
  await assert.rejects(lock.release(), { code: "PERMISSION_DENIED" });
  await sleep(1000);
  await grant("");
  await new Mutex(root, "a").acquire({ timeout: "1m" });
  assert.equal(lock.session.state, "held");
});

simulate("a lock that has lost its permission affects neither new locks nor other sessions", async (world) => {
  const { client, revoke } = await startWithAuth(world, "revoked/", "kept/");
  const doomed = await new Mutex(client, "revoked", { session: { ttl: "60s" } }).acquire();
  const other = await openSession(client, { ttl: "5s" });
  await revoke("revoked/");
  const kept = await new Mutex(client, "kept", { session: { ttl: "60s" } }).acquire();
  await assert.rejects(new Mutex(client, "revoked/other").acquire(), { code: "PERMISSION_DENIED" });
  await sleep(90_000);
  assert.deepEqual([doomed.state, kept.state, other.state], ["lost", "held", "held"]);
});

simulate("a topic reader continues after a denied read", async (world) => {
  const { root, client, revoke, grant } = await startWithAuth(world, "");
  await using reader = new Topic(client, "t").read();
  const denied = assert.rejects(reader.next(), { code: "PERMISSION_DENIED" });
  await sleep(1000);
  await revoke("");
  await new Topic(root, "t").publish("a");
  await denied;
  await grant("");
  assert.equal((await reader.next()).value?.value, "a");
});
