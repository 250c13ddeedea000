// Tests of metrics and spans with the real prom-client and OpenTelemetry SDK.
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import * as grpc from "@grpc/grpc-js";
import * as openTelemetry from "@opentelemetry/api";
import { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider } from "@opentelemetry/sdk-trace";
import * as prometheus from "prom-client";
import { z } from "zod";
import {
  clusterSource,
  collectMetrics,
  defaultsSource,
  loadConfig,
  Mutex,
  Registry,
  startShards,
  traceSpans,
} from "../../../recipes/index.ts";
import { connect, QuorateError } from "../../../sdk/index.ts";
import { rejection } from "../../sdk/harness.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { mustRun } from "../../support/process.ts";
import { waitFor } from "../../support/wait.ts";
import {
  callUnary,
  deadAddress,
  inOrder,
  ledgerDefinition,
  registerAll,
  startGrpc,
  startHttp,
} from "../registry/backends.ts";
import { eachTarget, keysBelow } from "../support.ts";

/** Follows asynchronous work, as the context managers of OpenTelemetry for Node do. */
class Contexts implements openTelemetry.ContextManager {
  readonly #storage = new AsyncLocalStorage<openTelemetry.Context>();
  active(): openTelemetry.Context {
    return this.#storage.getStore() ?? openTelemetry.ROOT_CONTEXT;
  }
  with<A extends unknown[], F extends (...args: A) => ReturnType<F>>(
    context: openTelemetry.Context,
    work: F,
    thisArgument?: ThisParameterType<F>,
    ...args: A
  ): ReturnType<F> {
    return this.#storage.run(context, () => work.apply(thisArgument, args));
  }
  bind<T>(_context: openTelemetry.Context, target: T): T {
    return target;
  }
  enable(): this {
    return this;
  }
  disable(): this {
    return this;
  }
}

const exporter = new InMemorySpanExporter();
openTelemetry.trace.setGlobalTracerProvider(
  new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] }),
);
openTelemetry.context.setGlobalContextManager(new Contexts());

test("the guide's page names every metric and every channel, with its labels", async () => {
  const page = readFileSync(join(repositoryRoot, "docs/guide/monitoring.md"), "utf8");
  const rows = [...page.matchAll(/^\| `(quorate[^`]+)` \|(?: | (.*?) )\|/gm)].map(([, name = "", labels = ""]) => [
    name,
    labels,
  ]);
  const told = rows.filter(([name = ""]) => name.startsWith("quorate_"));
  const registry = new prometheus.Registry();
  const subscription = collectMetrics(prometheus, { registry });
  const found = registry.getMetricsAsArray().map((metric) => {
    const { name, labelNames } = metric as unknown as { readonly name: string; readonly labelNames: readonly string[] };
    return [name, labelNames.map((label) => `\`${label}\``).join(", ")];
  });
  subscription[Symbol.dispose]();
  assert.deepEqual(told, found);
  const channels = ["sdk", "recipes"].flatMap((room) =>
    [...readFileSync(join(repositoryRoot, room, "diagnostics.ts"), "utf8").matchAll(/channel\("(.*?)"\)/g)].map(
      ([, name]) => name,
    ),
  );
  assert.deepEqual(
    rows.map(([name]) => name).filter((name) => name?.includes(":")),
    channels,
  );
});

eachTarget(
  (world) => {
    /** Reads a metric; `undefined` where there is no such series. */
    const reader = (registry: prometheus.Registry) => async (series: string) => {
      const line = (await registry.metrics()).split("\n").find((candidate) => candidate.startsWith(`${series} `));
      return line === undefined ? undefined : Number(line.slice(series.length + 1));
    };

    test("metrics count what happened, and what is open now", async () => {
      const registry = new prometheus.Registry();
      const value = reader(registry);
      const subscription = collectMetrics(prometheus, { registry });
      const client = await connect(world.server.endpoint);
      const prefix = world.prefix();
      const failure = await rejection(client.kv.put(`${prefix}key`, "value", { leaseId: 4711n }));
      assert(failure instanceof QuorateError);
      await client.kv.put(`${prefix}key`, "value");
      const watch = client.watch(`${prefix}key`);
      await watch.ready;
      const kept = await new Mutex(client, `${prefix}kept`).acquire();
      const lost = await new Mutex(client, `${prefix}lost`).acquire();
      const registration = await new Registry(client).register({ service: `${prefix}billing`, address: "10.0.0.1:80" });
      const schema = z.object({ level: z.enum(["info", "debug"]) });
      const config = await loadConfig({
        schema,
        sources: [
          defaultsSource({ level: "info" }),
          clusterSource(client, { prefix: `${prefix}conf/`, required: false }),
        ],
      });

      assert.equal(await value('quorate_calls_total{method="etcdserverpb.KV/Put",code="OK"}'), 1);
      assert.equal(await value(`quorate_calls_total{method="etcdserverpb.KV/Put",code="${failure.code}"}`), 1);
      assert.equal(await value('quorate_call_duration_seconds_count{method="etcdserverpb.KV/Put"}'), 2);
      assert.equal(await value("quorate_connections"), 1);
      assert((await value("quorate_watches"))! >= 1);
      assert((await value("quorate_leases"))! >= 1);
      assert.equal(await value('quorate_locks_held{kind="lock"}'), 2);
      assert.equal(await value('quorate_lock_wait_seconds_count{kind="lock",result="held"}'), 2);
      assert.equal(await value('quorate_registrations{state="registered"}'), 1);

      assert.equal(await value('quorate_locks_lost_total{kind="lock"}'), 0);
      for (const key of await keysBelow(client, `${prefix}lost/`)) await client.kv.delete(key);
      await waitFor("the loss is counted", async () => (await value('quorate_locks_lost_total{kind="lock"}')) === 1);
      assert(lost.signal.aborted);
      await client.kv.put(`${prefix}conf/level`, "debug");
      await waitFor("it is applied", async () => (await value('quorate_config_events_total{event="applied"}')) === 1);
      await client.kv.put(`${prefix}conf/level`, "loud");
      await waitFor("it is rejected", async () => (await value('quorate_config_events_total{event="rejected"}')) === 1);
      await config.close();
      await kept.release();
      await registration.close();
      await client.close();
      assert.equal(await value('quorate_locks_held{kind="lock"}'), 0);
      assert.equal(await value('quorate_lock_held_seconds_count{kind="lock"}'), 2);
      assert.equal(await value('quorate_registrations{state="registered"}'), 0);
      for (const open of ["connections", "watches", "leases"]) assert.equal(await value(`quorate_${open}`), 0, open);
      // A graceful close is not counted as a loss.
      assert.equal(await value('quorate_leases_lost_total{reason="deadline"}'), 0);
      const text = await registry.metrics();
      assert(!text.includes(prefix), "names of keys, locks and services are in no label");

      subscription[Symbol.dispose]();
      assert.equal(await registry.metrics(), "\n");
    });

    test("the tasks of shards are counted as locks of their own kind", async () => {
      const registry = new prometheus.Registry();
      using _subscription = collectMetrics(prometheus, { registry });
      await using client = await connect(world.server.endpoint);
      const name = `${world.prefix()}s`;
      const member = startShards(client, name, { shards: 3 }, ({ signal }) => once(signal, "abort"));
      const value = (metric: string) => reader(registry)(`quorate_${metric}{kind="shard"}`);
      await waitFor("the tasks are counted", async () => (await value("locks_held")) === 3);
      await client.kv.delete(`${name}//shards/owners/1`);
      await waitFor("the loss is counted", async () => (await value("locks_lost_total")) === 1);
      await member.close();
      assert.equal(await value("locks_held"), 0);
    });

    test("an externally revoked lease is counted as lost, with its reason", async () => {
      const registry = new prometheus.Registry();
      const subscription = collectMetrics(prometheus, { registry });
      await using client = await connect(world.server.endpoint);
      // The first keepalive finds the loss. It is due 3 s before the deadline, after which the reason would differ.
      const lease = await client.lease.open({ ttl: "8s" });
      await client.lease.revoke(lease.id);
      const lost = 'quorate_leases_lost_total{reason="notFound"}';
      await waitFor("the loss is counted", async () => (await reader(registry)(lost)) === 1);
      subscription[Symbol.dispose]();
    });

    test("groupOf adds a name label to lock metrics", async () => {
      const registry = new prometheus.Registry();
      const subscription = collectMetrics(prometheus, { registry, prefix: "shop_", groupOf: () => "orders" });
      await using client = await connect(world.server.endpoint);
      await new Mutex(client, `${world.prefix()}orders/42`).runExclusive(() => undefined);
      assert.equal(await reader(registry)('shop_lock_held_seconds_count{kind="lock",name="orders"}'), 1);
      subscription[Symbol.dispose]();
    });

    test("call and lock spans are children of the caller's span", async () => {
      exporter.reset();
      const subscription = traceSpans(openTelemetry, { requireParentSpan: true });
      await using client = await connect(world.server.endpoint);
      const name = `${world.prefix()}lock`;
      const request = openTelemetry.trace.getTracer("test").startSpan("request");
      await openTelemetry.context.with(
        openTelemetry.trace.setSpan(openTelemetry.context.active(), request),
        async () => {
          await new Mutex(client, name).runExclusive(() => client.kv.put(`${name}-key`, "value"));
          await rejection(client.kv.put(`${name}-key`, "value", { leaseId: 4711n }));
        },
      );
      request.end();
      subscription[Symbol.dispose]();
      const spans = exporter.getFinishedSpans();
      const { spanId } = request.spanContext();
      for (const span of spans) if (span.name !== "request") assert.equal(span.parentSpanContext?.spanId, spanId);

      const [put, failed] = spans.filter((span) => span.name === "etcdserverpb.KV/Put");
      const { hostname, port } = new URL(world.server.endpoint);
      assert.equal(put?.kind, openTelemetry.SpanKind.CLIENT);
      assert.deepEqual(put.attributes, {
        "rpc.system.name": "grpc",
        "rpc.method": "etcdserverpb.KV/Put",
        "rpc.response.status_code": "OK",
        "server.address": hostname,
        "server.port": Number(port),
      });
      assert.equal(failed?.attributes["error.type"], "LEASE_NOT_FOUND");
      assert.equal(failed.attributes["rpc.response.status_code"], "NOT_FOUND");
      assert.equal(failed.status.code, openTelemetry.SpanStatusCode.ERROR);

      const waiting = spans.find((span) => span.name === "wait for lock");
      const holding = spans.find((span) => span.name === "hold lock");
      assert.equal(waiting?.attributes["quorate.name"], name);
      assert.equal(holding?.attributes["quorate.token"], waiting.attributes["quorate.token"]);
      const msOf = ([seconds, nanoseconds]: openTelemetry.HrTime): number => seconds * 1000 + nanoseconds / 1e6;
      assert(msOf(waiting.endTime) <= msOf(holding!.startTime));
      assert(msOf(holding!.startTime) <= msOf(put.endTime) && msOf(put.endTime) <= msOf(holding!.endTime));
    });

    test("background calls create no spans, even if the package was loaded inside a span", async () => {
      const entryPoint = new URL("../../../recipes/everything.ts", import.meta.url);
      const program = `
        import { AsyncLocalStorage } from "node:async_hooks";
        import * as api from "@opentelemetry/api";
        const spans = new AsyncLocalStorage();
        const startSpan = (name) => console.log(name);
        const trace = { getTracer: () => ({ startSpan }), getSpan: () => spans.getStore() };
        const q = await spans.run({}, () => import("${entryPoint}"));
        q.traceSpans({ ...api, trace });
        const client = await q.connect("${world.server.endpoint}");
        // This opens the default session in the background.
        await new q.Mutex(client, "${world.prefix()}lock").runExclusive(() => client.kv.get("key"));
        await client.close();`;
      const { stdout } = await mustRun(process.execPath, ["--input-type=module", "-e", program], {
        cwd: repositoryRoot,
      });
      assert.match(stdout, /KV\/Range/);
      assert.doesNotMatch(stdout, /LeaseGrant/);
    });

    test("calls by service name have metrics, and spans under the caller's span", async () => {
      const registry = new Registry(await world.connect());
      const prefix = world.prefix();
      using http = await startHttp((_, response) => response.writeHead(404).end());
      using server = await startGrpc((_, reply) => reply(null, "ok"));
      await registerAll(registry, `${prefix}web`, deadAddress(), http.address);
      await registerAll(registry, `${prefix}ledger`, server.address);
      await using fetch = registry.createFetch({ namePrefix: prefix, strategy: inOrder });
      const channel = registry.createGrpcChannel(grpc, `${prefix}ledger`, { definition: ledgerDefinition });
      const ledger = new grpc.Client("ledger", grpc.credentials.createInsecure(), { channelOverride: channel });
      const metrics = new prometheus.Registry();
      const subscriptions = [collectMetrics(prometheus, { registry: metrics }), traceSpans(openTelemetry)];
      exporter.reset();
      const parent = openTelemetry.trace.getTracer("test").startSpan("parent");
      await openTelemetry.context.with(openTelemetry.trace.setSpan(openTelemetry.ROOT_CONTEXT, parent), async () => {
        await fetch("http://web/secret");
        await rejection(fetch("http://missing/secret"));
        await callUnary(ledger, "get");
      });
      const page = await metrics.metrics();
      for (const subscription of subscriptions) subscription[Symbol.dispose]();
      channel.close();
      for (const line of [
        'quorate_service_requests_total{protocol="http",code="404"} 1',
        'quorate_service_requests_total{protocol="http",code="NO_INSTANCES"} 1',
        'quorate_service_requests_total{protocol="grpc",code="OK"} 1',
        'quorate_service_request_duration_seconds_count{protocol="http"} 2',
        'quorate_service_request_retries_total{protocol="http"} 1',
        'quorate_resolution_events_total{event="ejection"} 1',
      ]) {
        assert(page.includes(line), line);
      }
      const spans = exporter.getFinishedSpans().filter(({ name }) => !name.startsWith("etcdserverpb"));
      assert.deepEqual(
        spans.map(({ name, attributes }) => [name, attributes["error.type"], attributes["quorate.instance"]]),
        [
          [`GET ${prefix}web`, "404", http.address],
          [`GET ${prefix}missing`, "NO_INSTANCES", undefined],
          ["test.Ledger/Get", undefined, server.address],
        ],
      );
      for (const span of spans) assert.equal(span.parentSpanContext?.spanId, parent.spanContext().spanId);
      assert.doesNotMatch(JSON.stringify(spans.map(({ attributes, status }) => [attributes, status])), /secret/);
    });
  },
  { isAlone: true },
);
