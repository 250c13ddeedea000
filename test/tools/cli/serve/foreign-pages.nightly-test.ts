// Every HTTP listener, as a real process, rejects what a foreign web page can send and serves what other clients send.
import assert from "node:assert/strict";
import { once } from "node:events";
import { type IncomingMessage, request } from "node:http";
import { connect as connectHttp2 } from "node:http2";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { checkRequest, noOtherSites } from "../../../../lib/net/foreign-requests.ts";
import { startTestServer } from "../../../../server/testing/index.ts";
import { freePorts } from "../../../support/free-ports.ts";
import { quorateProgram } from "../../../support/paths.ts";
import { launch } from "../../../support/process.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { waitFor } from "../../../support/wait.ts";
import { cleanEnvironment, runInProcess } from "../run-program.ts";

type Headers = { readonly [name: string]: string };
const origin = "http://page.example";
const host = "rebound.example:2379";

async function send(url: string, headers: Headers = {}, method = "GET", body = ""): Promise<IncomingMessage> {
  const [response] = await once(request(url, { method, headers, agent: false }).end(body), "response");
  return response.on("error", () => undefined).destroy();
}
const statusOf = async (...args: Parameters<typeof send>) => (await send(...args)).statusCode;

/** Starts a member with its sidecars, a gRPC proxy and a gateway. Returns a URL of each listener that responds with 200. */
async function startAll(t: TestContext, flags: { readonly [program in "member" | "proxy" | "gateway"]: string[] }) {
  const addresses = (await freePorts(8)).map((port) => `127.0.0.1:${port}`);
  const [client, peer, metrics, registry, console, proxy, proxyMetrics, gateway] = addresses;
  const start = (...args: string[]) => launch(process.execPath, [quorateProgram, ...args], { env: cleanEnvironment() });
  const processes: ReturnType<typeof start>[] = [];
  t.after(() => Promise.all(processes.map((child) => child.stop())));
  const member = start(
    ...[`--data-dir=${join(tempDir(t), "data")}`, `--listen-peer-urls=http://${peer}`, ...flags.member],
    ...[`--listen-client-urls=http://${client}`, `--advertise-client-urls=http://${client},http://own.example:1`],
    ...[`--listen-metrics-urls=http://${metrics}`, `--registry-http-addr=${registry}`],
    ...["--enable-v2", "--console", `--console-addr=${console}`],
  );
  processes.push(member);
  await member.waitForOutput("ready to serve client requests");
  const upstream = `--endpoints=${client}`;
  const proxyFlags = [
    `--listen-addr=${proxy}`,
    "--advertise-client-url=http://own.example:2",
    `--metrics-addr=http://${proxyMetrics}`,
    ...flags.proxy,
  ];
  processes.push(start("grpc-proxy", "start", upstream, ...proxyFlags));
  processes.push(start("gateway", "start", upstream, `--listen-addr=${gateway}`, ...flags.gateway));
  const urls = [
    ...["v2/keys", "events?prefix=a", "debug/vars", "metrics"].map((path) => `http://${client}/${path}`),
    ...[metrics, proxy, proxyMetrics, gateway].map((address) => `http://${address}/health`),
    `http://${registry}/v1/catalog/services`,
  ];
  for (const url of [...urls, `http://${console}/ui/`]) {
    await waitFor(`${url} responds`, async () => (await statusOf(url).catch(() => 0)) === 200, 60_000, 100);
  }
  return { urls, client: client!, peer, registry, console, gateway, proxy };
}

test("with default flags, listeners reject foreign web pages and serve other clients", async (t) => {
  const { urls, client, peer, registry, console, gateway, proxy } = await startAll(t, {
    member: [],
    proxy: [],
    gateway: [],
  });
  await using testServer = await startTestServer();
  const cases: readonly [Headers, number][] = [
    [{ origin }, 403],
    [{ origin: "http://localhost:3000" }, 403],
    [{ origin: "null" }, 403],
    [{ origin: "http://etcd", host: "etcd" }, 403],
    [{ "sec-fetch-site": "cross-site", "sec-fetch-mode": "no-cors" }, 403],
    [{ host }, 421],
    [{ host: "localhost.rebound.example" }, 421],
    [{ "sec-fetch-site": "cross-site", "sec-fetch-mode": "navigate" }, 200],
    [{ origin: "http://localhost:3000", host: "localhost:3000" }, 200],
    // A port forward, probes through a sidecar proxy, and service names behind one.
    ...["LOCALHOST:1", "10.1.2.3:2381", "[fd00::1]:2381", "etcd:2379", "etcd.prod.svc", "a.b.svc.cluster.local.:1"].map(
      (name): [Headers, number] => [{ host: name }, 200],
    ),
  ];
  for (const url of [...urls, `${testServer.endpoint}/events?prefix=a`]) {
    for (const [headers, status] of cases) {
      assert.equal(await statusOf(url, headers), status, `${url} ${JSON.stringify(headers)}`);
    }
  }
  for (const address of [client, proxy])
    assert.equal(await statusOf(`http://${address}/health`, { host: "own.example" }), 200);
  // --host-whitelist would lock out probes, so the advice is the flag that has allowed own.example.
  const [rejection] = await once(request(`http://${client}/health`, { headers: { host } }).end(), "response");
  assert.match(await text(rejection), /add it to --advertise-client-urls/);
  for (const url of [`http://${registry}/v1/catalog/services`, `http://${console}/ui/`]) {
    assert.equal(await statusOf(url, { host: "own.example" }), 200, url);
    const [response] = await once(request(url, { headers: { host } }).end(), "response");
    assert.match(await text(response), /--advertise-client-urls/);
  }
  assert.equal(await statusOf(`http://${gateway}/health`, { host: "own.example" }), 421, "the gateway's own check");
  assert.equal(await statusOf(`http://${gateway}/health`, { host: "own.example" }, "M-SEARCH"), 421);
  assert.equal(await statusOf(`http://${console}/ui/`, { host }), 421);
  assert.equal(await statusOf(`http://${console}/ui/api/session`, { origin, "quorate-console": "1" }), 403);
  await assert.rejects(send(`http://${peer}/members`, { origin }), "the peer port does not speak HTTP");

  const put = JSON.stringify({ key: btoa("a"), value: btoa("1") });
  assert.equal(
    await statusOf(`http://${client}/v3/kv/put`, { origin, "content-type": "text/plain" }, "POST", put),
    403,
  );
  assert.equal(await statusOf(`http://${client}/v3/kv/put`, { origin }, "OPTIONS"), 403);
  const session = connectHttp2(`http://${client}`);
  const [{ ":status": status }] = await once(session.request({ ":path": "/v2/keys", origin }).end(), "response");
  session.destroy();
  assert.equal(status, 403);
  for (const address of [client, gateway, proxy]) {
    const { status, stdout } = await runInProcess([`--endpoints=${address}`, "get", "a"]);
    assert.deepEqual([status, stdout.toString()], [0, ""]);
  }
});

test("flags allow an origin and a host name on every listener", async (t) => {
  const [cors, hosts] = [`--cors=${origin}/`, "--allowed-hosts=rebound.example"];
  const member = [cors, "--host-whitelist=127.0.0.1,rebound.example"];
  const { urls } = await startAll(t, { member, proxy: [cors, hosts], gateway: [hosts] });
  for (const url of urls) {
    for (const method of ["GET", "OPTIONS"]) {
      const { statusCode, headers } = await send(url, { origin, host }, method);
      assert.deepEqual([statusCode, headers["access-control-allow-origin"]], [200, origin], `${method} ${url}`);
    }
    assert.equal(await statusOf(url, { origin: "http://other.example" }), 403, url);
    assert.equal(await statusOf(url, { host: "other.example" }), 421, url);
  }
});

test("on other addresses than loopback and with TLS, unknown host names are rejected only where rebinding is possible", () => {
  const browser = { "user-agent": "Mozilla/5.0", "accept-language": "en" };
  const check = (isTls: boolean, localAddress: string, headers: Headers) =>
    checkRequest({ host, header: (name) => headers[name], isTls, localAddress }, noOtherSites)?.status;
  assert.equal(check(false, "10.0.0.1", {}), undefined);
  assert.equal(check(false, "10.0.0.1", browser), 421);
  assert.equal(check(false, "10.0.0.1", { origin: `http://${host}` }), 403);
  assert.equal(check(false, "::ffff:127.0.0.1", {}), 421);
  assert.equal(check(true, "127.0.0.1", { ...browser, origin: `https://${host}` }), undefined);
  assert.equal(check(true, "127.0.0.1", { origin }), 403);
});

test("commands reject an origin or a host name that no request can match", async () => {
  const cors = ["--cors=localhost:5173", /invalid --cors .* such as http:\/\/localhost:5173/] as const;
  const hosts = ["--allowed-hosts=http://a.example", /invalid --allowed-hosts .* such as a\.example/] as const;
  for (const [command, [flag, message]] of [
    ["registry serve --http-addr=127.0.0.1:0", cors],
    ["registry serve --http-addr=127.0.0.1:0", hosts],
    ["grpc-proxy start", cors],
    ["gateway start", hosts],
    ["console", hosts],
  ] as const) {
    // Without endpoints, a command that accepts the flag exits with another error instead of running forever.
    const { status, stderr } = await runInProcess([...command.split(" "), "--endpoints=", flag]);
    assert.notEqual(status, 0);
    assert.match(stderr, message);
  }
});
