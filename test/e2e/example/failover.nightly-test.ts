// Calls the example's services with default options while one of three instances is stopped, killed or frozen. No
// idempotent call may fail, and no POST may be executed twice. A long run sends every signal to every service.

import assert from "node:assert/strict";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import * as grpc from "@grpc/grpc-js";
import { createClient } from "nice-grpc";
import { enableAuth } from "../../../examples/roles.ts";
import { stockApi } from "../../../examples/stock-api.ts";
import type { RequestDiagnostics } from "../../../recipes/diagnostics.ts";
import { Registry } from "../../../recipes/index.ts";
import { clientOptionsFromEnv, connect } from "../../../sdk/index.ts";
import { readTimeoutMs, sendLoad, writeTimeoutMs } from "../../recipes/registry/calls/failover-load.ts";
import { testEachStore } from "../../support/each-store.ts";
import { isLongRun, iterations } from "../../support/iterations.ts";
import { launchNode, type TestProcess } from "../../support/process.ts";
import { waitFor } from "../../support/wait.ts";
import { examplePath } from "./running-shop.ts";

const services = ["shop", "prices", "stock"] as const;
type Service = (typeof services)[number];
const signals = ["SIGKILL", "SIGTERM", "SIGSTOP"] as const;
const faults = services.flatMap((service, index) =>
  (isLongRun ? signals : [signals[index]!]).map((signal) => ({ service, signal })),
);

testEachStore("the example's services tolerate the loss of an instance", async ({ endpoint }, t) => {
  await using anonymous = await connect(endpoint);
  const logins = await enableAuth(anonymous);
  const envOf = (user: Service | "root") => ({ QUORATECTL_ENDPOINTS: endpoint, QUORATECTL_USER: logins[user] });
  await using client = await connect(clientOptionsFromEnv({}, envOf("root")));
  const registry = new Registry(client);
  await using fetch = registry.createFetch();
  const channel = registry.createGrpcChannel(grpc, "stock", { definition: stockApi });
  const stock = createClient(stockApi, channel);
  const instances: Record<Service, TestProcess[]> = { shop: [], prices: [], stock: [] };

  const http = (method: string, url: string) => async (article: string) => {
    const signal = AbortSignal.timeout(method === "POST" ? writeTimeoutMs : readTimeoutMs);
    const response = await fetch(`${url}/${article}`, { method, signal });
    const body = await response.text();
    if (!response.ok) throw new Error(`${response.status} ${body}`);
  };
  const calls = {
    shop: { GET: http("GET", "http://shop/articles"), POST: http("POST", "http://shop/orders") },
    prices: { GET: http("GET", "http://prices/prices") },
    stock: {
      GET: http("GET", "http://stock/sold"),
      POST: http("POST", "http://stock/sold"),
      gRPC: (article: string) => stock.getSold({ article }, { signal: AbortSignal.timeout(readTimeoutMs) }),
    },
  };

  async function startThree(service: Service): Promise<void> {
    const running = instances[service];
    const isListed = async () => (await registry.inspect(service)).length === running.length;
    await waitFor(`earlier instances of ${service} have expired`, isListed, 120_000, 100);
    while (running.length < 3) {
      running.push(
        launchNode([examplePath(service)], { env: { ...process.env, ...envOf(service) }, stderr: "inherit" }),
      );
    }
    await waitFor(`${service} has three instances`, isListed, 180_000, 100);
  }

  try {
    await Promise.all(services.map(startThree));
    for (const { service, signal } of faults) {
      await t.test(`${service} gets ${signal}`, async (t) => {
        await startThree(service);
        await using victim = instances[service].shift()!;
        // Each call has its own article, whose sales counter shows how often a POST was executed.
        const prefix = `${service}-${signal}-`;
        let retries = 0;
        const onRequest = (message: unknown): void => void (retries += (message as RequestDiagnostics).attempts - 1);
        subscribe("quorate:request", onRequest);
        t.after(() => unsubscribe("quorate:request", onRequest));
        const results = await sendLoad({ calls: calls[service], count: iterations(50, 5000), prefix, victim, signal });
        // A frozen instance executes the requests in its socket buffers when it resumes.
        const exit = await victim.stop();
        t.diagnostic(
          results.map(({ kind, sent, failures }) => `${kind}: ${failures.length} of ${sent} failed`).join(", "),
        );

        const { items } = await client.kv.list({ prefix: `counters/sold/${prefix}` });
        const sales = new Map(items.map(({ key, value }) => [key.slice("counters/sold/".length), value]));
        const repeated = [...sales].filter(([article, sold]) => !article.includes("/") && sold !== "1");
        assert.deepEqual(repeated, [], "POST requests that were executed twice");
        for (const { kind, succeeded, failures } of results) {
          if (kind !== "POST" || signal === "SIGTERM") assert.deepEqual(failures, [], kind);
          if (kind !== "POST") continue;
          assert(succeeded.length > 0, failures[0]);
          assert(
            succeeded.every((article) => sales.has(article)),
            "the checker sees every execution",
          );
        }
        if (signal === "SIGTERM") assert.deepEqual(exit, [0, null]);
        else assert(retries > 0 || results.some(({ failures }) => failures.length > 0), "the fault hit no call");
      });
    }
  } finally {
    channel.close();
    await Promise.all(Object.values(instances).flatMap((running) => running.map((instance) => instance.kill())));
  }
});
