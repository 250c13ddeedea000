// Tests of the catalog and instance inspection.
// A catalog mirrors the store, so unlike a resolver it becomes empty when an outage expires all leases.
import assert from "node:assert/strict";
import type { EventEmitter } from "node:events";
import { test } from "node:test";
import { inspectLeasedInstances } from "../../../../recipes/for-tools.ts";
import { type Catalog, Registry } from "../../../../recipes/index.ts";
import { TimeoutError } from "../../../../sdk/index.ts";
import { summarizeServices } from "../../../../tools/cli/service/summary.ts";
import { rejection } from "../../../sdk/harness.ts";
import { waitFor } from "../../../support/wait.ts";
import { connectThroughProxy, eachTarget } from "../../support.ts";

const goValue = (address: string): string => JSON.stringify({ Op: 0, Addr: address, Metadata: null });

/** Names and numbers of instances, without the test's own prefix. */
const shown = (catalog: Catalog, prefix: string): string =>
  summarizeServices(catalog)
    .map(({ name, instances }) => `${name.slice(prefix.length)}:${instances}`)
    .join(" ");

eachTarget((world) => {
  test("the catalog includes other clients' instances and counts a shared address once", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    const registry = new Registry(client);
    const register = (service: string, address: string, id?: string) =>
      registry.register({ service: prefix + service, address, ...(id === undefined ? {} : { id }) });
    const [first] = await Promise.all([
      register("user", "10.0.0.1:80"),
      register("user", "10.0.0.1:80"),
      register("user", "unix:/run/user.sock"),
      register("user/admin", "10.0.0.2:80", "one"),
    ]);
    await client.kv.put(`services/${prefix}go/http://10.0.0.3/x`, goValue("http://10.0.0.3/x"));
    await client.kv.put(`services/${prefix}go/deep/two`, goValue("10.0.0.4:80"));
    // None of these is an instance of anything.
    for (const [key, value] of [
      ["folder/", ""],
      ["text/a", "hello"],
      ["json/a", '{"port":80}'],
    ]) {
      await client.kv.put(`services/${prefix}${key}`, value!);
    }
    await using list = await registry.openCatalog({ startsWith: prefix });
    await waitFor(
      "both workers have their keys again",
      async () => (await client.kv.count({ prefix: `services/${prefix}user/` })) === 4,
    );
    await waitFor("it has all", () => shown(list, prefix) === "go:1 go/deep:1 user:2 user/admin:1");
    await waitFor("it has both workers", () => list.instances(`${prefix}user`).length === 3);
    for (const { name, instances } of summarizeServices(list)) {
      await using resolver = await registry.resolve(name);
      assert.equal(resolver.endpoints.length, instances, name);
    }
    assert.deepEqual(list.instances(`${prefix}user`), await registry.inspect(`${prefix}user`));
    assert.deepEqual(
      list.instances(`${prefix}user`).map(({ weight }) => weight),
      [1, 1, 1],
      "one entry per process",
    );
    await using users = await registry.openCatalog({ startsWith: `${prefix}user/` });
    assert.equal(shown(users, `${prefix}user/`), "admin:1");
    await first!.close();
    assert.equal(shown(list, prefix), "go:1 go/deep:1 user:2 user/admin:1", "the other worker is still there");
  });

  test("the catalog emits change when a service is added, updated or removed", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    const registry = new Registry(client);
    await using list = await registry.openCatalog({ startsWith: prefix });
    assert.equal(list.services.length, 0);
    const seen: string[] = [];
    list.on("change", ({ services }) =>
      seen.push(services.map((name) => `${name} ${list.instances(name).length}`).join()),
    );
    const one = await registry.register({ service: `${prefix}a`, address: "a:1" });
    await waitFor("it came", () => seen.length === 1);
    const revision = list.revisionOf(`${prefix}a`);
    await one.update({ weight: 2 });
    await waitFor("it changed", () => seen.length === 2);
    assert(list.revisionOf(`${prefix}a`) > revision);
    await client.kv.put(`services/${prefix}a/x`, goValue("b:1"));
    // A watch may deliver several revisions in one batch, which is one change.
    await waitFor("an instance is added", () => seen.length === 3);
    await client.kv.put(`services/${prefix}a/x`, "no endpoint any more");
    await waitFor("it is removed", () => seen.length === 4);
    await one.close();
    await waitFor("it went", () => list.services.length === 0);
    assert.deepEqual(
      seen,
      [1, 1, 2, 1, 0].map((count) => `${prefix}a ${count}`),
    );
  });

  test("catalogs, resolvers and health checkers emit close once, also when their client closes", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    const registry = new Registry(client);
    const open = async () => [
      await registry.openCatalog({ startsWith: prefix }),
      await registry.resolve(`${prefix}s`),
      await registry.startHealthChecker({ startsWith: prefix, allow: [] }),
    ];
    const [closed, orphaned] = [await open(), await open()];
    const ended: object[] = [];
    for (const each of [...closed, ...orphaned]) (each as EventEmitter).on("close", () => ended.push(each));
    for (const each of [...closed, ...closed]) await each.close();
    assert.deepEqual(ended, closed);
    await client.close();
    await waitFor("the others have ended", () => orphaned.every((each) => ended.includes(each)));
    for (const each of orphaned) await each.close();
    assert.equal(ended.length, 6);
  });

  test("the catalog catches up after a partition", async () => {
    await using cut = await connectThroughProxy(world);
    const direct = new Registry(await world.connect());
    const prefix = world.prefix();
    const [one, two] = await Promise.all(
      ["a", "b"].map((name) => direct.register({ service: prefix + name, address: "a:1" })),
    );
    await using list = await new Registry(cut.client).openCatalog({ startsWith: prefix });
    assert.equal(shown(list, prefix), "a:1 b:1");
    await cut.proxy.refuse();
    await waitFor("its age is told", () => list.staleForMs() > 0);
    await one!.close();
    const three = await direct.register({ service: `${prefix}c`, address: "a:1" });
    assert.equal(shown(list, prefix), "a:1 b:1");
    const error = await rejection(new Registry(cut.client).openCatalog({ startsWith: prefix, timeout: 100 }));
    assert(error instanceof TimeoutError, String(error));
    await cut.proxy.accept();
    await waitFor("it has caught up", () => shown(list, prefix) === "b:1 c:1");
    await Promise.all([two!.close(), three.close()]);
  });

  test("includeParent adds the service directly under the prefix", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    const registry = new Registry(client);
    for (const name of ["user", "user/admin", "users"])
      await client.kv.put(`services/${prefix}${name}/x`, goValue("a:1"));
    await using below = await registry.openCatalog({ startsWith: `${prefix}user/` });
    await using both = await registry.openCatalog({ startsWith: `${prefix}user/`, includeParent: true });
    assert.deepEqual(
      [below.services, both.services],
      [[`${prefix}user/admin`], [`${prefix}user`, `${prefix}user/admin`]],
    );
  });

  test("inspect() lists every process with its lease, including other clients' instances", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}s`;
    const registry = new Registry(client, { session: { ttl: "20s" } });
    const one = await registry.register({ service, address: "a:1", zone: "eu-1", weight: 3, id: "one" });
    await client.kv.put(`services/${service}/x`, goValue("b:1"));
    await client.kv.put(`services/${service}/admin/y`, goValue("c:1"));
    await client.kv.put(`services/${service}/z`, "no endpoint");
    const [ours, others, ...more] = await inspectLeasedInstances(client, service);
    assert(ours !== undefined && others !== undefined && more.length === 0);
    const { registeredAt, remainingMs, revision, incarnation: _, registrant: __, ...rest } = ours;
    assert.deepEqual(rest, {
      ...{
        service,
        id: "one",
        kind: "process",
        reason: undefined,
        checks: [],
        isCheckerMissing: false,
        annotations: {},
      },
      key: `services/${service}/one`,
      registrationId: one.registrationId,
      address: "a:1",
      ...{ host: "a", port: 1, ports: new Map() },
      zone: "eu-1",
      metadata: { zone: "eu-1" },
      weight: 3,
      state: "listed",
      leaseId: one.session!.id,
      ttlMs: 20_000,
    });
    assert(registeredAt !== undefined && revision > 0n && remainingMs! > 0 && remainingMs! <= 20_000);
    assert.deepEqual(
      [others.address, others.leaseId, others.remainingMs, others.ttlMs, others.registeredAt],
      ["b:1", 0n, undefined, undefined, undefined],
    );
    await one.close();
    assert.equal((await registry.inspect(service)).length, 1);
  });
});
