// The fields and query parameters of the Consul API that decide which instances get traffic.
import assert from "node:assert/strict";
import { Registry } from "../../../recipes/index.ts";
import { startHttpTarget } from "../../recipes/registry/health-support.ts";
import { testEachStore } from "../../support/each-store.ts";
import { waitFor } from "../../support/wait.ts";
import { readShapes, recordedShapes } from "./consul-shapes.ts";
import { startConsul } from "./consul-support.ts";
import { ask, startDns } from "./dns-support.ts";

const register = "/v1/agent/service/register";
const registerCheck = "/v1/agent/check/register";

testEachStore("every response has the headers and fields of Consul's", async (store) => {
  await using world = await startConsul(store);
  await world.client.kv.put("config/color", "blue");
  assert.deepEqual(await readShapes(world.discovery.url), recordedShapes());
});

testEachStore(
  "a service keeps EnableTagOverride and its CreateIndex, and queries block on its ModifyIndex",
  async (store) => {
    await using world = await startConsul(store);
    const { get } = world.discovery;
    await world.put(register, { Name: "web", Port: 80, EnableTagOverride: true, Check: { TTL: "1h" } });
    assert.equal((await get("/v1/agent/service/web")).json.EnableTagOverride, true);
    const before = (await get("/v1/health/service/web")).json[0].Service;
    const blocked = get(`/v1/health/service/web?index=${before.ModifyIndex}`);
    await waitFor("the query blocks", async () => (await get("/metrics")).text.includes("_blocking_queries 1\n"));
    await world.put("/v1/agent/check/pass/service:web");
    const after = (await blocked).json[0].Service;
    assert.deepEqual([after.CreateIndex, after.ModifyIndex > before.ModifyIndex], [before.CreateIndex, true]);
  },
);

testEachStore("a check is registered after its service, as Vault does, and deregistered", async (store) => {
  await using world = await startConsul(store);
  const { put, waitForChecks, discovery, client } = world;
  const [ServiceID, ID] = ["vault:10.0.0.7:8200", "vault:10.0.0.7:8200:vault-sealed-check"];
  const check = { ID, Name: "Vault Sealed Status", Notes: "sealed", ServiceID, TTL: "1h", Status: "critical" };
  assert.equal((await put(registerCheck, check)).status, 404);
  const service = { ID: ServiceID, Name: "vault", Address: "10.0.0.7", Port: 8200 };
  await put(register, service);
  assert.equal((await put(registerCheck, check)).status, 200);
  const agentHealth = async () => (await discovery.get("/v1/agent/health/service/name/vault?format=text")).status;
  assert.deepEqual([await agentHealth(), await client.kv.count({ prefix: "services/vault/vault" })], [503, 0]);
  await put(`/v1/agent/check/pass/${ID}`);
  await waitForChecks("vault", "passing");
  // Vault registers both again when its tags change.
  await put(register, { ...service, Tags: ["active"] });
  await put(registerCheck, check);
  await put(registerCheck, { Name: "disk", ServiceID, TTL: "1h", Status: "warning" });
  await waitForChecks("vault", "passing warning");
  assert.equal(await agentHealth(), 429);
  const filter = encodeURIComponent('Status == "warning"');
  assert.deepEqual(Object.keys((await discovery.get(`/v1/agent/checks?filter=${filter}`)).json), ["disk"]);
  assert.equal((await discovery.get("/v1/health/node/10.0.0.7")).json.length, 2);
  await put("/v1/agent/check/fail/disk");
  await waitForChecks("vault", "passing critical");
  assert.equal((await put("/v1/agent/check/deregister/disk")).status, 200);
  await waitForChecks("vault", "passing");
  assert.equal((await put("/v1/agent/check/pass/disk")).status, 404);
  assert.match((await put(registerCheck, { Name: "node", TTL: "1h" })).text, /whole node is not supported/);
  assert.equal((await put("/v1/agent/maintenance?enable=true")).status, 501);

  const { ContentHash } = (await discovery.get(`/v1/agent/service/${ServiceID}`)).json;
  const blocked = discovery.get(`/v1/agent/service/${ServiceID}?hash=${ContentHash}`);
  await put(register, { ...service, Tags: ["standby"] });
  assert.deepEqual((await blocked).json.Tags, ["standby"]);
  await put(`/v1/agent/service/deregister/${ServiceID}`);
  assert.equal(await client.kv.count({ prefix: "" }), 0);
});

testEachStore("TaggedAddresses and Weights reach clients and DNS", async (store) => {
  await using world = await startConsul(store);
  await using dns = await startDns(world.client);
  const TaggedAddresses = {
    grpc: { Address: "grpc://10.0.0.7:9000", Port: 9000 },
    lan_ipv6: { Address: "fd00::7", Port: 9000 },
  };
  const service = { Name: "web", Address: "10.0.0.7", Port: 9000, Check: { TTL: "1h", Status: "passing" } };
  const Weights = { Passing: 10, Warning: 2 };
  await world.put(register, { ...service, TaggedAddresses, Weights });
  const read = async () => (await world.health("web"))[0]!.Service;
  assert.deepEqual([(await read())["TaggedAddresses"], (await read())["Weights"]], [TaggedAddresses, Weights]);
  assert.deepEqual(
    (await world.discovery.get("/v1/catalog/service/web")).json[0].ServiceTaggedAddresses,
    TaggedAddresses,
  );
  const waitForRecord = (type: "A" | "AAAA" | "SRV", text: string) =>
    waitFor(`${type} has ${text}`, async () =>
      JSON.stringify((await ask(dns.port, "web.service.quorate", type)).answers).includes(text),
    );
  await waitForRecord("A", "10.0.0.7");
  await waitForRecord("AAAA", "fd00::7");
  await waitForRecord("SRV", '"weight":2560,');
  await world.put("/v1/agent/check/warn/service:web");
  await waitForRecord("SRV", '"weight":512,');
  await using resolver = await new Registry(world.client).resolve("web");
  assert.deepEqual([resolver.endpoints[0]?.weight, (await read())["Weights"]], [2, Weights]);
  await world.put("/v1/agent/check/pass/service:web");
  await waitFor("SDK callers use Weights.Passing again", () => resolver.endpoints[0]?.weight === 10);
  await world.put(register, service);
  assert.deepEqual([(await read())["TaggedAddresses"], (await read())["Weights"]], [{}, { Passing: 1, Warning: 1 }]);
});

testEachStore("named ports and the URLs in tagged addresses stand for each other", async (store) => {
  await using world = await startConsul(store);
  const registry = new Registry(world.client);
  const tagged = (urls: Record<string, string>) =>
    Object.fromEntries(
      Object.entries(urls).map(([tag, Address]) => [tag, { Address, Port: Number(new URL(Address).port) }]),
    );
  for (const [index, [address, ports, urls]] of (
    [
      ["10.0.0.7:1", {}, { http: "http://10.0.0.7:1", grpc: "grpc://10.0.0.7:1" }],
      [
        "[fd00::7]:1",
        { http: 2, admin_api: 3 },
        { http: "http://[fd00::7]:2", grpc: "grpc://[fd00::7]:1", admin_api: "tcp://[fd00::7]:3" },
      ],
      ["db:1", { grpc: 2, https: 3 }, { http: "http://db:1", grpc: "grpc://db:2", https: "https://db:3" }],
    ] as const
  ).entries()) {
    const service = `sdk-${index}`;
    await using _ = await registry.register({ service, address, metadata: { ports } });
    await waitFor("the instance is listed", async () => (await world.health(service)).length === 1);
    assert.deepEqual((await world.health(service))[0]!.Service["TaggedAddresses"], tagged(urls));
  }

  const TaggedAddresses = tagged({
    grpc: "grpc://10.0.0.7:1",
    http: "http://10.0.0.7:2?isSecure=false",
    https: "https://10.0.0.8:3",
    wan: "tcp://10.0.0.7:4",
  });
  const service = { Name: "web", Address: "10.0.0.7", Port: 1, Check: { TTL: "1h", Status: "passing" } };
  await world.put(register, { ...service, TaggedAddresses });
  await using web = await registry.resolve("web");
  assert.deepEqual(Object.fromEntries(web.endpoints[0]!.ports), { grpc: 1, http: 2 });
  assert.deepEqual((await world.health("web"))[0]!.Service["Meta"], {});
  await world.put(register, service);
  await waitFor("the ports are removed", () => web.endpoints[0]?.ports.size === 0);
});

testEachStore("an HTTP check counts successes and failures, and status 429 is a warning", async (store) => {
  await using world = await startConsul(store);
  // Each probe waits for the test, and the next one shows that its outcome has been counted.
  const probes: ((status: number) => void)[] = [];
  await using target = await startHttpTarget(
    (_, response) => void probes.push((code) => response.writeHead(code).end()),
  );
  const registry = new Registry(world.client);
  await using checker = await registry.startHealthChecker({ allow: [target.address], minInterval: 1 });
  const changes: string[] = [];
  checker.on("change", ({ check }) => changes.push(`${check.status} ${check.output.slice(-3)}`.trim()));
  const respond = async (statuses: readonly number[], expected: string): Promise<void> => {
    for (const status of statuses) {
      await waitFor("a probe arrives", () => probes.length > 0);
      probes.shift()!(status);
    }
    await waitFor(`the check is ${expected}`, () => changes.length > 0);
    assert.deepEqual(changes.splice(0), [expected]);
  };
  const thresholds = { SuccessBeforePassing: 3, FailuresBeforeWarning: 2, FailuresBeforeCritical: 4 };
  await world.put(register, {
    Name: "web",
    Check: { HTTP: target.url, Interval: "1ms", Timeout: "30s", ...thresholds },
  });
  await respond([200, 200, 500, 500, 200, 200, 429], "warning 429");
  await respond([200], "passing");
  await respond([500, 200, 501, 502], "warning 502");
  await respond([503, 504], "critical 504");
  await respond([429, 429, 200], "passing");
});

testEachStore("a redirect counts as its target, unless DisableRedirects is set", async (store) => {
  await using world = await startConsul(store);
  await using target = await startHttpTarget(({ url = "" }, response) => {
    const [, status, location = ""] = /^\/(\d+)(.*)$/.exec(url)!;
    response.writeHead(Number(status), { location }).end();
  });
  await using _ = await new Registry(world.client).startHealthChecker({ allow: [target.address] });
  const check = (path: string, Status: string) => ({ HTTP: `http://${target.address}${path}`, Interval: "1h", Status });
  const disabled = { ...check("/302/200", "passing"), DisableRedirects: true };
  await world.put(register, {
    Name: "web",
    Checks: [check("/302/503", "passing"), check("/302/200", "critical"), disabled],
  });
  await world.waitForChecks("web", "critical passing critical");
});

testEachStore("query parameters that select instances take effect or are rejected", async (store) => {
  await using world = await startConsul(store);
  const { get } = world.discovery;
  for (const [ID, Address] of Object.entries({ a: "10.0.0.1", b: "10.0.0.2", c: "127.0.0.1" })) {
    await world.put(register, { ID, Name: "web", Address });
  }
  const order = async (query: string) =>
    (await get(`/v1/catalog/service/web?${query}`)).json
      .map(({ ServiceID }: { ServiceID: string }) => ServiceID)
      .join("");
  assert.deepEqual([await order(""), await order("near=10.0.0.2"), await order("near=_agent")], ["abc", "bac", "cab"]);
  assert.deepEqual(Object.keys((await get(`/v1/agent/services?filter=${encodeURIComponent('ID == "b"')}`)).json), [
    "b",
  ]);
  for (const query of ["peer=other", "sameness-group=all", "max_stale=1"]) {
    assert.equal((await get(`/v1/health/service/web?${query}`)).status, 400, query);
  }
  assert.equal((await get("/v1/health/service/web", { headers: { "X-Consul-Namespace": "team" } })).status, 400);
  assert.equal((await world.put("/v1/agent/service/deregister/a?ns=team")).status, 400);
  store.partition();
  await waitFor(
    "max_stale is exceeded",
    async () => (await get("/v1/health/service/web?stale&max_stale=1ms")).status === 500,
  );
  assert.equal(await order("stale&max_stale=1h"), "abc");
  store.heal();
});
