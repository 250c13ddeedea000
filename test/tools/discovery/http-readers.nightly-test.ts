// Resolves services with the npm Consul client, on Quorate and etcd, for instances registered by the recipes and in
// Go's format.
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { test } from "node:test";
import { Registry } from "../../../recipes/index.ts";
import { eachTarget } from "../../sdk/harness.ts";
import { waitFor } from "../../support/wait.ts";
import { type Discovery, goValue, startDiscovery } from "./http-support.ts";

/** The part of the client's API used here. The package has no type declarations. */
interface Consul {
  readonly catalog: {
    readonly datacenters: () => Promise<readonly string[]>;
    readonly service: {
      readonly list: () => Promise<{ readonly [name: string]: readonly string[] }>;
      readonly nodes: (
        name: string,
      ) => Promise<readonly { readonly ServiceID: string; readonly ServicePort: number }[]>;
    };
    readonly node: { readonly list: () => Promise<readonly { readonly Node: string }[]> };
  };
  readonly health: {
    readonly service: (options: {
      readonly service: string;
      readonly passing?: boolean;
      readonly tag?: string;
    }) => Promise<readonly HealthEntry[]>;
  };
  watch(options: { readonly method: unknown; readonly options: object }): Watch;
}

interface HealthEntry {
  readonly Service: { readonly ID: string; readonly Address: string; readonly Port: number };
}

interface Watch {
  on(event: "change", listener: (entries: readonly HealthEntry[]) => void): this;
  on(event: "error", listener: (error: Error) => void): this;
  end(): void;
}

const ConsulClient = createRequire(import.meta.url)("consul") as new (options: object) => Consul;

const clientOf = ({ http }: Discovery): Consul => new ConsulClient({ host: "127.0.0.1", port: http.port });

const portsOf = (entries: readonly HealthEntry[]): string => entries.map(({ Service }) => Service.Port).join(" ");

eachTarget((world) => {
  test("the Consul client finds instances registered by the recipes and in Go's format", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    const service = `${prefix}shop/billing`;
    await using _ = await new Registry(client).register({
      service,
      address: "10.0.0.1:8080",
      id: "ours",
      zone: "eu-1",
      metadata: { tags: ["v1"] },
    });
    await client.kv.put(`services/${service}/go`, goValue("10.0.0.2:9090", "a text"));
    await using discovery = await startDiscovery(client, { prefix });
    const consul = clientOf(discovery);
    assert.deepEqual(await consul.catalog.datacenters(), ["dc1"]);
    assert.deepEqual({ ...(await consul.catalog.service.list()) }, { [service]: ["v1"] });
    const nodes = await consul.catalog.service.nodes(service);
    assert.deepEqual(
      nodes.map(({ ServiceID, ServicePort }) => [ServiceID, ServicePort]),
      [
        ["go", 9090],
        ["ours", 8080],
      ],
    );
    assert.deepEqual(
      (await consul.catalog.node.list()).map(({ Node }) => Node),
      ["10.0.0.1", "10.0.0.2"],
    );
    assert.equal(portsOf(await consul.health.service({ service, passing: true })), "9090 8080");
    assert.equal(portsOf(await consul.health.service({ service, tag: "v1" })), "8080");
  });

  test("a Consul watch sees registrations, the end of a lease and deregistration", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    const service = `${prefix}web`;
    await using discovery = await startDiscovery(client, { prefix });
    const consul = clientOf(discovery);
    const seen: string[] = [];
    const errors: Error[] = [];
    const watch = consul.watch({ method: consul.health.service, options: { service, wait: "60s" } });
    watch.on("change", (entries) => seen.push(portsOf(entries))).on("error", (error) => errors.push(error));
    try {
      await waitFor("the first list, which is empty", () => seen.at(-1) === "");
      const { id: leaseId } = await client.lease.grant({ ttl: "1h" });
      await client.kv.put(`services/${service}/dying`, goValue("10.0.0.1:1"), { leaseId });
      await waitFor("it is there", () => seen.at(-1) === "1");
      const registration = await new Registry(client).register({ service, address: "10.0.0.1:2", id: "lasting" });
      // Watchers see the same events as for an expiry, which could come before the instance was ever listed.
      await client.lease.revoke(leaseId);
      await waitFor("only the one that lives is left", () => seen.at(-1) === "2");
      await registration.close();
      await waitFor("the list is empty after deregistration", () => seen.at(-1) === "");
      assert.deepEqual(errors, []);
      assert(seen.length <= 6, `each change is told once: ${seen.join(", ")}`);
    } finally {
      watch.end();
    }
  });
});
