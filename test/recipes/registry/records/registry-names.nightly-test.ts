// Which keys are instances, and of which service.
// The service prefix is an option of the client, so that all its registries and tools agree. It is not a nested
// namespace, because the key of an instance would then not be a key of the client.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Election, Queue, Registry, Topic } from "../../../../recipes/index.ts";
import { InvalidArgumentError } from "../../../../sdk/index.ts";
import { eachTarget } from "../../support.ts";

const goValue = (address: string): string => JSON.stringify({ Op: 0, Addr: address, Metadata: null });

eachTarget((world) => {
  test("values of other recipes and of applications are not listed as services", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    const registry = new Registry(client);
    await using registration = await registry.register({ service: `${prefix}ours`, address: "a:1" });
    const { id: leaseId } = await client.lease.grant({ ttl: "1h" });
    await client.kv.put(`services/${prefix}go/e1`, goValue("a:2"));
    await client.kv.put(`services/${prefix}go-leased/${leaseId}`, goValue("a:3"), { leaseId });
    await client.kv.put(`services/${prefix}by-hand/a:4`, '{"Addr":"a:4","Version":"v1"}');

    const copy = (await client.kv.get(registration.key))!.value;
    const settings = ['{"Addr":"db:1"}', '{"Op":0,"Addr":"db:1"}', '{"Op":0,"Addr":"db:1","Metadata":1,"DB":0}', copy];
    for (const [index, value] of settings.entries()) await client.kv.put(`services/${prefix}config${index}/db`, value);
    await client.kv.put(`services/${prefix}visitors/42`, '{"Addr":"10.0.0.9"}', { leaseId });
    await client.kv.put(`services/${prefix}ours/.registry/x`, goValue("db:1"));
    await new Topic(client, `${prefix}topic`).publish(goValue("db:1"));
    const queue = new Queue(client, `${prefix}queue`);
    await queue.addAll([goValue("db:1"), goValue("db:2")]);
    await queue.add(goValue("db:3"), { delay: "1h" });
    await queue.take();
    await using _leader = await new Election(client, `${prefix}election`).campaign(goValue("db:1"));

    await using catalog = await registry.openCatalog({ startsWith: prefix });
    assert.deepEqual(
      catalog.services.map((name) => name.slice(prefix.length)),
      ["by-hand", "go", "go-leased", "ours"],
    );
  });

  test("a service name cannot look like the start of an address", async () => {
    const registry = new Registry(await world.connect());
    for (const service of ["user/unix:", "user/unix:a/b", "user/http:", "user/http://a"]) {
      await assert.rejects(registry.register({ service, address: "a:1" }), InvalidArgumentError);
    }
  });
});

// Uses a dedicated server, because auth affects all clients.
eachTarget((world) => {
  test("a role on a nested service cannot add an instance to its parent", async () => {
    const setUp = await world.connect();
    await setUp.auth.roles.add("admin");
    await setUp.auth.roles.grantPermission("admin", "readwrite", { prefix: "prod/services/user/admin/" });
    for (const user of ["root", "admin"]) {
      await setUp.auth.users.add(user, "secret");
      await setUp.auth.users.grantRole(user, user);
    }
    await setUp.auth.enable();
    const login = (username: string) =>
      world.connect({ credentials: { username, password: "secret" }, namespace: "prod/" });
    const [root, admin] = [await login("root"), await login("admin")];
    const registry = new Registry(root);
    await using _own = await registry.register({ service: "user", address: "10.0.0.1:80" });
    const Instance = { id: "x", epoch: 1, place: "admin/one" };
    await admin.kv.put("services/user/admin/one", JSON.stringify({ Op: 0, Addr: "10.0.0.2:80", Instance }));
    await admin.kv.put("services/user/admin/two:80", goValue("admin/two:80"));

    await using resolver = await registry.resolve("user");
    await using catalog = await registry.openCatalog();
    for (const found of [resolver.endpoints, catalog.instances("user"), await registry.inspect("user")]) {
      assert.deepEqual(
        found.map(({ address }) => address),
        ["10.0.0.1:80"],
      );
    }
  });
});
