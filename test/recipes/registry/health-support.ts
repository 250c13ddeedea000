// Helpers for the health tests: probe targets, and models of the resolvers that share the registry's keys.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import type { Registry, ServiceInstance } from "../../../recipes/index.ts";
import type { Client } from "../../../sdk/index.ts";
import { waitFor } from "../../support/wait.ts";

export interface HttpTarget extends AsyncDisposable {
  readonly port: number;
  readonly address: string;
  readonly url: string;
  /** The status that the default handler returns. */
  status: number;
  connections: number;
}

export async function startHttpTarget(handler?: RequestListener): Promise<HttpTarget> {
  const server = createServer(handler ?? ((_, response) => response.writeHead(target.status).end()));
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address() as AddressInfo;
  const target: HttpTarget = {
    ...{ port, address: `127.0.0.1:${port}`, url: `http://127.0.0.1:${port}/health`, status: 200, connections: 0 },
    async [Symbol.asyncDispose]() {
      server.close();
      server.closeAllConnections();
    },
  };
  server.on("connection", () => target.connections++);
  return target;
}

/** Waits until the only instance of a service matches, and returns it. */
export async function untilInstance(
  registry: Registry,
  service: string,
  wanted: Partial<Pick<ServiceInstance, "state" | "reason" | "isCheckerMissing">>,
): Promise<ServiceInstance> {
  let found: ServiceInstance | undefined;
  await waitFor(
    `the instance of ${service} is ${JSON.stringify(wanted)}`,
    async () => {
      [found] = await registry.inspect(service);
      return Object.entries(wanted).every(([name, value]) => found?.[name as keyof typeof wanted] === value);
    },
    60_000,
    20,
  );
  return found!;
}

/**
 * Returns the addresses that Go's `naming/endpoints` would route to now. It takes every value that unmarshals into
 * `{Op uint8, Addr string}`, even without an address.
 */
export async function goAddresses(client: Client, service: string): Promise<string[]> {
  const { items } = await client.kv.list({ prefix: `services/${service}/` });
  const objects = items
    .map(({ value }) => JSON.parse(value) as { Op?: unknown; Addr?: string } | null)
    .flatMap((value) => (Array.isArray(value) ? [] : [value ?? {}]));
  return objects.filter(({ Op = 0 }) => typeof Op === "number").map(({ Addr = "" }) => Addr);
}

/**
 * Takes instances of `service` through every state, and checks at each step that a real resolver of another client
 * lists only those that are healthy.
 */
export async function checkOtherResolver(
  registry: Registry,
  service: string,
  addresses: () => readonly string[] | Promise<readonly string[]>,
): Promise<void> {
  const expect = async (...wanted: readonly string[]): Promise<void> => {
    // The resolver has seen all earlier writes once it lists an instance that was registered after them.
    const marker = await registry.register({ service, address: "marker:1" });
    await waitFor("the resolver has caught up", async () => (await addresses()).includes("marker:1"));
    assert.deepEqual([...(await addresses())].sort(), ["marker:1", ...wanted].sort());
    await marker.close({ timeout: "1m" });
    await waitFor("the marker is gone", async () => !(await addresses()).includes("marker:1"));
  };
  let isHealthy = true;
  const check = { run: () => isHealthy, interval: 10, timeout: "1m" } as const;
  const registration = await registry.register({ service, address: "process:1", check });
  await expect("process:1");
  isHealthy = false;
  const unhealthy = await untilInstance(registry, service, { state: "unhealthy" });
  await waitFor("the resolver does not keep its last instance", async () => (await addresses()).length === 0);
  for (const action of ["drain", "resume"] as const) {
    assert.equal(await registry[action](unhealthy, { timeout: "1m" }), "done");
    await expect();
  }
  await registration.close({ timeout: "1m" });

  await using target = await startHttpTarget();
  await using _ = await registry.startHealthChecker({
    startsWith: `${service}/`,
    allow: [target.address],
    minInterval: 10,
  });
  const checks = [{ http: target.url, interval: 10, timeout: "30s" }, { ttl: "1h" }] as const;
  const ref = await registry.persistent.add({ service, address: "localhost:2", checks });
  await expect();
  await registry.persistent.heartbeat(ref);
  await untilInstance(registry, service, { state: "listed" });
  await expect("localhost:2");
  target.status = 500;
  await untilInstance(registry, service, { state: "unhealthy" });
  await waitFor("the resolver does not keep its last instance", async () => (await addresses()).length === 0);
  await expect();
  await registry.persistent.remove(ref);
}
