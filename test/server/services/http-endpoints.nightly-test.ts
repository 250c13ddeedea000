// Tests the HTTP endpoints against responses observed from etcd, and the endpoints that only Quorate has.
import assert from "node:assert/strict";
import { test } from "node:test";
import { gunzipSync } from "node:zlib";
import { redactedArguments } from "../../../server/services/debug/debug-handler.ts";
import { LocalCluster } from "../../support/local-cluster.ts";
import { startLocalMember } from "../../support/local-member.ts";
import { tempDir } from "../../support/temp-dir.ts";

const notFound = "404 page not found\n";
const notAllowed = "Method Not Allowed\n";

/** A `verbose` response with these checks. etcd lists them in no fixed order. */
const verbose = (...checks: readonly string[]): string =>
  [...checks.map((name) => `[+]${name} ok`), "ok"].toSorted().join("\n");

const rows: readonly (readonly [request: string, status: number, body: string | RegExp])[] = [
  ["GET /livez", 200, "ok\n"],
  ["GET /livez?verbose", 200, verbose("serializable_read")],
  ["GET /livez/serializable_read?verbose", 200, verbose("serializable_read")],
  ["GET /livez/linearizable_read", 404, notFound],
  ["GET /livez/", 404, notFound],
  ["POST /livez", 405, notAllowed],
  ["GET /readyz", 200, "ok\n"],
  [
    "GET /readyz?verbose=false",
    200,
    verbose("data_corruption", "linearizable_read", "non_learner", "serializable_read"),
  ],
  [
    "GET /readyz?verbose&exclude=data_corruption&exclude=nope",
    200,
    verbose("linearizable_read", "non_learner", "serializable_read"),
  ],
  ["GET /readyz/data_corruption", 200, "ok\n"],
  ["GET /readyz/data_corruption?exclude=data_corruption", 200, "ok\n"],
  ["GET /readyz/nope", 404, notFound],
  ["GET /readyz/", 404, notFound],
  ["POST /readyz", 405, notAllowed],
  ["POST /version", 405, notAllowed],
  ["GET /version/x", 404, notFound],
  ["GET /debug/vars", 200, /^\{"cmdline":\[.*"memstats":\{"Alloc":\d+.*"raftState":"StateLeader"/],
  ["POST /debug/vars", 405, notAllowed],
  ["GET /debug/pprof/", 200, /profile/],
  ["GET /debug/pprof/nope", 404, notFound],
  ["GET /debug/pprof/profile?seconds=1e9", 400, /up to 300/],
  ["GET /debug", 404, notFound],
  ["GET /", 404, notFound],
  ["GET /debug/log-level", 200, '{"level":"info"}\n'],
  ['PUT /debug/log-level {"level":"loud"}', 400, /expected/],
  ['PUT /debug/log-level {"level":"debug"}', 200, '{"level":"debug"}\n'],
  ["GET /debug/log-level", 200, '{"level":"debug"}\n'],
];

test("HTTP endpoints respond like etcd's, on the client and metrics ports", async (t) => {
  const flags = ["--listen-client-http-urls=http://127.0.0.1:0", "--listen-metrics-urls=http://127.0.0.1:0"];
  await using member = await startLocalMember(tempDir(t), undefined, [...flags, "--enable-pprof"]);
  const url = member.httpUrls[0] as string;
  for (const [request, status, body] of rows) {
    const [method = "", path = "", sent] = request.split(" ");
    const answer = await fetch(url + path, { method, ...(sent === undefined ? {} : { body: sent }) });
    const found = await answer.text();
    assert.equal(answer.status, status, `${request}: ${found}`);
    if (typeof body !== "string") assert.match(found, body, request);
    else if (path.includes("verbose")) assert.equal(found.trimEnd().split("\n").toSorted().join("\n"), body, request);
    else assert.equal(found, body, request);
    assert.equal(answer.headers.get("allow"), status === 405 ? "GET" : null, request);
  }
  const elsewhere = await fetch(`${url}/debug/log-level`, {
    method: "PUT",
    body: '{"level":"info"}',
    headers: { origin: "http://example.com" },
  });
  assert.equal(elsewhere.status, 403, "not for pages in a browser");

  await assert.rejects(fetch(`${member.clientUrls[0]}/version`), "the client port is gRPC's alone");
  assert.equal((await fetch(`${member.metricsUrls[0]}/livez`)).status, 200);
  assert.equal((await fetch(`${member.metricsUrls[0]}/version`)).status, 404, "as in etcd");
  assert.equal((await fetch(`${member.metricsUrls[0]}/debug/vars`)).status, 404);

  for (const path of ["profile?seconds=0.1", "heap"]) {
    const answer = await fetch(`${url}/debug/pprof/${path}`);
    const profile = gunzipSync(Buffer.from(await answer.arrayBuffer())).toString("latin1");
    assert.match(profile, path === "heap" ? /inuse_space/ : /nanoseconds/);
  }
});

test("the reported command line has no passwords", () => {
  const args = [
    "quorate",
    "--name=a",
    "--discovery-password=secret",
    "--discovery-user",
    "root:secret",
    "--data-dir=d",
  ];
  const shown = ["quorate", "--name=a", "--discovery-password=...", "--discovery-user", "...", "--data-dir=d"];
  assert.deepEqual(redactedArguments(args), shown);
});

test("with auth enabled, only root can change the log level", async () => {
  await using cluster = await LocalCluster.start(1);
  await using root = await cluster.connectAsRoot();
  await root.auth.users.add("shop", "secret");
  const [url] = cluster.endpoints;
  const tokenOf = async (name: string): Promise<string> => {
    const body = JSON.stringify({ name, password: "secret" });
    return JSON.parse(await (await fetch(`${url}/v3/auth/authenticate`, { method: "POST", body })).text()).token;
  };
  for (const [token, status, level] of [
    [undefined, 403, "info"],
    ["wrong.1", 403, "info"],
    [await tokenOf("shop"), 403, "info"],
    [await tokenOf("root"), 200, "fatal"],
  ] as const) {
    const headers = token === undefined ? {} : { authorization: token };
    const answer = await fetch(`${url}/debug/log-level`, { method: "PUT", body: '{"level":"fatal"}', headers });
    assert.equal(answer.status, status, await answer.text());
    assert.deepEqual(await (await fetch(`${url}/debug/log-level`)).json(), { level });
  }
});
