// Consul callers act as their own cluster user, never as the discovery server's.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Registry } from "../../../recipes/index.ts";
import { type Client, connect } from "../../../sdk/index.ts";
import { TestPki } from "../../server/transport/support/certificates.ts";
import { startCluster } from "../../server/transport/support/member.ts";
import { testEachStore } from "../../support/each-store.ts";
import { freePorts } from "../../support/free-ports.ts";
import { quorateProgram } from "../../support/paths.ts";
import { launchNode } from "../../support/process.ts";
import { quorateTarget } from "../../support/server-under-test.ts";
import { waitFor } from "../../support/wait.ts";
import { cleanEnvironment } from "../cli/run-program.ts";
import { enableAuth, startConsul } from "./consul-support.ts";
import { ask } from "./http-support.ts";

const root = { username: "root", password: "root" };
const color = "/v1/kv/config/web/color?raw";

/** Sends a GET, or a PUT to an agent endpoint. */
const send = (url: string, token: string, path: string, body?: object) =>
  ask(url + path, {
    headers: token === "" ? {} : { "X-Consul-Token": token },
    ...(path.startsWith("/v1/agent/") ? { method: "PUT", body: JSON.stringify(body) ?? "" } : {}),
  });

async function addUsers(client: Client): Promise<void> {
  await client.kv.put("config/web/color", "blue");
  await enableAuth(client, ["web", "other"]);
}

const waitUntilReady = (url: string): Promise<void> =>
  waitFor("discovery is ready", async () => (await ask(`${url}/ready`).catch(() => undefined))?.status === 200);

test("the sidecar runs checks as its own user, and Consul requests as the caller", async () => {
  const [port] = (await freePorts(1)) as [number];
  await using server = await quorateTarget().start({
    env: { QUORATECTL_USER: "root:root" },
    args: [
      ...["--bcrypt-cost=4", `--registry-http-addr=127.0.0.1:${port}`],
      "--registry-consul-advertise-addr=10.1.2.3",
      ...["--registry-consul-register", "--registry-consul-kv-prefix=*", `--registry-check-allow=127.0.0.1:${port}`],
    ],
  });
  await using client = await connect({ endpoints: server.endpoint, credentials: root });
  await addUsers(client);
  const url = `http://127.0.0.1:${port}`;
  await waitUntilReady(url);
  const checks = [`${url}/health`, `${server.endpoint}/health`].map((HTTP) => ({ HTTP, Interval: "1s" }));
  const definition = { Name: "web", Port: 80, Checks: [...checks, { CheckID: "ttl", TTL: "1m" }] };
  assert.equal((await send(url, "web:web", "/v1/agent/service/register", definition)).status, 200);
  const paths = [
    "service/register",
    "check/pass/ttl",
    "service/maintenance/web?enable=1",
    "service/deregister/web",
    "check/deregister/ttl",
  ];
  await Promise.all(
    ["", "other:other", "web:wrong", "0f3c5e2a-leftover-consul-token"].map(async (token) => {
      const replies = [color, ...paths.map((path) => `/v1/agent/${path}`)].map((path) =>
        send(url, token, path, definition),
      );
      for (const { status, text } of await Promise.all(replies)) assert.equal(status, 403, `${token}: ${text}`);
    }),
  );
  assert.match((await send(url, "", color)).text, /^Permission denied: etcdserver: user name is empty; set the token/);
  assert.equal((await ask(`${url}${color}&token=web:web`)).text, "blue");
  assert.equal((await ask(url + color, { headers: { Authorization: "Bearer web:web" } })).text, "blue");
  assert.equal((await send(url, "web:web", "/v1/kv/config/?recurse")).status, 403);
  assert.deepEqual((await send(url, "web:web", "/v1/kv/config/web?keys")).json, ["config/web/color"]);
  assert.equal((await ask(`${url}/v1/agent/self`)).json.Config.NodeName, "10.1.2.3");

  // Another user's registration with the same IDs neither replaces nor blocks this one.
  assert.equal(
    (await send(url, "other:other", "/v1/agent/service/register", { ...definition, ID: "web", Name: "other" })).status,
    200,
  );
  assert.equal((await send(url, "web:web", "/v1/agent/check/pass/ttl")).status, 200);
  await waitFor("only the allowed target is probed", async () => {
    const [allowed, denied, ttl] = (await ask(`${url}/v1/health/checks/web`)).json;
    return allowed.Status === "passing" && /allow/.test(denied.Output) && ttl.Status === "passing";
  });

  await client.auth.users.changePassword("web", "changed");
  assert.equal((await send(url, "web:web", color)).status, 403);
  assert.doesNotMatch(server.log, /web:w/);
});

testEachStore("a blocked KV query returns no value after its permission is revoked", async (store) => {
  await using admin = await connect({ endpoints: store.endpoint, credentials: root });
  await using world = await startConsul(store);
  await addUsers(admin);
  const { url } = world.discovery;
  const { index } = await send(url, "web:web", color);
  const blocked = send(url, "web:web", `${color}&index=${index}`);
  await waitFor("the query blocks", async () => (await ask(`${url}/metrics`)).text.includes("_blocking_queries 1\n"));
  await admin.auth.users.revokeRole("web", "web");
  await admin.kv.put("config/web/color", "green");
  assert.equal((await blocked).status, 403);
});

test("no caller is authenticated by the discovery server's client certificate", async (t) => {
  using pki = new TestPki();
  const authority = pki.authority("authority");
  const { certFile, keyFile } = authority.issue({ commonName: "root", hosts: ["localhost", "127.0.0.1"] });
  const tls = [`--cert-file=${certFile}`, `--key-file=${keyFile}`, `--trusted-ca-file=${authority.certFile}`];
  const args = () => [...tls, "--client-cert-auth", "--bcrypt-cost=4"];
  const { endpoint } = (await startCluster(t, { size: 1, clientScheme: "https", args }))[0]!;
  const [port] = await freePorts(1);
  await using _discovery = launchNode(
    [
      ...[
        quorateProgram,
        "registry",
        "serve",
        "--dns-addr=",
        `--http-addr=127.0.0.1:${port}`,
        "--consul-kv-prefix=config/",
      ],
      ...[`--endpoints=${endpoint}`, `--cacert=${authority.certFile}`, `--cert=${certFile}`, `--key=${keyFile}`],
    ],
    { env: cleanEnvironment() },
  );
  const url = `http://127.0.0.1:${port}`;
  await waitUntilReady(url);
  const tokens = ["", "other:other", "made:up"];
  // These callers connect while auth is disabled, and so have no auth token.
  for (const token of [...tokens, "web:web"]) assert.equal((await send(url, token, color)).status, 404);
  await using client = await connect({ endpoints: endpoint, tls: { caFile: authority.certFile, certFile, keyFile } });
  await addUsers(client);
  for (const token of tokens) assert.equal((await send(url, token, color)).status, 403, token);
  assert.equal((await send(url, "", color)).status, 403, "a new anonymous client");
  assert.equal((await send(url, "web:web", color)).text, "blue");
});

testEachStore("many users behind one address can register at the same time", async (store) => {
  await using world = await startConsul(store);
  // Each token has its own client, even while auth is disabled.
  const replies = await Promise.all(
    [..."abcdefgh"].map((Name) => send(world.discovery.url, `${Name}:${Name}`, "/v1/agent/service/register", { Name })),
  );
  for (const { status, text } of replies) assert.equal(status, 200, text);
});

testEachStore("one user cannot use up the registrations of another, or replace its instance", async (store) => {
  await using admin = await connect({ endpoints: store.endpoint, credentials: root });
  await using world = await startConsul(store, { maxRegistrations: 2 }, {}, [], root);
  await addUsers(admin);
  const register = async (user: string, Name: string) =>
    (await send(world.discovery.url, `${user}:${user}`, "/v1/agent/service/register", { Name, Port: 80 })).status;
  const statuses = await Promise.all(["a", "b", "c"].map((name) => register("other", `other/${name}`)));
  assert.deepEqual(statuses.sort(), [200, 200, 429]);
  assert.equal(await register("root", "new"), 429);

  const { persistent } = new Registry(admin);
  await persistent.add({ service: "other", id: "older", address: "10.0.0.7:1" });
  assert.equal(await register("web", "web"), 200);
  // These writes need only the permissions of the other user.
  const annotations = { consulId: "web", consulScope: "127.0.0.1" };
  const forged = { service: "other", annotations, checks: [{ id: "ttl", ttl: "1m" } as const] };
  for (const id of ["older", "web@127.0.0.1"]) await persistent.add({ ...forged, id, address: "10.0.0.7:1" });
  await world.waitForChecks("other", "critical critical");
  const { get } = world.discovery;
  assert.equal((await get("/v1/agent/services")).json.web.Service, "web");
  assert.equal((await get("/v1/agent/service/web")).json.Service, "web");
  assert.equal((await get("/v1/agent/health/service/id/web")).status, 200);
});
