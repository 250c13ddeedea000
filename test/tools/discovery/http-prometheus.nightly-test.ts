// Tests Prometheus HTTP service discovery, and the health and metrics endpoints.
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../sdk/index.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import { lenientLiveness } from "../../sdk/harness.ts";
import { TestPki } from "../../server/transport/support/certificates.ts";
import { http1 } from "../../server/transport/support/clients.ts";
import { testEachStore } from "../../support/each-store.ts";
import { outage } from "../../support/outage.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";
import { waitFor } from "../../support/wait.ts";
import { connectWithProxy, goValue, type Reply, startDiscovery } from "./http-support.ts";

/** Checks the format that Prometheus requires. */
function assertTaken({ status, headers, json }: Reply): void {
  assert.equal(status, 200);
  assert.equal(headers.get("content-type"), "application/json; charset=utf-8");
  for (const group of json) {
    assert.deepEqual(Object.keys(group), ["targets", "labels"]);
    for (const [name, value] of Object.entries(group.labels)) {
      assert.match(name, /^[A-Za-z_]\w*$/);
      assert.equal(typeof value, "string", name);
    }
  }
}

const targetsOf = ({ json }: Reply): string =>
  json.map(({ targets }: { targets: readonly string[] }) => targets.join()).join(" ");

testEachStore("targets use the instance's metrics port", async (server) => {
  await using client = await connect({ endpoints: server.endpoint, ...lenientLiveness });
  const instances = {
    "a/own": { prometheus: { port: 9100, path: "/stats", scheme: "https" }, ports: { metrics: 9200 }, "team-name": 5 },
    "a/named": { ports: { metrics: 9200 }, tags: ["v1", "Prod"], zone: "eu-1" },
    "a/plain": { prometheus: { port: "9100", path: 7, scheme: "gopher" }, nothing: null, list: [1, "ä"] },
    "a/silent": { prometheus: false },
  };
  for (const [key, metadata] of Object.entries(instances))
    await client.kv.put(`services/${key}`, goValue("10.0.0.1:80", metadata));
  await client.kv.put("services/a/portless", goValue("10.0.0.1"));
  await client.kv.put("services/b/deep/six", goValue("[fd00::1]:80"));
  await using discovery = await startDiscovery(client);
  const { get } = discovery;
  const all = await get("/prometheus/targets");
  assertTaken(all);
  assert.equal(targetsOf(all), "10.0.0.1:9200 10.0.0.1:9100 10.0.0.1:80 [fd00::1]:80");
  const [named, own, plain] = all.json.map(({ labels }: { labels: object }) => labels);
  assert.deepEqual(named, {
    __meta_quorate_service: "a",
    __meta_quorate_id: "named",
    __meta_quorate_address: "10.0.0.1",
    __meta_quorate_tags: ",v1,Prod,",
    __meta_quorate_port: "80",
    __meta_quorate_zone: "eu-1",
    __meta_quorate_port_metrics: "9200",
    __meta_quorate_metadata_zone: "eu-1",
  });
  assert.deepEqual(
    [own.__metrics_path__, own.__scheme__, own.__meta_quorate_metadata_team_name],
    ["/stats", "https", "5"],
  );
  assert.deepEqual(
    [plain.__metrics_path__, plain.__scheme__, plain.__meta_quorate_metadata_list],
    [undefined, undefined, '[1,"ä"]'],
  );
  for (const path of ["/prometheus/targets/b/deep", "/prometheus/targets/b%2Fdeep"])
    assert.equal(targetsOf(await get(path)), "[fd00::1]:80");
  assert.equal(targetsOf(await get("/prometheus/targets?tag=prod&tag=V1")), "10.0.0.1:9200");
  assert.deepEqual((await get("/prometheus/targets/nobody")).json, []);
});

testEachStore("returns 503 until the registry is loaded", async (server) => {
  await using client = await connect({ endpoints: server.endpoint, ...lenientLiveness });
  await client.kv.put("services/web/a", goValue("10.0.0.1:80"));
  server.partition({ as: "silence" });
  await using discovery = await startDiscovery(client, { isWaitedFor: false });
  const { get } = discovery;
  const paths = ["/prometheus/targets", "/v1/catalog/services", "/v1/health/service/web", "/ready", "/routable"];
  for (const path of paths) {
    const reply = await get(path);
    assert.equal(reply.status, 503, path);
    assert.match(reply.text, /the registry has not been loaded yet/);
    assert.equal(reply.headers.get("retry-after"), "1");
  }
  assert.equal((await get("/health")).status, 200);
  assert.match((await get("/metrics")).text, /^quorate_registry_ready 0$/m);
  server.heal();
  await discovery.view.ready;
  for (const path of paths) assert.equal((await get(path)).status, 200, path);
});

testEachStore("reports a missing permission and recovers when it is granted", async (server) => {
  await using root = await connect({
    endpoints: server.endpoint,
    ...lenientLiveness,
    credentials: { username: "root", password: "root" },
    lazy: true,
  });
  await using admin = await connect({ endpoints: server.endpoint, ...lenientLiveness });
  await admin.auth.users.add("root", "root");
  await admin.auth.users.grantRole("root", "root");
  await admin.auth.users.add("reader", "reader");
  await admin.kv.put("services/web/a", goValue("10.0.0.1:80"));
  await admin.auth.enable();
  await using client = await connect({
    endpoints: server.endpoint,
    ...lenientLiveness,
    credentials: { username: "reader", password: "reader" },
  });
  const clock = new VirtualClock();
  await using discovery = await startDiscovery(client, { isWaitedFor: false, clock });
  await assert.rejects(discovery.view.ready, { code: "PERMISSION_DENIED" });
  const refused = await discovery.get("/prometheus/targets");
  assert.equal(refused.status, 503);
  assert.match(refused.text, /failed to read the registry: .*permission denied/);
  await root.auth.users.grantRole("reader", "root");
  await clock.advance(10_000);
  await waitFor("it has a list", async () => (await discovery.get("/ready")).status === 200);
  assert.equal(targetsOf(await discovery.get("/prometheus/targets")), "10.0.0.1:80");
});

testEachStore("the index page's examples work, and requests are counted", async (server) => {
  await using client = await connect({ endpoints: server.endpoint, ...lenientLiveness });
  await client.kv.put("services/it's/shop/a", goValue("10.0.0.1:80"));
  await using discovery = await startDiscovery(client);
  const { get, url } = discovery;
  const page = await get("/");
  const examples = [...page.text.matchAll(/curl (?:-i )?'([^']+)'/g)].map(([, example]) => example!);
  assert(examples.length >= 9);
  for (const example of examples) {
    assert(example.startsWith(url), example);
    assert.equal((await get(example.slice(url.length))).status, 200, example);
  }
  await get("/nowhere");
  const { text } = await get("/metrics");
  for (const line of [
    'quorate_registry_http_requests_total{endpoint="/prometheus/targets/",code="200"} 1',
    'quorate_registry_http_requests_total{endpoint="unknown",code="404"} 1',
    "quorate_registry_services 1",
    "quorate_registry_instances 1",
    "quorate_registry_preserved_instances 0",
    "quorate_registry_age_seconds 0",
  ]) {
    assert(text.includes(`\n${line}\n`), `${line}\n${text}`);
  }
  assert.doesNotMatch(text, /etcd_/);
});

testEachStore("preserves instances that expire during an outage, and notes it in their checks", async (server) => {
  await using client = await connect({ endpoints: server.endpoint, ...lenientLiveness });
  const { id: leaseId } = await client.lease.grant({ ttl: "60s" });
  for (const host of ["10.0.0.1", "10.0.0.2", "10.0.0.3"]) {
    await client.kv.put(`services/web/${host}`, goValue(`${host}:80`), { leaseId });
  }
  await using cut = await connectWithProxy(server.endpoint);
  await using discovery = await startDiscovery(cut.client, { losses: { share: 0.5, keepMs: 600_000 } });
  const { get } = discovery;
  const before = await get("/v1/health/service/web");
  await outage(cut.proxy, discovery.view, () => client.lease.revoke(leaseId));
  const after = await get(`/v1/health/service/web?index=${before.index}`);
  assert.equal(after.json.length, 3);
  for (const { Checks } of after.json) {
    assert.equal(Checks[0].Status, "passing");
    assert.match(Checks[0].Output, /preserved since \d{4}-/);
  }
  assert.equal(targetsOf(await get("/prometheus/targets")), "10.0.0.1:80 10.0.0.2:80 10.0.0.3:80");
  assert.match((await get("/metrics")).text, /^quorate_registry_preserved_instances 3$/m);
});

testEachStore("never preserves deleted instances without a lease", async (server) => {
  await using client = await connect({ endpoints: server.endpoint, ...lenientLiveness });
  for (const host of ["10.0.0.1", "10.0.0.2", "10.0.0.3"])
    await client.kv.put(`services/web/${host}`, goValue(`${host}:80`));
  await using cut = await connectWithProxy(server.endpoint);
  await using discovery = await startDiscovery(cut.client, { losses: { share: 0.5, keepMs: 600_000 } });
  const { get } = discovery;
  const before = await get("/v1/health/service/web");
  await outage(cut.proxy, discovery.view, () => client.kv.delete({ prefix: "services/web/" }));
  assert.deepEqual((await get(`/v1/health/service/web?index=${before.index}`)).json, []);
});

test("serves TLS", async () => {
  using pki = new TestPki();
  const authority = pki.authority("authority");
  const { certPem, keyPem } = authority.issue({ commonName: "discovery", hosts: ["127.0.0.1"] });
  await using server = await startTestServer();
  await using client = await connect({ endpoints: server.endpoint, ...lenientLiveness });
  await using discovery = await startDiscovery(client, { tls: () => ({ cert: certPem, key: keyPem }) });
  const page = await http1(`${discovery.url}/`, {}, { ca: authority.certPem });
  assert.match(page.body, new RegExp(`curl 'https://127.0.0.1:${discovery.http.port}/v1/`));
});
