// A resolver keeps expired instances only with evidence of an outage, and never once their address may be another's.
import assert from "node:assert/strict";
import { readFileSync, utimesSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Registry, type Resolver } from "../../../../recipes/index.ts";
import type { Client } from "../../../../sdk/index.ts";
import { rejection } from "../../../sdk/harness.ts";
import { outage } from "../../../support/outage.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { waitFor } from "../../../support/wait.ts";
import { connectThroughProxy, eachTarget } from "../../support.ts";
import { defineTimingTests } from "./resolver-timing.ts";

const keepLast = "1h";
const billingCacheFile = (cacheDir: string, namespace: string): string =>
  join(cacheDir, `${encodeURIComponent(namespace)}+services%2Fbilling.json`);

const addresses = ({ endpoints }: Resolver): string => endpoints.map(({ address }) => address).join(" ");

/** Registers instances of `billing`, and returns a function that expires them. */
async function registerMortals(client: Client, ...all: readonly string[]): Promise<() => Promise<unknown>> {
  const { id: leaseId } = await client.lease.grant({ ttl: "1h" });
  for (const Addr of all) await client.kv.put(`services/billing/${Addr}`, JSON.stringify({ Op: 0, Addr }), { leaseId });
  return () => client.lease.revoke(leaseId);
}

eachTarget((world) => {
  async function setUp(...all: readonly string[]) {
    const namespace = world.prefix();
    const client = await world.connect({ namespace });
    const cut = await connectThroughProxy(world, { namespace });
    return { ...cut, writer: client, direct: new Registry(client), expire: await registerMortals(client, ...all) };
  }

  defineTimingTests((title, body) =>
    test(title, async () => {
      await using cut = await connectThroughProxy(world);
      await body({ cut, direct: await world.connect(), service: `${world.prefix()}s` });
    }),
  );

  // Mass expiry is no evidence of an outage, because a failed deploy looks the same. In return, instances that are
  // partitioned from a cluster that their callers can reach get no calls.
  test("instances that expire on a healthy cluster are removed from the list and the cache", async (t) => {
    const cacheDir = tempDir(t);
    await using context = await setUp("a:1", "b:1");
    await using resolver = await new Registry(context.client, { cacheDir }).resolve("billing", { keepLast });
    const { revision } = resolver;
    await context.expire();
    await waitFor("the expiry is known", () => resolver.revision > revision);
    assert.equal(addresses(resolver), "");
    await resolver.close();
    assert.deepEqual(
      JSON.parse(readFileSync(billingCacheFile(cacheDir, context.client.namespace), "utf8")).instances,
      [],
    );
  });

  test("a kept instance is dropped when another service registers its address, or it is unreachable", async () => {
    await using context = await setUp("a:1", "b:1", "c:1", "d:1");
    const { direct, proxy, expire } = context;
    await using resolver = await new Registry(context.client).resolve("billing", { keepLast });
    await outage(proxy, resolver, () => expire().then(() => direct.register({ service: "mailer", address: "a:1" })));
    await waitFor("an earlier reuse is seen", () => addresses(resolver) === "b:1 c:1 d:1");
    await direct.register({ service: "mailer", address: "b:2", metadata: { ports: { admin: 1 } } });
    await waitFor("a later reuse is seen", () => addresses(resolver) === "c:1 d:1");
    await rejection(resolver.run(() => Promise.reject(Object.assign(new Error("refused"), { code: "ECONNREFUSED" }))));
    assert.equal(resolver.endpoints.length, 1);
    await direct.register({ service: "billing", address: "e:1" });
    await waitFor("the replacement is the only one", () => addresses(resolver) === "e:1");
  });

  for (const when of ["before", "after"]) {
    test(`a resolver stops reading a store that gets large values ${when} the outage`, async () => {
      await using context = await setUp("a:1", "b:1");
      const { direct, proxy, expire } = context;
      const fill = async (): Promise<void> => {
        for (const key of "12345") await context.writer.kv.put(`services/blobs/${key}`, "x".repeat(1_000_000));
      };
      if (when === "before") await fill();
      await using resolver = await new Registry(context.client).resolve("billing", { keepLast });
      await outage(proxy, resolver, expire);
      if (when === "after") {
        await direct.register({ service: "mailer", address: "a:1" });
        await waitFor("the store is watched", () => addresses(resolver) !== "a:1 b:1");
        await fill();
      }
      await waitFor("the instances are dropped, because reuse cannot be detected", () => addresses(resolver) === "");
    });
  }

  test("an old cache omits addresses that another cached service took, and is not kept after the outage", async (t) => {
    const cacheDir = tempDir(t);
    await using context = await setUp("a:1", "b:1");
    const registry = new Registry(context.client, { cacheDir });
    await (await registry.resolve("billing")).close();
    const savedAt = new Date(Date.now() - 7_200_000);
    utimesSync(billingCacheFile(cacheDir, context.client.namespace), savedAt, savedAt);
    await context.expire();
    await context.direct.register({ service: "mailer", address: "a:1" });
    await (await registry.resolve("mailer")).close();
    await context.proxy.refuse();
    await using resolver = await registry.resolve("billing", { timeout: 100, keepLast });
    assert.equal(addresses(resolver), "b:1");
    await context.proxy.accept();
    await waitFor("the cluster responds", () => resolver.savedAt === undefined);
    assert.equal(addresses(resolver), "");
  });
});

// Uses a dedicated server, because auth affects all clients.
eachTarget((world) => {
  test("a resolver that may not read the other services keeps expired instances only briefly", async () => {
    const setUp = await world.connect();
    await setUp.auth.roles.add("caller");
    await setUp.auth.roles.grantPermission("caller", "read", { prefix: "services/billing/" });
    for (const user of ["root", "caller"]) {
      await setUp.auth.users.add(user, "secret");
      await setUp.auth.users.grantRole(user, user);
    }
    await setUp.auth.enable();
    const login = (username: string) => ({ credentials: { username, password: "secret" } });
    const expire = await registerMortals(await world.connect(login("root")), "a:1");
    await using cut = await connectThroughProxy(world, login("caller"));
    await using resolver = await new Registry(cut.client).resolve("billing", { keepLast });
    const { revision } = resolver;
    await outage(cut.proxy, resolver, expire);
    await waitFor("the expiry is known", () => resolver.revision > revision);
    assert.equal(addresses(resolver), "a:1");
    await waitFor("it is dropped", () => addresses(resolver) === "");
  });
});
