// Tests of resolvers: updates, outages and load balancing.

import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { Registry, type ServiceEndpoint } from "../../../../recipes/index.ts";
import { AbortError, ClosedError, InvalidArgumentError, op } from "../../../../sdk/index.ts";
import { rejection } from "../../../sdk/harness.ts";
import { outage } from "../../../support/outage.ts";
import { simulate } from "../../../support/simulation.ts";
import { sleep, waitFor } from "../../../support/wait.ts";
import { connectThroughProxy, eachTarget } from "../../support.ts";
import { addresses, defineTimingTests, record, register } from "./resolver-timing.ts";

const goValue = (address: string, metadata: unknown = null): string =>
  JSON.stringify({ Op: 0, Addr: address, Metadata: metadata });

eachTarget((world) => {
  test("a resolver lists instances and tracks changes, including Go's records", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}s`;
    const [one] = await register(client, service, "10.0.0.1:80");
    await client.kv.put(`services/${service}/go-two`, goValue("10.0.0.2:80", { zone: "b" }));
    await client.kv.put(`services/${service}x/three`, goValue("10.0.0.3:80"));
    await using resolver = await new Registry(client).resolve(service);
    assert.equal(addresses(resolver.endpoints), "10.0.0.1:80 10.0.0.2:80");
    const [first, second] = resolver.endpoints;
    assert.deepEqual([first?.host, first?.port, first?.id, first?.weight], ["10.0.0.1", 80, "10.0.0.1:80", 1]);
    assert.deepEqual([second?.id, second?.metadata], ["go-two", { zone: "b" }]);
    const changes: string[] = [];
    resolver.on("change", ({ added, removed, updated }) =>
      changes.push(`+${addresses(added)} -${addresses(removed)} ~${addresses(updated)}`),
    );
    await one!.update({ metadata: "new" });
    await waitFor("the update", () => changes.length === 1);
    assert.equal(resolver.endpoints[0]?.metadata, "new");
    assert.equal(resolver.endpoints[0]?.incarnation, first?.incarnation);
    const [four] = await register(client, service, "10.0.0.4:80");
    // A watch may deliver several revisions in one batch, which is one change.
    await waitFor("the addition", () => changes.length === 2);
    await client.kv.delete(`services/${service}/go-two`);
    await waitFor("the removal", () => changes.length === 3);
    await one!.close();
    await waitFor("all changes", () => addresses(resolver.endpoints) === "10.0.0.4:80");
    assert.deepEqual(changes, ["+ - ~10.0.0.1:80", "+10.0.0.4:80 - ~", "+ -10.0.0.2:80 ~", "+ -10.0.0.1:80 ~"]);
    await four!.close();
  });

  test("a service excludes the instances of nested services", async () => {
    const client = await world.connect();
    const user = `${world.prefix()}user`;
    const registry = new Registry(client);
    const [one, socket, admin] = [
      await registry.register({ service: user, address: "10.0.0.1:80" }),
      await registry.register({ service: user, address: "unix:/run/user.sock" }),
      await registry.register({ service: `${user}/admin`, address: "10.0.0.2:80", id: "first" }),
    ];
    await client.kv.put(`services/${user}/admin/10.0.0.3:80`, goValue("10.0.0.3:80"));
    await client.kv.put(`services/${user}/http://10.0.0.4/x`, goValue("http://10.0.0.4/x"));
    await client.kv.put(`services/${user}/admin/broken`, "not JSON");
    await client.kv.put(`services/${user}/`, "");
    const metadata = z.undefined();
    const invalid: string[] = [];
    const shown = async (service: string, nested?: boolean): Promise<string> => {
      await using resolver = await registry.resolve(service, { metadataSchema: metadata, nested });
      resolver.on("invalid", (key) => invalid.push(key));
      await client.kv.put(`services/${user}/admin/broken`, "still not JSON");
      await client.kv.put(`services/${user}/admin/odd`, goValue("10.0.0.9:80", "unwanted"));
      await client.kv.put(`services/${user}/`, "");
      const { revision } = await client.kv.put(`services/${user}/admin/last/`, "");
      await waitFor("it has seen all", () => resolver.revision >= revision);
      return addresses(resolver.endpoints);
    };
    assert.equal(await shown(user), "10.0.0.1:80 http://10.0.0.4/x unix:/run/user.sock");
    assert.deepEqual(invalid, []);
    assert.equal(await shown(`${user}/admin`), "10.0.0.3:80 10.0.0.2:80");
    assert.deepEqual(invalid.splice(0), [`services/${user}/admin/broken`, `services/${user}/admin/odd`]);
    const everything = "10.0.0.1:80 10.0.0.3:80 10.0.0.2:80 http://10.0.0.4/x unix:/run/user.sock";
    assert.equal(await shown(user, true), everything);
    await Promise.all([one, socket, admin].map((registration) => registration.close()));
    for (const [service, id] of [
      [user, "admin/x"],
      [user, ""],
      [`${user}/`, "x"],
      ["", "x"],
    ] as const) {
      assert((await rejection(registry.register({ service, address: "a:1", id }))) instanceof InvalidArgumentError);
    }
    assert((await rejection(registry.resolve(""))) instanceof InvalidArgumentError);
  });

  test("what was registered through a namespace is found under its full prefix", async () => {
    const namespace = world.prefix();
    const [inside, outside] = [
      await world.connect({ namespace }),
      await world.connect({ servicePrefix: `${namespace}services/` }),
    ];
    const registrations = await register(inside, "shop/billing", "10.0.0.1:80", "unix:/run/x.sock");
    await using resolver = await new Registry(outside).resolve("shop/billing");
    assert.equal(addresses(resolver.endpoints), "10.0.0.1:80 unix:/run/x.sock");
    await using above = await new Registry(outside).resolve("shop");
    assert.deepEqual(above.endpoints, []);
    await Promise.all(registrations.map((registration) => registration.close()));
  });

  test("an invalid record emits invalid, and the instance keeps its last valid version", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}s`;
    await client.kv.put(`services/${service}/good`, goValue("a:1", { zone: "x" }));
    await client.kv.put(`services/${service}/bad`, "not JSON");
    const metadata = z.object({ zone: z.string() });
    await using resolver = await new Registry(client).resolve(service, { metadataSchema: metadata });
    assert.equal(addresses(resolver.endpoints), "a:1");
    const zone: string | undefined = resolver.endpoints[0]?.metadata.zone;
    assert.equal(zone, "x");
    const invalid: string[] = [];
    resolver.on("invalid", (key) => invalid.push(key));
    await client.kv.put(`services/${service}/good`, goValue("a:1", { zone: 7 }));
    await client.kv.put(`services/${service}/worse`, JSON.stringify({ Addr: "" }));
    await client.kv.put(`services/${service}/good2`, goValue("b:1", { zone: "y" }));
    await waitFor("the last", () => addresses(resolver.endpoints) === "a:1 b:1");
    assert.deepEqual(invalid, [`services/${service}/good`, `services/${service}/worse`]);
    assert.equal(resolver.endpoints[0]?.metadata.zone, "x");
  });

  test("run skips failing endpoints until they register again", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}s`;
    const [a, b] = await register(client, service, "a:1", "b:1");
    await using resolver = await new Registry(client).resolve(service, {
      ejection: { duration: 60_000, maxDuration: 60_000 },
    });
    const called: string[] = [];
    const call = async ({ address }: ServiceEndpoint): Promise<string> => {
      called.push(address);
      if (address === "a:1") throw new Error("down");
      return address;
    };
    const failed = await Promise.allSettled(Array.from({ length: 10 }, () => resolver.run(call)));
    assert.equal(failed.filter(({ status }) => status === "rejected").length, 5);
    for (let index = 0; index < 10; index++) assert.equal(await resolver.run(call), "b:1");
    assert.equal(called.filter((address) => address === "a:1").length, 5);
    await client.kv.delete(a!.key);
    await waitFor("it is back", () => {
      const now = resolver.endpoints.find(({ address }) => address === "a:1");
      return now !== undefined && a!.epoch === 2 && now.incarnation.endsWith("/2");
    });
    const next = [resolver.pick(), resolver.pick()].map(({ endpoint }) => endpoint.address).sort();
    assert.deepEqual(next, ["a:1", "b:1"]);
    await Promise.all([a!.close(), b!.close()]);
  });

  test("strategies see weights and in-flight calls, which survive updates", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}s`;
    const registry = new Registry(client);
    const heavy = await registry.register({ service, address: "heavy:1", weight: 3 });
    const light = await registry.register({ service, address: "light:1", weight: 1 });
    await using shares = await registry.resolve(service, { strategy: "weighted" });
    const counts = { "heavy:1": 0, "light:1": 0 } as Record<string, number>;
    for (let index = 0; index < 40; index++) counts[await shares.run(async ({ address }) => address)]! += 1;
    assert.deepEqual(counts, { "heavy:1": 30, "light:1": 10 });
    await using least = await registry.resolve(service, { strategy: "leastPending" });
    const open = Array.from({ length: 4 }, () => least.pick());
    assert.deepEqual(open.map(({ endpoint }) => endpoint.address).sort(), ["heavy:1", "heavy:1", "heavy:1", "light:1"]);
    await light.update({ metadata: "changed" });
    await waitFor("the update is known", () => least.endpoints[1]?.metadata === "changed");
    for (const pick of open.filter(({ endpoint }) => endpoint.address === "heavy:1")) pick.end("success");
    for (let turn = 0; turn < 4; turn++) assert.equal(await least.run(async ({ address }) => address), "heavy:1");
    for (const pick of open) pick.end();
    await Promise.all([heavy.close(), light.close()]);
  });

  test("a strategy function gets the endpoints and the affinity, and must return a candidate", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}s`;
    const registrations = await register(client, service, "a:1", "b:1");
    await using resolver = await new Registry(client).resolve(service, {
      strategy: (candidates, affinity) => candidates.find(({ endpoint }) => endpoint.host === affinity)!,
    });
    const call = (affinity: string): Promise<string> => resolver.run(async ({ address }) => address, { affinity });
    assert.deepEqual([await call("b"), await call("a")], ["b:1", "a:1"]);
    await assert.rejects(call("c"), /invalid strategy: the function must return one of its candidates/);
    await Promise.all(registrations.map((registration) => registration.close()));
  });
});

// Uses a dedicated server, because compaction would break the watches of concurrent tests.
eachTarget(
  (world) => {
    test("a compaction during an outage results in a single change", async () => {
      await using cut = await connectThroughProxy(world);
      const direct = await world.connect();
      const service = `${world.prefix()}s`;
      await direct.kv.put(`services/${service}/a`, goValue("a:1"));
      await direct.kv.put(`services/${service}/b`, goValue("b:1"));
      await using resolver = await new Registry(cut.client).resolve(service);
      const seen = record(resolver);
      await cut.proxy.refuse();
      await direct
        .txn()
        .then(op.delete(`services/${service}/a`), op.put(`services/${service}/c`, goValue("c:1")))
        .commit();
      const { revision } = await direct.kv.put(`services/${service}/b`, goValue("b:2"));
      await direct.kv.compact(revision);
      await cut.proxy.accept();
      await waitFor("it is true again", () => addresses(resolver.endpoints) === "b:2 c:1");
      assert.deepEqual(seen, ["a:1 b:1", "b:2 c:1"]);
    });

    test("a compacted graceful deregistration is treated as an expiry", async () => {
      await using cut = await connectThroughProxy(world);
      const direct = await world.connect();
      const service = `${world.prefix()}s`;
      const registration = await new Registry(direct).register({ service, address: "a:1" });
      await using resolver = await new Registry(cut.client).resolve(service);
      const { revision } = resolver;
      await outage(cut.proxy, resolver, async () => {
        await registration.close();
        await direct.kv.compact((await direct.kv.put("other", "")).revision);
      });
      await waitFor("it is missed", () => resolver.revision > revision);
      assert.equal(addresses(resolver.endpoints), "a:1");
      assert(resolver.staleForMs() > 0);
    });
  },
  { isAlone: true },
);

simulate("resolve() waits for the cluster until it is canceled", async (world) => {
  const cut = await world.start();
  const direct = await world.connect();
  const service = "s";
  const one = await new Registry(direct).register({ service, address: "a:1" });
  cut.proxy.refuse();
  const giveUp = new AbortController();
  const vain = new Registry(cut.client).resolve(service, { signal: giveUp.signal });
  vain.catch(() => undefined);
  const resolving = new Registry(cut.client).resolve(service);
  await sleep(100);
  giveUp.abort(new Error("enough"));
  const givenUp = await rejection(vain);
  assert(givenUp instanceof AbortError && givenUp.cause === giveUp.signal.reason, String(givenUp));
  cut.proxy.heal();
  const resolver = await resolving;
  assert.equal(addresses(resolver.endpoints), "a:1");
  await resolver.close();
  await one.close();
  cut.proxy.refuse();
  const never = new Registry(cut.client).resolve(service);
  never.catch(() => undefined);
  await cut.client.close();
  assert((await rejection(never)) instanceof ClosedError);
});

defineTimingTests((title, body) =>
  simulate(title, async (world) => body({ cut: await world.start(), direct: await world.connect(), service: "s" })),
);
