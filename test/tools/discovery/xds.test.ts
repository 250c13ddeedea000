// The xDS protocol and the translation of registrations. test/compat/interop runs real clients.
import assert from "node:assert/strict";
import { connect as connectHttp2 } from "node:http2";
import { test } from "node:test";
import { status } from "@grpc/grpc-js";
import { type LogFields, type StructuredLogger, silentLogger } from "../../../lib/log/logger.ts";
import { Registry } from "../../../recipes/index.ts";
import { connect } from "../../../sdk/index.ts";
import { discoveryDescriptions } from "../../../server/lib/metrics/metric-descriptions.ts";
import { PrometheusMetrics } from "../../../server/lib/metrics/prometheus-metrics.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import { RegistryView, type RegistryViewOptions } from "../../../tools/discovery/registry-view.ts";
import {
  coalesceMs,
  lookupIntervalMs,
  maxLookupWaitMs,
  ResourceCache,
} from "../../../tools/discovery/xds/resource-cache.ts";
import { evictionGraceMs, handshakeDelayMs } from "../../../tools/discovery/xds/xds-listener.ts";
import {
  defaultMaxCacheBytes,
  shedGraceMs,
  shedIntervalMs,
  XdsServer,
  type XdsServerOptions,
} from "../../../tools/discovery/xds/xds-server.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";
import { waitFor } from "../../support/wait.ts";
import { goValue } from "./http-support.ts";
import { type Json, localitiesOf, XdsClient } from "./xds-support.ts";

async function start(settings: Partial<XdsServerOptions & RegistryViewOptions> = {}) {
  const store = await startTestServer();
  const client = await connect(store.endpoint);
  // The tests control the timers, but not the turns in which responses are sent.
  const clock = Object.assign(new VirtualClock(), { nextTurn: (callback: () => void) => void setImmediate(callback) });
  const logged: (LogFields & { message: string })[] = [];
  const logger: StructuredLogger = {
    log: (_, message, fields) => logged.push({ ...fields, message }),
    child: () => logger,
  };
  const view = new RegistryView(client, { prefix: "", losses: { share: 1, keepMs: 0 }, clock, logger, ...settings });
  await view.ready;
  const metrics = new PrometheusMetrics({ hasOwnProcess: false, described: discoveryDescriptions });
  const address = { host: "127.0.0.1", port: 0 };
  const server = await XdsServer.start({ view, address, metrics, clock, logger, ...settings });
  const { persistent } = new Registry(client);
  /** Waits until the view shows a change. The cache may still be collecting it. */
  const seen = async (service: string, write: () => Promise<unknown>): Promise<void> => {
    const before = view.indexOf(service);
    await write();
    await waitFor(`the view shows the change of ${service}`, () => view.indexOf(service) > before);
  };
  const change = async (service: string, write: () => Promise<unknown>): Promise<void> => {
    await seen(service, write);
    await clock.advance(coalesceMs);
  };
  const clients: XdsClient[] = [];
  return {
    ...{ store, client, clock, view, server, metrics, logged, persistent, seen, change },
    add: (service: string, address: string, options: object = {}) =>
      change(service, () => persistent.add({ service, address, ...options })),
    remove: (service: string, id: string) => change(service, () => persistent.remove({ service, id })),
    /** Opens a connection without streams, and records the events that move a client. */
    observe() {
      const events: string[] = [];
      const session = connectHttp2(`http://127.0.0.1:${server.port}`).on("error", () => undefined);
      for (const name of ["remoteSettings", "goaway", "close"]) session.once(name, () => events.push(name));
      return { events, sees: (name: string) => waitFor(`the event ${name}`, () => events.includes(name)) };
    },
    async setStale(isStale: boolean) {
      view.staleForMs = () => (isStale ? 60_000 : 0);
      await waitFor("the view notices", () => view.isStale === isStale);
    },
    /** Waits until the server delays a new connection, and ends the delay. */
    async endDelay() {
      await waitFor("a connection is delayed", () => clock.nextDueMs === clock.nowMs() + handshakeDelayMs);
      await clock.advance(handshakeDelayMs);
    },
    connect: (node?: Json) => clients[clients.push(new XdsClient(`127.0.0.1:${server.port}`, node)) - 1]!,
    async [Symbol.asyncDispose]() {
      for (const each of clients) each[Symbol.dispose]();
      await server.close(1000);
      await view.close();
      await client.close();
      metrics.close();
      await store[Symbol.asyncDispose]();
    },
  };
}

const endpointsOf = async (xds: XdsClient, name?: string): Promise<string[]> =>
  (await xds.fetch("endpoints", name === undefined ? undefined : [name])).flatMap(localitiesOf);

test("any name leads from a listener to endpoints, which follow the registry", async () => {
  await using world = await start();
  const xds = world.connect();
  const [listener] = await xds.fetch("listener", ["shop/billing"]);
  const name = listener.apiListener.apiListener.routeConfig.virtualHosts[0].routes[0].route.cluster;
  const [cluster] = await xds.fetch("cluster", [name]);
  assert.deepEqual([cluster.name, cluster.type, cluster.outlierDetection], [name, "EDS", undefined]);
  assert.deepEqual(await xds.fetch("endpoints", [name]), [{ clusterName: name }]);
  xds.request("listener");
  xds.request("cluster");
  await world.add("shop/billing", "10.0.0.1:80");
  assert.deepEqual(await endpointsOf(xds), ["0 x1 10.0.0.1:80"]);
  // The cluster stays, because some clients never recover from its removal.
  await world.remove("shop/billing", "10.0.0.1:80");
  assert.deepEqual(await endpointsOf(xds), []);
  await xds.expectSilence();
  const [ejecting] = await world.connect({ metadata: { "quorate.outlier_detection": true } }).fetch("cluster", [name]);
  assert.equal(ejecting.outlierDetection.enforcingFailurePercentage, 100);
});

test("grpc-java gets an unreachable endpoint instead of an empty list", async () => {
  await using world = await start();
  assert.deepEqual(await endpointsOf(world.connect(), "grpc/web"), []);
  const java = world.connect({ user_agent_name: "gRPC Java" });
  assert.deepEqual(await endpointsOf(java, "grpc/web"), ["0 x1 127.0.0.1:0"]);
  await world.add("web", "10.0.0.1:80");
  assert.deepEqual(await endpointsOf(java), ["0 x1 10.0.0.1:80"]);
});

test("weights become localities, and each address appears once", async () => {
  await using world = await start();
  const served = (name: string) => endpointsOf(world.connect(), `grpc/${name}`);
  await world.add("web", "10.0.0.1:80", { weight: 0.5 });
  await world.add("web", "10.0.0.2:80", { weight: 0.5 });
  await world.add("web", "10.0.0.3:80", { weight: 0 });
  await world.add("web", "[2001:db8::1]:80", { id: "a", weight: 0.1 });
  await world.add("web", "[2001:DB8:0::1]:80", { id: "b", weight: 0.1 });
  assert.deepEqual(await served("web"), ["0 x10 10.0.0.1:80 10.0.0.2:80", "0 x2 2001:db8::1:80"]);
  for (const host of ["10.0.0.1", "10.0.0.2"]) {
    await world.add("idle", `${host}:80`, { weight: 0 });
    await world.add("huge", `${host}:80`, { weight: Number.MAX_VALUE });
  }
  assert.deepEqual(await served("idle"), ["0 x2 10.0.0.1:80 10.0.0.2:80"]);
  assert.deepEqual(await served("huge"), ["0 x65535 10.0.0.1:80 10.0.0.2:80"]);
});

test("a client's zones become priorities without gaps", async () => {
  await using world = await start();
  const served = (zone: string) => endpointsOf(world.connect({ locality: { zone } }), "grpc/web");
  await world.add("web", "10.0.0.1:80", { zone: "a" });
  await world.add("web", "10.0.0.2:80", { zone: "b" });
  await world.add("web", "10.0.0.3:80");
  await world.add("web", "10.0.0.4:80", { zone: "c", weight: 0 });
  await world.add("web", "10.0.0.1:80", { id: "again", zone: "d" });
  assert.deepEqual(await served("c,b,none,a,d"), ["0 x1 10.0.0.2:80", "1 x1 10.0.0.1:80", "2 x1 10.0.0.3:80"]);
  assert.deepEqual(await served("c"), ["0 x2 10.0.0.1:80", "0 x2 10.0.0.2:80 10.0.0.3:80"]);
});

test("zones that take the spillover of a depleted zone join its priority", async () => {
  await using world = await start();
  const served = (zone: string) => endpointsOf(world.connect({ locality: { zone } }), "grpc/web");
  await world.add("web", "10.0.0.1:80", { zone: "a" });
  for (const host of ["10.0.1.1", "10.0.1.2"]) await world.add("web", `${host}:80`, { zone: "b", weight: 5 });
  await world.add("web", "10.0.2.1:80", { zone: "c", weight: 10 });
  const b = "10.0.1.1:80 10.0.1.2:80";
  assert.deepEqual(await served("a,b"), ["0 x14 10.0.0.1:80", `0 x86 ${b}`, "1 x10 10.0.2.1:80"]);
  assert.deepEqual(await served("a"), ["0 x14 10.0.0.1:80", `0 x43 ${b}`, "0 x43 10.0.2.1:80"]);
  assert.deepEqual(await served("b,a"), [`0 x10 ${b}`, "1 x1 10.0.0.1:80", "2 x10 10.0.2.1:80"]);
});

test("named ports are selected, and instances that cannot take calls are left out", async () => {
  await using world = await start();
  const served = (name: string) => endpointsOf(world.connect(), name);
  await world.add("web", "10.0.0.1:80", { metadata: { ports: { grpc: 81, http: 82, admin: 83 } } });
  await world.add("web", "10.0.0.2:80");
  await world.add("web", "10.0.0.3");
  await world.add("web", "unix:/run/web", { id: "socket" });
  await world.add("web", "10.0.0.4:80", { checks: [{ ttl: "1h" }] });
  await world.add("web", "10.0.0.5:80");
  const registry = new Registry(world.client);
  const drained = (await registry.inspect("web")).find(({ id }) => id === "10.0.0.5:80")!;
  await world.change("web", () => registry.drain(drained));
  await world.add("a~b", "10.0.0.6:80");
  assert.deepEqual(await served("grpc/web"), ["0 x2 10.0.0.1:81 10.0.0.2:80"]);
  assert.deepEqual(await served("http/web"), ["0 x2 10.0.0.1:82 10.0.0.2:80"]);
  assert.deepEqual(await served("grpc/web~admin"), ["0 x1 10.0.0.1:83"]);
  assert.deepEqual(await served("grpc/a~b~"), ["0 x1 10.0.0.6:80"]);
});

test("Envoy gets a cluster and a route for each service, and no host twice", async () => {
  await using world = await start();
  const xds = world.connect();
  assert.deepEqual(await xds.fetch("cluster"), []);
  assert.deepEqual(await xds.fetch("listener"), []);
  const services = ["Shop/billing", "billing.shop", "shop/billing", "user.rpc", "web", "web.example.com", "a b", "*"];
  services.push("shop/Cart", "cart.shop");
  for (const service of services) await world.add(service, "10.0.0.1:80");
  const [{ virtualHosts }] = await xds.fetch("route", ["example.com"]);
  assert.deepEqual(
    virtualHosts.map(({ domains, routes }: Json) => `${domains} ${routes[0].route.cluster}`),
    [
      "billing.shop.example.com,billing.shop http/shop/billing",
      "user.rpc.example.com,user.rpc http/user.rpc",
      "web.example.com,web http/web",
      "web.example.com.example.com http/web.example.com",
    ],
  );
  const clusters = async () => (await xds.fetch("cluster")).map(({ name }) => name);
  assert.deepEqual(await clusters(), ["http/shop/billing", "http/user.rpc", "http/web", "http/web.example.com"]);
  xds.request("cluster");
  xds.request("route");
  await world.add("web", "10.0.0.2:80");
  await xds.expectSilence();
  await world.remove("user.rpc", "10.0.0.1:80");
  assert.equal((await xds.next("cluster")).length, 3);
  assert.equal((await xds.next("route"))[0].virtualHosts.length, 3);
});

test("Envoy repeats only idempotent methods, retries uploads, and closes idle connections first", async () => {
  await using world = await start();
  await world.add("web", "10.0.0.1:80");
  const xds = world.connect();
  const [{ virtualHosts }] = await xds.fetch("route", ["localhost"]);
  assert.deepEqual(
    virtualHosts[0].routes.map(({ match, route, requestBodyBufferLimit }: Json) => [
      match.headers?.[0].stringMatch.safeRegex.regex,
      route.retryPolicy.retryOn,
      Number(requestBodyBufferLimit),
    ]),
    [
      ["GET|HEAD|OPTIONS|PUT|DELETE", "connect-failure,reset,retriable-headers", 2 ** 24],
      [undefined, "connect-failure,reset-before-request", 2 ** 24],
    ],
  );
  const [cluster] = await xds.fetch("cluster");
  const [options]: Json[] = Object.values(cluster.typedExtensionProtocolOptions);
  assert.equal(options.commonHttpProtocolOptions.idleTimeout, "0.750s");
});

test("Envoy gets the most common settings of a service's instances, and gRPC clients get none", async () => {
  await using world = await start();
  await world.add("web", "10.0.0.1:80");
  const xds = world.connect();
  const actionOf = ([{ virtualHosts }]: Json[]): Json => virtualHosts[0].routes[1].route;
  assert.equal((await xds.fetch("cluster"))[0].lbPolicy, undefined);
  await xds.fetch("endpoints", ["http/web"]);
  assert.equal(actionOf(await xds.fetch("route", ["localhost"])).timeout, "0s");
  for (const type of ["cluster", "endpoints", "route"] as const) xds.request(type);
  await xds.expectSilence();

  const metadata = { "envoy-affinity": "header:X-User", "envoy-timeout": "10m", "envoy-attempt-timeout": "1500ms" };
  await world.add("web", "10.0.0.1:80", { metadata });
  assert.equal((await xds.next("cluster"))[0].lbPolicy, "MAGLEV");
  assert.deepEqual((await xds.next("endpoints")).flatMap(localitiesOf), ["0 x1 10.0.0.1:80"]);
  const { hashPolicy, timeout, idleTimeout, retryPolicy } = actionOf(await xds.next("route"));
  assert.deepEqual(
    [hashPolicy, timeout, idleTimeout, retryPolicy.perTryTimeout],
    [[{ header: { headerName: "x-user" } }], "600s", "600s", "1.500s"],
  );
  assert.equal((await world.connect().fetch("cluster", ["grpc/web"]))[0].lbPolicy, undefined);

  for (const id of "abc") {
    const value = goValue("10.0.0.9:80", { "envoy-timeout": "1000000d" });
    await world.change("web", () => world.client.kv.put(`services/web/${id}`, value));
  }
  for (const port of [81, 82]) {
    const value = goValue(`10.0.0.2:${port}`, { "envoy-timeout": "3s", "envoy-of-a-later-version": "1" });
    await world.change("web", () => world.client.kv.put(`services/web/${port}`, value));
  }
  assert.equal(actionOf(await xds.fetch("route")).timeout, "3s");
  assert.deepEqual(
    world.logged.map(({ service, reason }) => [service, reason]),
    [["web", 'invalid metadata.envoy-timeout: expected 1 ms to 24 h, got "1000000d"']],
  );
});

test("an Envoy setting that cannot take effect is rejected", async () => {
  await using world = await start();
  const registry = new Registry(world.client);
  const instance = { service: "web", address: "10.0.0.1:80" };
  await using registration = await registry.register(instance);
  for (const metadata of [
    { "envoy-afinity": "cookie" },
    { "envoy-affinity": "header:" },
    { "envoy-timeout": "0s" },
    { "envoy-timeout": 30 },
    { "envoy-idle-timeout": "30" },
    { "envoy-attempt-timeout": "1s", "envoy-timeout": "1s" },
    { "envoy-attempt-timeout": "2s", "envoy-timeout": "5s", "envoy-idle-timeout": "1s" },
  ]) {
    const expected = { code: "INVALID_ARGUMENT", message: /^invalid metadata\.envoy-/ };
    await assert.rejects(registry.register({ ...instance, metadata }), expected);
    await assert.rejects(registry.persistent.add({ ...instance, metadata }), expected);
    await assert.rejects(registration.update({ metadata }), expected);
  }
});

test("the cache leaves most of a container's memory to the rest of the server", () => {
  const inMib = (limit: number): number => defaultMaxCacheBytes(limit * 2 ** 20) / 2 ** 20;
  assert.deepEqual([0, 512, 2 ** 44].map(inMib), [512, 128, 512]);
});

test("a client that has named its clusters and then drops them does not get all", async () => {
  await using world = await start();
  const xds = world.connect();
  await xds.fetch("cluster", ["grpc/web"]);
  xds.request("cluster", []);
  await world.add("web", "10.0.0.1:80");
  await xds.expectSilence();
  assert.equal((await xds.fetch("cluster", ["grpc/web"])).length, 1);
});

test("a slow client skips to the latest state, and delays no other", async () => {
  await using world = await start();
  const [slow, fast] = [world.connect(), world.connect()];
  for (const xds of [slow, fast]) await xds.fetch("endpoints", ["grpc/web", "grpc/other"]);
  for (let port = 1; port <= 5; port++) {
    await world.add("web", `10.0.0.1:${port}`, { id: "a" });
    assert.deepEqual(await endpointsOf(fast), [`0 x1 10.0.0.1:${port}`]);
  }
  await slow.expectSilence();
  const latest = await slow.fetch("endpoints");
  assert.deepEqual(latest.map(localitiesOf), [["0 x1 10.0.0.1:5"]]);
  slow.request("endpoints");
  await world.add("web", "10.0.0.1:5", { id: "a", metadata: { version: 2 } });
  await slow.expectSilence();
});

test("a change is sent at once, and those that follow it are coalesced", async () => {
  await using world = await start();
  const xds = world.connect();
  await endpointsOf(xds, "grpc/web");
  const put = (port: number) =>
    world.seen("web", () => world.client.kv.put("services/web/a", goValue(`10.0.0.1:${port}`)));
  await put(1);
  assert.deepEqual(await endpointsOf(xds), ["0 x1 10.0.0.1:1"]);
  xds.request("endpoints");
  for (const port of [2, 3]) await put(port);
  await xds.expectSilence();
  await world.clock.advance(coalesceMs);
  assert.deepEqual((await xds.next("endpoints")).flatMap(localitiesOf), ["0 x1 10.0.0.1:3"]);
});

test("a rejected update is counted, logged once and not sent again", async () => {
  await using world = await start();
  const clients = [world.connect({ id: "first" }), world.connect({ id: "second" })];
  for (const xds of clients) {
    await endpointsOf(xds, "grpc/web");
    for (let count = 0; count < 2; count++) xds.request("endpoints", undefined, { errorDetail: { message: "no" } });
    await xds.expectSilence();
  }
  assert.deepEqual(
    world.logged.map(({ type, reason, node }) => [type, reason, node]),
    [["endpoints", "no", "first"]],
  );
  assert.match(await world.metrics.scrape(), /^quorate_registry_xds_nacks_total\{type="endpoints"\} 2$/m);
  assert.match(await world.metrics.scrape(), /^quorate_registry_xds_responses_total\{type="endpoints"\} 2$/m);
  await world.add("web", "10.0.0.1:80");
  assert.deepEqual((await clients[0]!.next("endpoints")).flatMap(localitiesOf), ["0 x1 10.0.0.1:80"]);
});

test("host names are resolved, and a pending or failed lookup empties no list", async () => {
  const first = Promise.withResolvers<readonly string[]>();
  let answer = first.promise;
  let lookups = 0;
  await using world = await start({
    async lookup(host) {
      if (host !== "web.test") throw new Error("not found");
      lookups++;
      return answer;
    },
  });
  await world.add("web", "web.test:80");
  await world.add("web", "missing.test:80");
  const xds = world.connect();
  xds.request("endpoints", ["grpc/web"]);
  await xds.expectSilence();
  await world.clock.advance(coalesceMs);
  first.resolve(["2001:db8::1", "10.0.0.2", "10.0.0.1"]);
  await world.clock.advance(coalesceMs);
  assert.deepEqual((await xds.next("endpoints")).flatMap(localitiesOf), ["0 x1 10.0.0.1:80"]);
  xds.request("endpoints");

  answer = Promise.reject(new Error("timeout"));
  answer.catch(() => undefined);
  await world.clock.advance(lookupIntervalMs);
  await xds.expectSilence();
  answer = Promise.resolve(["10.0.0.3"]);
  await world.clock.advance(lookupIntervalMs);
  assert.deepEqual((await xds.next("endpoints")).flatMap(localitiesOf), ["0 x1 10.0.0.3:80"]);
  assert.deepEqual(
    world.logged.map(({ host }) => host),
    ["missing.test"],
  );

  xds.request("endpoints", []);
  await xds.expectSilence();
  await world.clock.advance(2 * lookupIntervalMs);
  assert.equal(lookups, 3);
});

test("a slow lookup delays the first list only briefly, and its repetition delays no new name", async () => {
  let slow = Promise.withResolvers<readonly string[]>();
  await using world = await start({ lookup: async (host) => (host.startsWith("slow") ? slow.promise : ["10.0.0.2"]) });
  for (const address of ["10.0.0.1:80", "slow1.test:80", "slow2.test:80"]) await world.add("web", address);
  const xds = world.connect();
  xds.request("endpoints", ["grpc/web"]);
  await xds.expectSilence();
  await world.clock.advance(maxLookupWaitMs);
  assert.deepEqual((await xds.next("endpoints")).flatMap(localitiesOf), ["0 x1 10.0.0.1:80"]);
  slow.reject(new Error("timeout"));
  await world.clock.settle();
  slow = Promise.withResolvers();
  await world.clock.advance(lookupIntervalMs);
  await world.add("other", "fast.test:80");
  assert.deepEqual(await endpointsOf(world.connect(), "grpc/other"), ["0 x1 10.0.0.2:80"]);
});

test("unacknowledged responses count towards the memory limit", async () => {
  await using world = await start({ maxCacheBytes: 1_000_000 });
  for (let index = 0; index < 100; index++) await world.add(`${index}`.padEnd(200, "x"), "10.0.0.1:80");
  const subscribe = async (): Promise<XdsClient> => {
    const xds = world.connect();
    xds.request("route", ["localhost"]);
    await waitFor("the server reacts", () => xds.error !== undefined || xds.responses.length > 0);
    return xds;
  };
  const stalled: XdsClient[] = [];
  for (let count = 0; count < 10; count++) stalled.push(await subscribe());
  assert.deepEqual([stalled[0]!.error, stalled[9]!.error?.code], [undefined, status.RESOURCE_EXHAUSTED]);
  assert.deepEqual(
    world.logged.map(({ message }) => message),
    ["an xDS stream failed"],
  );
  for (const xds of stalled.slice(0, 3)) {
    await xds.next("route");
    xds.request("route");
  }
  await waitFor("the memory is released", async () => (await subscribe()).error === undefined);
});

test("without access to the registry, streams fail instead of getting an empty list", async () => {
  await using world = await start();
  await world.add("web", "10.0.0.1:80");
  const xds = world.connect();
  await endpointsOf(xds, "grpc/web");
  xds.request("endpoints");
  await world.client.auth.users.add("root", "root");
  await world.client.auth.users.grantRole("root", "root");
  await world.client.auth.enable();
  await waitFor("the view is withdrawn", () => !world.view.isReady);
  const rejected = world.observe();
  await rejected.sees("close");
  assert.deepEqual(rejected.events, ["close"]);
  const late = world.connect();
  late.request("endpoints", ["grpc/web"]);
  for (const each of [xds, late]) {
    await waitFor("the server reacts", () => each.error !== undefined || each.responses.length > 0);
    assert.deepEqual(each.responses, []);
    assert.equal(each.error?.code, status.UNAVAILABLE);
  }

  await using root = await connect({
    endpoints: world.store.endpoint,
    credentials: { username: "root", password: "root" },
  });
  await root.kv.delete({ prefix: "services/web/" });
  await root.auth.disable();
  await waitFor("access returns", () => world.clock.advance(10_000).then(() => world.view.isReady));
  // An open channel would make the next one wait for its reconnect backoff.
  for (const each of [xds, late]) each[Symbol.dispose]();
  assert.deepEqual(await world.connect().fetch("cluster"), []);
});

test("a stale server sheds its clients, but serves those that have no newer list", async () => {
  await using world = await start();
  await world.add("web", "10.0.0.1:80");
  const [first, connection] = [world.connect(), world.observe()];
  await endpointsOf(first, "grpc/web");
  await connection.sees("remoteSettings");
  await world.setStale(true);
  await connection.sees("goaway");
  await world.clock.advance(shedGraceMs);
  assert.equal((await first.failure()).code, status.UNAVAILABLE);

  const [fresh, returning, ahead] = [world.connect(), world.connect(), world.connect()];
  fresh.request("endpoints", ["grpc/web"]);
  returning.request("endpoints", ["grpc/web"], { versionInfo: first.version });
  ahead.request("endpoints", ["grpc/web"], { versionInfo: String(Number(first.version) + 1000) });
  await world.endDelay();
  for (const xds of [fresh, returning]) {
    assert.deepEqual((await xds.next("endpoints")).flatMap(localitiesOf), ["0 x1 10.0.0.1:80"]);
  }
  await waitFor("the server reacts", () => ahead.error !== undefined || ahead.responses.length > 0);
  assert.deepEqual([ahead.responses, ahead.error?.code], [[], status.FAILED_PRECONDITION]);
  await world.clock.advance(shedIntervalMs + shedGraceMs);
  assert.equal((await fresh.failure()).code, status.UNAVAILABLE);

  await world.setStale(false);
  const settled = world.connect();
  await endpointsOf(settled, "grpc/web");
  await world.clock.advance(2 * shedIntervalMs);
  await settled.expectSilence();
});

test("grpc-java on a stale server, and a client whose stream fails, are sent to their next address", async () => {
  await using world = await start();
  const rejectsOneConnection = async (): Promise<void> => {
    const rejected = world.observe();
    await rejected.sees("close");
    assert.deepEqual(rejected.events, ["close"]);
    await world.observe().sees("remoteSettings");
  };
  const java = world.connect({ user_agent_name: "gRPC Java" });
  await endpointsOf(java, "grpc/web");
  await world.setStale(true);
  await world.clock.advance(shedGraceMs);
  await java.failure();
  await world.setStale(false);
  await rejectsOneConnection();

  const greedy = world.connect();
  greedy.request("route", [..."abcde"]);
  assert.equal((await greedy.failure()).code, status.RESOURCE_EXHAUSTED);
  await world.clock.advance(evictionGraceMs);
  await rejectsOneConnection();
});

test("one connection can have a stream for each of many targets", async () => {
  await using world = await start();
  // The clients share a connection.
  await Promise.all(Array.from({ length: 150 }, (_, index) => world.connect().fetch("listener", [`web${index}`])));
});

test("services outside the prefix are not served", async () => {
  await using world = await start({ prefix: "public/" });
  await world.persistent.add({ service: "private", address: "10.0.0.1:80" });
  await world.add("public/web", "10.0.0.2:80");
  assert.deepEqual(await endpointsOf(world.connect(), "grpc/private"), []);
  assert.equal((await world.connect().fetch("cluster")).length, 1);
});

test("streams, names and memory are limited, and a stream that ends releases them", async () => {
  await using world = await start({ maxStreams: 2, maxCacheBytes: 20_000 });
  const names = (count: number): string[] => Array.from({ length: count }, (_, index) => `grpc/${index}`);
  const streams = (count: number) =>
    waitFor(`${count} streams`, async () =>
      (await world.metrics.scrape()).includes(`quorate_registry_xds_streams ${count}\n`),
    );
  const failureOf = async (type: "endpoints" | "route", requested: string[]): Promise<string> => {
    const xds = world.connect();
    xds.request(type, requested);
    return (await xds.failure()).details;
  };
  assert.match(await failureOf("endpoints", names(1001)), /more than 1000 endpoints names/);
  assert.match(await failureOf("route", names(5)), /more than 4 route names/);
  assert.match(await failureOf("endpoints", ["a".repeat(1025)]), /more than 1024 characters/);
  assert.match(await failureOf("endpoints", names(100)), /memory limit/);
  for (const zone of ["a", "b", "c"]) {
    using first = world.connect({ locality: { zone } });
    using second = world.connect({ locality: { zone } });
    for (const xds of [first, second]) await xds.fetch("endpoints", names(12));
    assert.match(await failureOf("endpoints", names(1)), /the limit of 2 is reached/);
    for (const xds of [first, second]) xds[Symbol.dispose]();
    await streams(0);
  }
});

test("at the connection limit, a connection without a stream gives way to a new one", async () => {
  await using world = await start({ maxConnections: 2 });
  const xds = world.connect();
  await xds.expectSilence();
  const idle = world.observe();
  await idle.sees("remoteSettings");
  await world.observe().sees("remoteSettings");
  assert.ok(world.logged.some(({ message }) => message === "closed an xDS connection that has no stream"));
  await idle.sees("close");
  await xds.expectSilence();
});

test("a service with many zone lists is encoded in time slices, in turn with other services", async (t) => {
  await using world = await start();
  const clock = new VirtualClock();
  const turns: (() => void)[] = [];
  const updated: string[] = [];
  clock.nextTurn = (callback) => void turns.push(callback);
  // Each update takes a whole slice.
  clock.nowMs = () => updated.length * 10;
  const cache = new ResourceCache({ view: world.view, lookup: async () => [], clock, logger: silentLogger });
  t.after(() => cache.close());
  const subscribe = (service: string, zone: string) => {
    const preferences = { zones: [zone], hasOutlierDetection: false, ignoresEmptyList: false };
    const subscriber = (): void => void updated.push(`${service} ${zone}`);
    const resource = cache.subscribe("endpoints", `grpc/${service}`, preferences, subscriber);
    return () => cache.unsubscribe(resource, subscriber);
  };
  const unsubscribes = [subscribe("db", "a"), ...["a", "b", "c", "d"].map((zone) => subscribe("web", zone))];
  await world.add("web", "10.0.0.1:80");
  assert.deepEqual(updated, ["web a"]);
  await world.add("db", "10.0.0.2:80");
  await clock.advance(coalesceMs);
  unsubscribes.pop()!();
  for (const turn of turns) turn();
  assert.deepEqual(updated, ["web a", "web b", "db a", "web c"]);
  for (const unsubscribe of unsubscribes) unsubscribe();
  assert.equal(cache.sizeBytes, 0);
});

test("a shutdown ends the streams with UNAVAILABLE, and an address in use is a named error", async () => {
  await using world = await start();
  const { view, metrics, clock } = world;
  const address = { host: "127.0.0.1", port: world.server.port };
  await assert.rejects(XdsServer.start({ view, address, metrics, clock, logger: silentLogger }), {
    code: "EADDRINUSE",
  });
  const xds = world.connect();
  await endpointsOf(xds, "grpc/web");
  await world.server.close(1000);
  assert.equal((await xds.failure()).code, status.UNAVAILABLE);
});
