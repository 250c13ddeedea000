// Discovery keeps its list during an outage, but not after it has lost access: nothing would ever update that list.
import assert from "node:assert/strict";
import { Resolver } from "node:dns/promises";
import { test } from "node:test";
import { connect } from "../../../sdk/index.ts";
import { freePorts } from "../../support/free-ports.ts";
import { quorateTarget } from "../../support/server-under-test.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";
import { waitFor } from "../../support/wait.ts";
import { ask, startDns } from "./dns-support.ts";
import { goValue } from "./http-support.ts";

const credentials = { username: "root", password: "root" };

async function enableAuth(endpoints: string): Promise<void> {
  await using admin = await connect({ endpoints });
  await admin.auth.users.add("root", "root");
  await admin.auth.users.grantRole("root", "root");
  await admin.auth.enable();
}

test("embedded discovery fails its queries once auth is enabled, and names the remedy", async () => {
  const [dnsPort, httpPort] = (await freePorts(2)) as [number, number];
  await using server = await quorateTarget().start({
    args: [`--registry-dns-addr=127.0.0.1:${dnsPort}`, `--registry-http-addr=127.0.0.1:${httpPort}`],
  });
  await using client = await connect(server.endpoint);
  await client.kv.put("services/web/a", goValue("10.0.0.1:80"));
  const get = (path: string) => fetch(`http://127.0.0.1:${httpPort}${path}`);
  const body = () => get("/v1/health/service/web").then((response) => response.text(), String);
  await waitFor("the instance is listed", async () => (await body()).includes("10.0.0.1"));
  assert.equal((await ask(dnsPort, "web.service.quorate", "A")).answers?.length, 1);
  const index = (await get("/v1/health/service/web")).headers.get("x-consul-index");
  const blocking = get(`/v1/health/service/web?index=${index}&wait=10m`).then(({ status }) => status, String);

  await enableAuth(server.endpoint);
  await waitFor("it is not ready", async () => (await get("/ready")).status === 503);
  assert.match(await body(), /failed to read the registry/);
  assert.equal(await blocking, 503);
  assert.equal((await ask(dnsPort, "web.service.quorate", "A")).rcode, "SERVFAIL");
  await waitFor("the remedy is logged", () => server.log.includes("QUORATECTL_USER"));
});

test("DNS sends resolvers to their next server without access, and serves current records when it returns", async () => {
  await using server = await quorateTarget().start();
  await using client = await connect(server.endpoint);
  const register = async (writer: typeof client, host: string): Promise<void> => {
    await writer.kv.put("services/web/a", goValue(`${host}:80`));
    await writer.kv.put("/skydns/org/example/web", JSON.stringify({ host }));
  };
  await register(client, "10.0.0.1");
  const clock = new VirtualClock();
  await using dns = await startDns(client, { clock });
  const bothAnswer = (expected: string): Promise<void> =>
    waitFor(expected, async () => {
      const names = ["web.service.quorate", "web.example.org"];
      const packets = await Promise.all(names.map((name) => ask(dns.port, name, "A")));
      return packets.every(
        ({ rcode, answers: [first] = [] }) => (first?.type === "A" ? first.data : rcode) === expected,
      );
    });
  await bothAnswer("10.0.0.1");

  await enableAuth(server.endpoint);
  await bothAnswer("SERVFAIL");

  await using root = await connect({ endpoints: server.endpoint, credentials });
  await register(root, "10.0.0.2");
  await using other = await startDns(root);
  for (const name of ["web.service.quorate", "web.example.org"]) {
    await waitFor("the other server has a list", async () => (await ask(other.port, name, "A")).rcode === "NOERROR");
    const resolver = new Resolver();
    resolver.setServers([dns, other].map(({ port }) => `127.0.0.1:${port}`));
    assert.deepEqual(await resolver.resolve4(name), ["10.0.0.2"]);
  }

  await root.auth.disable();
  await waitFor("the registry is read again", async () => {
    await clock.advance(10_000);
    return dns.view.isReady && (await ask(dns.port, "web.example.org", "A")).rcode === "NOERROR";
  });
  await bothAnswer("10.0.0.2");
});
