// Tests the Consul API's responses and blocking queries.
import assert from "node:assert/strict";
import { type Client, connect } from "../../../sdk/index.ts";
import { lenientLiveness } from "../../sdk/harness.ts";
import { type Store, testEachStore } from "../../support/each-store.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";
import { waitFor } from "../../support/wait.ts";
import { type Discovery, type DiscoverySettings, goValue, type Reply, startDiscovery } from "./http-support.ts";

interface World extends AsyncDisposable {
  readonly client: Client;
  readonly discovery: Discovery;
}

/** Writes the keys before starting, so that they are in the initial list. */
async function start(
  server: Store,
  keys: { readonly [key: string]: string } = {},
  settings: DiscoverySettings = {},
): Promise<World> {
  const client = await connect({ endpoints: server.endpoint, ...lenientLiveness });
  for (const [key, value] of Object.entries(keys)) await client.kv.put(`services/${key}`, value);
  const discovery = await startDiscovery(client, settings);
  return {
    client,
    discovery,
    async [Symbol.asyncDispose]() {
      await discovery[Symbol.asyncDispose]();
      await client.close();
    },
  };
}

const shop = {
  "shop/billing/one": goValue("10.0.0.1:8080", {
    tags: ["v1", "Prod"],
    ports: { grpc: 9000 },
    zone: "eu-1",
    owner: { team: "money" },
    build: 7,
  }),
  "shop/billing/two": goValue("10.0.0.2:8080", { tags: ["v2"] }),
  "web/10.0.0.1:80": goValue("10.0.0.1:80"),
};

testEachStore("Consul's endpoints show what is registered", async (store) => {
  await using world = await start(store, shop);
  const { get } = world.discovery;
  assert.deepEqual((await get("/v1/catalog/services")).json, { "shop/billing": ["Prod", "v1", "v2"], web: [] });
  const health = await get("/v1/health/service/shop%2Fbilling?passing&near=_agent");
  assert.equal(health.headers.get("content-type"), "application/json");
  assert.equal(health.headers.get("x-consul-knownleader"), "true");
  assert.equal(health.headers.get("x-consul-lastcontact"), "0");
  assert.equal(health.json.length, 2);
  const [one] = health.json;
  assert.deepEqual(one.Node.Meta, { zone: "eu-1" });
  assert.equal(one.Node.Node, "10.0.0.1");
  const { CreateIndex, ModifyIndex, Proxy: _, Connect: __, ...service } = one.Service;
  assert(CreateIndex > 0 && ModifyIndex === CreateIndex);
  assert.deepEqual(service, {
    ID: "one",
    Service: "shop/billing",
    Tags: ["v1", "Prod"],
    Address: "10.0.0.1",
    TaggedAddresses: {
      http: { Address: "http://10.0.0.1:8080", Port: 8080 },
      grpc: { Address: "grpc://10.0.0.1:9000", Port: 9000 },
    },
    Meta: { zone: "eu-1", owner: '{"team":"money"}', build: "7" },
    Port: 8080,
    Weights: { Passing: 1, Warning: 1 },
    EnableTagOverride: false,
  });
  assert.deepEqual(
    one.Checks.map((check: { Status: string }) => check.Status),
    ["passing"],
  );
  for (const path of ["/v1/health/service/shop/billing", "/v1/health/service/SHOP%2fBilling"]) {
    assert.equal((await get(path)).text, health.text, path);
  }
  const [flat] = (await get("/v1/catalog/service/web")).json;
  assert.deepEqual(
    [flat.ServiceID, flat.ServiceAddress, flat.ServicePort, flat.Node],
    ["10.0.0.1:80", "10.0.0.1", 80, "10.0.0.1"],
  );
  const nodes = (await get("/v1/catalog/nodes")).json;
  assert.deepEqual(
    nodes.map(({ Node }: { Node: string }) => Node),
    ["10.0.0.1", "10.0.0.2"],
  );
  const idsOnNode = async () => Object.keys((await get("/v1/catalog/node/10.0.0.1")).json.Services);
  assert.deepEqual(await idsOnNode(), ["one", "10.0.0.1:80"]);
  assert.equal((await get("/v1/catalog/node/10.9.9.9")).json, null);
  assert.equal((await get("/v1/health/state/any")).json.length, 3);
  assert.deepEqual((await get("/v1/health/state/critical")).json, []);
  const [moved] = (await get("/v1/health/checks/web")).json;
  await world.client.kv.put("services/web/10.0.0.1:80", goValue("10.0.0.1:81"));
  await waitFor("a port change is visible in the checks", async () => {
    const [check] = (await get("/v1/health/checks/web")).json;
    return check.ModifyIndex > moved.ModifyIndex;
  });
  assert.equal((await get("/v1/health/checks/web")).json[0].ServiceName, "web");
  assert.deepEqual((await get("/v1/catalog/datacenters")).json, ["dc1"]);
  const self = await get("/v1/agent/self?pretty");
  assert.equal(self.json.Config.Datacenter, "dc1");
  assert.match(self.text, /^\{\n {4}"Config"/);
  const unknown = await get("/v1/health/service/nobody");
  assert.deepEqual([unknown.status, unknown.json], [200, []]);
  assert(unknown.index >= 1);
  await world.client.kv.put("services/db/one", goValue("10.0.0.1:5432"));
  await waitFor(
    "equal IDs are told apart",
    async () => `${await idsOnNode()}` === "shop/billing/one,10.0.0.1:80,db/one",
  );
});

testEachStore("instances are chosen by tags, zone and filter", async (store) => {
  await using world = await start(store, shop);
  const { get } = world.discovery;
  const ids = async (query: string): Promise<string> =>
    (await get(`/v1/health/service/shop/billing?${query}`)).json
      .map((one: { Service: { ID: string } }) => one.Service.ID)
      .join(" ");
  assert.equal(await ids("tag=V1"), "one");
  assert.equal(await ids("tag=v1&tag=prod"), "one");
  assert.equal(await ids("tag=v1&tag=v2"), "");
  assert.equal(await ids("node-meta=zone:eu-1"), "one");
  assert.equal(await ids(`filter=${encodeURIComponent('Service.Tags contains "v2"')}`), "two");
  const services = async (query: string): Promise<unknown> => (await get(`/v1/catalog/services?${query}`)).json;
  assert.deepEqual(await services("node-meta=zone%3Aeu-1"), { "shop/billing": ["Prod", "v1"] });
  assert.deepEqual(await services(`filter=${encodeURIComponent("ServiceName == web")}`), { web: [] });
});

testEachStore("filters accept the selectors of Consul's API reference, and Dapr's sample", async (store) => {
  await using world = await start(store, shop);
  const count = async (path: string, filter: string): Promise<number> => {
    const { status, json } = await world.discovery.get(`/v1/${path}/shop/billing?filter=${encodeURIComponent(filter)}`);
    assert.equal(status, 200, filter);
    return json.length;
  };
  const all = await count("health/service", "");
  for (const [filter, expected] of [
    ["Checks.ServiceTags contains dapr", 0],
    ["Checks.ServiceTags contains v2", 1],
    ["v2 not in Checks.ServiceTags", all - 1],
    ["Checks.ServiceID == one", 1],
    ["Checks.CheckID matches `^service:t`", 1],
    ["Checks is empty", 0],
    ["Node.TaggedAddresses.lan_ipv4 is empty", all],
    ["Service.TaggedAddresses.nothing.Port == 0", 0],
    ["Service.Proxy.Upstreams.DestinationName != web", 0],
  ] as const)
    assert.equal(await count("health/service", filter), expected, filter);
  // Consul omits these fields from a response while they have their zero value.
  const zeroValues = [
    'Kind == ""',
    'Kind != "connect-proxy"',
    "Connect.Native == false",
    "Proxy.LocalServicePort == 0",
  ];
  for (const filter of [...zeroValues, 'Proxy.MeshGateway.Mode == ""', "Proxy.Upstreams is empty"]) {
    assert.equal(await count("health/service", `Service.${filter}`), all, filter);
    assert.equal(await count("catalog/service", `Service${filter}`), all, filter);
  }
});

testEachStore("rejects invalid requests with the expected form", async (store) => {
  await using world = await start(store, shop);
  const { get } = world.discovery;
  for (const [path, status, words] of [
    ["/v1/health/service/", 400, /Missing name/],
    ["/v1/health/service/web?wait=1", 400, /Invalid wait time/],
    ["/v1/health/service/web?index=x", 400, /Invalid index/],
    ["/v1/health/service/web?stale&consistent", 400, /stale/],
    ["/v1/health/service/web?dc=mars", 500, /No path to datacenter/],
    ["/v1/health/service/web?ns=team", 400, /Invalid ns/],
    ["/v1/health/service/web?filter=Service.Tag+contains+x", 400, /Service.Tag.*Tags/],
    ["/v1/health/state/ill", 400, /critical/],
    ["/v1/health/service/100%", 400, /%25/],
    ["/v1/health/service/web?passing=maybe", 400, /passing/],
    ["/v1/query", 404, /GET \/ lists the endpoints/],
    ["/v1/kv/x", 404, /^$/],
    ["/v1/agent/service/register", 403, /--consul-register/],
    [`/v1/health/service/${"x".repeat(9000)}`, 414, /8192/],
  ] as const) {
    const reply = await get(path);
    assert.equal(reply.status, status, path);
    assert.match(reply.text, words);
    assert.match(reply.headers.get("content-type") ?? "", /^text\/plain/);
  }
  for (const method of ["POST", "DELETE", "PUT"]) {
    const reply = await get("/v1/catalog/services", { method });
    assert.deepEqual([reply.status, reply.headers.get("allow")], [405, "GET, HEAD"], method);
  }
});

/** Starts a blocking query with the last index, and tracks whether it has returned. */
function askNext({ get }: Discovery, path: string, { index }: Reply) {
  const state = { isAnswered: false };
  const reply = get(`${path}?index=${index}&wait=5m`).then((answer) => {
    state.isAnswered = true;
    return answer;
  });
  return { state, reply };
}

testEachStore("a blocking query returns only when its own result changes", async (store) => {
  await using world = await start(store, shop);
  const { client, discovery } = world;
  const { get } = discovery;
  const paths = [
    "/v1/health/service/web",
    "/v1/health/service/new",
    "/v1/catalog/services",
    "/v1/catalog/nodes",
    "/v1/catalog/node/10.0.0.2",
    "/v1/health/state/any",
  ];
  const first = new Map(await Promise.all(paths.map(async (path) => [path, await get(path)] as const)));
  const waiting = new Map(paths.map((path) => [path, askNext(discovery, path, first.get(path)!)]));
  const held = async (): Promise<number> =>
    Number(/^quorate_registry_http_blocking_queries (\d+)$/m.exec((await get("/metrics")).text)?.[1]);
  await waitFor("all wait", async () => (await held()) === paths.length);
  const changed = async (what: string, ...expected: readonly string[]): Promise<void> => {
    const answered = (): string[] => paths.filter((path) => waiting.get(path)!.state.isAnswered);
    await waitFor(`${what}: ${expected.join(" ")}`, () => answered().length >= expected.length);
    assert.deepEqual(answered(), expected, what);
    for (const path of expected) {
      const reply = await waiting.get(path)!.reply;
      assert(reply.index > first.get(path)!.index, `${path}: ${reply.index}`);
      first.set(path, reply);
      waiting.set(path, askNext(discovery, path, reply));
    }
    await waitFor("all wait again", async () => (await held()) === paths.length);
  };
  // Only the port changes.
  await client.kv.put("services/shop/billing/one", goValue("10.0.0.1:8081", { tags: ["v1", "Prod"], zone: "eu-1" }));
  await changed("another service has moved", "/v1/health/state/any");
  await client.kv.put("services/web/10.0.0.2:80", goValue("10.0.0.2:80"));
  await changed("one more instance", "/v1/health/service/web", "/v1/catalog/node/10.0.0.2", "/v1/health/state/any");
  await client.kv.put("services/new/a", goValue("10.0.0.1:99"));
  await changed("a new service", "/v1/health/service/new", "/v1/catalog/services", "/v1/health/state/any");
  await client.kv.delete("services/new/a");
  await changed("its end", "/v1/health/service/new", "/v1/catalog/services", "/v1/health/state/any");
  assert.deepEqual(first.get("/v1/health/service/new")!.json, []);
  await client.kv.put("services/web/10.0.0.3:80", goValue("10.0.0.3:80"));
  await changed("a new machine", "/v1/health/service/web", "/v1/catalog/nodes", "/v1/health/state/any");
  await discovery.http.close(1000);
  for (const { reply } of waiting.values()) assert.equal((await reply).status, 503, "readers keep what they had");
});

testEachStore("a blocking query times out, and returns early for an index from another store", async (store) => {
  const clock = new VirtualClock();
  await using world = await start(store, shop, { clock });
  const { get, view } = world.discovery;
  const path = "/v1/health/service/web";
  const first = await get(path);
  const untilHeld = () => waitFor("it waits", () => clock.nextDueMs !== undefined);
  const same = get(`${path}?index=${first.index}&wait=1m`);
  await untilHeld();
  const dueMs = clock.nextDueMs!;
  assert(dueMs >= 60_000 && dueMs <= 63_750, `${dueMs} ms`);
  await clock.advance(dueMs);
  assert.deepEqual([(await same).index, (await same).text], [first.index, first.text]);

  const strange = get(`${path}?index=${view.horizon + 1}&wait=5m`);
  await untilHeld();
  await clock.advance(5000);
  assert.deepEqual([(await strange).index, (await strange).text], [first.index, first.text]);

  // An index from another server for the same store must block normally.
  const known = get(`${path}?index=${view.horizon}&wait=5m`);
  await untilHeld();
  await clock.advance(200_000);
  assert.equal(clock.nextDueMs !== undefined, true);
  await world.client.kv.put("services/web/new", goValue("10.0.0.9:80"));
  assert.equal((await known).json.length, 2);
});

testEachStore("serves the last state during an outage and resumes updates afterwards", async (store) => {
  await using world = await start(store, shop);
  const { get } = world.discovery;
  const paths = ["/v1/catalog/services", "/v1/health/service/web", "/v1/catalog/nodes", "/prometheus/targets"];
  const ask = async () => {
    const replies = await Promise.all(paths.map((path) => get(path)));
    return replies.map(({ status, text, index }) => ({ status, text, index }));
  };
  const before = await ask();
  const next = get(`${paths[1]}?index=${before[1]!.index}`);
  store.partition();
  const ageMs = async (): Promise<number> => Number((await get(paths[0]!)).headers.get("x-consul-lastcontact"));
  await waitFor("its age grows", async () => (await ageMs()) > 0);
  assert.deepEqual(await ask(), before);
  assert.equal((await get(paths[0]!)).headers.get("x-consul-knownleader"), "false");
  assert.equal((await get(`${paths[1]}?consistent`)).status, 500, "who wants to be sure is told");
  store.heal();
  await world.client.kv.put("services/web/more", goValue("10.0.0.2:80"));
  assert.equal((await next).json.length, 2);
});

testEachStore("indexes are valid across servers of the same store", async (store) => {
  const clock = new VirtualClock();
  await using world = await start(store, shop, { clock });
  const { client, discovery: older } = world;
  for (let revision = 0; revision < 3; revision++) await client.kv.put("elsewhere", "a text");
  // Like a real server, it has its own client. etcd ignores a progress request on a stream with a watch that has just started.
  await using otherClient = await connect({ endpoints: store.endpoint, ...lenientLiveness });
  await using younger = await startDiscovery(otherClient);
  const path = "/v1/health/service/web";
  const [atOlder, atYounger] = [await older.get(path), await younger.get(path)];
  assert(atYounger.index > atOlder.index, "it does not know that nothing has changed before it came");
  const next = older.get(`${path}?index=${atYounger.index}&wait=1m`);
  await waitFor("it waits", () => clock.nextDueMs !== undefined);
  await waitFor("the older one has heard of the other keys", () => older.view.horizon >= atYounger.index);
  await clock.advance(5000);
  await waitFor("it waits as long as if the index were its own", () => (clock.nextDueMs ?? 0) >= 55_000);
  await client.kv.put("services/web/more", goValue("10.0.0.2:80"));
  const answers = [await next, await younger.get(`${path}?index=${atYounger.index}`)];
  assert.deepEqual(
    answers.map(({ json, index }) => [json.length, index > atYounger.index]),
    [
      [2, true],
      [2, true],
    ],
  );
  assert.equal(answers[0]!.index, answers[1]!.index);
});

testEachStore("fails to start if the port is in use", async (store) => {
  await using world = await start(store, shop);
  const { http, view } = world.discovery;
  const address = { host: "127.0.0.1", port: http.port };
  await assert.rejects(startDiscovery(world.client, { address }), { code: "EADDRINUSE" });
  assert(view.isReady);
});
